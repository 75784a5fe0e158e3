/**
 * An interval tree that finds the intervals containing a key. It is an AVL tree of half-open intervals of byte strings,
 * ordered by start, in which each node stores the maximum end in its subtree.
 *
 *                    [d, k) maxEnd z
 *                   /               \
 *        [a, c) maxEnd c         [f, z) maxEnd z
 *
 * A search for "x" skips the left subtree, because no interval in it extends beyond "c". A search follows at most one
 * path that may have no match. Every other subtree that it enters has at least one interval containing the key.
 */
import { addToGroup, forEachInGroup, type Group, groupHas, removeFromGroup } from "./interval-group.ts";

/** The exclusive end of an interval, or null if it is unbounded. */
export type IntervalEnd = string | null;

interface Node<T extends object> {
  readonly from: string;
  readonly to: IntervalEnd;
  group: Group<T>;
  left: Node<T> | null;
  right: Node<T> | null;
  height: number;
  /** The maximum `to` in this subtree. */
  maxEnd: IntervalEnd;
}

export class IntervalTree<T extends object> {
  #root: Node<T> | null = null;
  #nodes = 0;

  /** Number of distinct intervals. Each has one or more values. */
  get intervals(): number {
    return this.#nodes;
  }

  /** Adds a value at [from, to). Adding the same value at the same interval again has no effect. O(log n). */
  insert(from: string, to: IntervalEnd, value: T): void {
    this.#root = this.#insert(this.#root, from, to, value);
  }

  /** Removes a value from [from, to). Returns false if it was not present. O(log n). */
  remove(from: string, to: IntervalEnd, value: T): boolean {
    let node = this.#root;
    for (;;) {
      if (node === null) return false;
      const order = compare(from, to, node);
      if (order === 0) break;
      node = order < 0 ? node.left : node.right;
    }
    if (!groupHas(node.group, value)) return false;
    const rest = removeFromGroup(node.group, value);
    if (rest === undefined) {
      this.#root = unlink(this.#root, from, to);
      this.#nodes -= 1;
    } else {
      node.group = rest;
    }
    return true;
  }

  /**
   * Calls `visit` for each value whose interval contains `key` (a stabbing query). `visit` must not modify the tree.
   * @returns the number of nodes visited: about log n, plus a few for each interval found.
   */
  stab(key: string, visit: (value: T) => void): number {
    return stab(this.#root, key, visit);
  }

  /** Whether a value whose interval contains a key with this prefix passes `test`. It stops at the first that does. */
  someWithPrefix(prefix: string, test: (value: T) => boolean): boolean {
    return someWithPrefix(this.#root, prefix, test);
  }

  /** Returns the distinct intervals, in no particular order. */
  list(): readonly { readonly from: string; readonly to: IntervalEnd }[] {
    const nodes = this.#root === null ? [] : [this.#root];
    for (const { left, right } of nodes) {
      if (left !== null) nodes.push(left);
      if (right !== null) nodes.push(right);
    }
    return nodes;
  }

  #insert(node: Node<T> | null, from: string, to: IntervalEnd, value: T): Node<T> {
    if (node === null) {
      this.#nodes += 1;
      return { from, to, group: value, left: null, right: null, height: 1, maxEnd: to };
    }
    const order = compare(from, to, node);
    if (order === 0) {
      node.group = addToGroup(node.group, value);
      return node;
    }
    if (order < 0) node.left = this.#insert(node.left, from, to, value);
    else node.right = this.#insert(node.right, from, to, value);
    return balance(node);
  }
}

function stab<T extends object>(start: Node<T> | null, key: string, visit: (value: T) => void): number {
  let visited = 0;
  let node = start;
  while (node !== null && endsAfter(node.maxEnd, key)) {
    visited += 1;
    if (node.from > key) {
      node = node.left;
      continue;
    }
    visited += stab(node.left, key, visit);
    if (endsAfter(node.to, key)) forEachInGroup(node.group, visit);
    node = node.right;
  }
  return visited;
}

function someWithPrefix<T extends object>(node: Node<T> | null, prefix: string, test: (value: T) => boolean): boolean {
  if (node === null || !endsAfter(node.maxEnd, prefix)) return false;
  if (someWithPrefix(node.left, prefix, test)) return true;
  const { from, to, group, right } = node;
  if (from > prefix && !from.startsWith(prefix)) return false;
  if (endsAfter(to, prefix)) for (const value of group instanceof Set ? group : [group]) if (test(value)) return true;
  return someWithPrefix(right, prefix, test);
}

function endsAfter(to: IntervalEnd, key: string): boolean {
  return to === null || to > key;
}

function compare<T extends object>(from: string, to: IntervalEnd, node: Node<T>): number {
  if (from !== node.from) return from < node.from ? -1 : 1;
  if (to === node.to) return 0;
  if (to === null) return 1;
  return node.to === null || to < node.to ? -1 : 1;
}

function unlink<T extends object>(node: Node<T> | null, from: string, to: IntervalEnd): Node<T> | null {
  if (node === null) return null;
  const order = compare(from, to, node);
  if (order < 0) {
    node.left = unlink(node.left, from, to);
    return balance(node);
  }
  if (order > 0) {
    node.right = unlink(node.right, from, to);
    return balance(node);
  }
  if (node.left === null) return node.right;
  if (node.right === null) return node.left;
  let next = node.right;
  while (next.left !== null) next = next.left;
  const right = unlink(node.right, next.from, next.to);
  next.left = node.left;
  next.right = right;
  return balance(next);
}

function balance<T extends object>(node: Node<T>): Node<T> {
  const balanceFactor = height(node.left) - height(node.right);
  if (balanceFactor > 1 && node.left !== null) {
    if (height(node.left.left) < height(node.left.right)) node.left = rotateLeft(node.left);
    return rotateRight(node);
  }
  if (balanceFactor < -1 && node.right !== null) {
    if (height(node.right.right) < height(node.right.left)) node.right = rotateRight(node.right);
    return rotateLeft(node);
  }
  return refresh(node);
}

function rotateLeft<T extends object>(node: Node<T>): Node<T> {
  const top = node.right;
  if (top === null) return refresh(node);
  node.right = top.left;
  top.left = refresh(node);
  return refresh(top);
}

function rotateRight<T extends object>(node: Node<T>): Node<T> {
  const top = node.left;
  if (top === null) return refresh(node);
  node.left = top.right;
  top.right = refresh(node);
  return refresh(top);
}

function refresh<T extends object>(node: Node<T>): Node<T> {
  const { left, right } = node;
  node.height = 1 + Math.max(height(left), height(right));
  let maxEnd = node.to;
  if (left !== null) maxEnd = laterEnd(maxEnd, left.maxEnd);
  if (right !== null) maxEnd = laterEnd(maxEnd, right.maxEnd);
  node.maxEnd = maxEnd;
  return node;
}

function height(node: { readonly height: number } | null): number {
  return node === null ? 0 : node.height;
}

function laterEnd(a: IntervalEnd, b: IntervalEnd): IntervalEnd {
  if (a === null || b === null) return null;
  return a > b ? a : b;
}
