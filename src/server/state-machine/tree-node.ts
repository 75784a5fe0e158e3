/**
 * Defines B+tree nodes, and operations on one node or two siblings. `tree.ts` describes the tree as a whole.
 *
 * Each node has an `owner`, a token held by at most one tree. Only that tree may modify the node in place; any other
 * tree must copy it first. Cloning a tree therefore only creates two new tokens, and visits no nodes.
 */
import type { ByteString } from "../../shared/wire/kv.ts";
import type { KeyRecord } from "./record.ts";

/**
 * The maximum number of records in a leaf, or children in an inner node. With 1 M keys, a fanout of 64 made inserts a
 * third slower.
 */
export const MAX_FANOUT = 32;

/** A node that shrinks below this size borrows from a sibling or is merged with it. */
export const MIN_FANOUT = 8;

/** A token that identifies the tree allowed to modify a node. Compared by identity. */
export type Owner = object;

export interface Leaf {
  readonly leaf: true;
  readonly owner: Owner;
  /** The keys of `records`, sorted. They are duplicated here because a search through the records takes 25% longer. */
  readonly keys: ByteString[];
  readonly records: KeyRecord[];
  /** The number of records that are not tombstones. */
  live: number;
}

export interface Inner {
  readonly leaf: false;
  readonly owner: Owner;
  /**
   * The keys that separate the children, so there is one fewer than there are children. Keys in `children[i]` are <
   * `separators[i]`, and keys in `children[i + 1]` are >= `separators[i]`.
   */
  readonly separators: ByteString[];
  readonly children: Node[];
  /** The sum of the children's `live` counts. */
  live: number;
}

export type Node = Leaf | Inner;

export function makeLeaf(owner: Owner, keys: ByteString[], records: KeyRecord[]): Leaf {
  let live = 0;
  for (const record of records) if (!record.deleted) live++;
  return { leaf: true, owner, keys, records, live };
}

export function makeInner(owner: Owner, separators: ByteString[], children: Node[]): Inner {
  let live = 0;
  for (const child of children) live += child.live;
  return { leaf: false, owner, separators, children, live };
}

/** Returns the node itself if it belongs to `owner`, otherwise a shallow copy that does. */
export function ownedNode(node: Node, owner: Owner): Node {
  if (node.owner === owner) return node;
  return node.leaf
    ? { leaf: true, owner, keys: node.keys.slice(), records: node.records.slice(), live: node.live }
    : { leaf: false, owner, separators: node.separators.slice(), children: node.children.slice(), live: node.live };
}

/** Returns the index of the first key >= `key`, or `keys.length` if there is none. */
export function lowerBound(keys: readonly ByteString[], key: ByteString): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] as ByteString) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the index of the child that covers `key`, which is the number of separators <= `key`. */
export function childIndex(separators: readonly ByteString[], key: ByteString): number {
  let low = 0;
  let high = separators.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((separators[middle] as ByteString) <= key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Inserts `value` at `index`. Unlike `splice`, it allocates no result array. */
export function insertAt<T>(array: T[], index: number, value: T): void {
  array.push(value);
  for (let i = array.length - 1; i > index; i--) array[i] = array[i - 1] as T;
  array[index] = value;
}

/** Removes the element at `index`. */
export function removeAt<T>(array: T[], index: number): void {
  for (let i = index + 1; i < array.length; i++) array[i - 1] = array[i] as T;
  array.pop();
}

/** The two halves of a split node, and the smallest key of the right half. */
export interface Halves {
  readonly left: Node;
  readonly separator: ByteString;
  readonly right: Node;
}

/**
 * Splits a node before the record or child at index `at`. Both halves get new arrays without spare capacity, to save
 * memory.
 */
export function splitNode(node: Node, at: number, owner: Owner): Halves {
  if (node.leaf) {
    return {
      left: makeLeaf(owner, node.keys.slice(0, at), node.records.slice(0, at)),
      separator: node.keys[at] as ByteString,
      right: makeLeaf(owner, node.keys.slice(at), node.records.slice(at)),
    };
  }
  return {
    left: makeInner(owner, node.separators.slice(0, at - 1), node.children.slice(0, at)),
    separator: node.separators[at - 1] as ByteString,
    right: makeInner(owner, node.separators.slice(at), node.children.slice(at)),
  };
}

/** Merges two siblings into one node, which may exceed `MAX_FANOUT`. `separator` is the parent's key between them. */
export function joinNodes(left: Node, separator: ByteString, right: Node, owner: Owner): Node {
  if (left.leaf) {
    const leaf = right as Leaf;
    return makeLeaf(owner, left.keys.concat(leaf.keys), left.records.concat(leaf.records));
  }
  const inner = right as Inner;
  return makeInner(owner, left.separators.concat(separator, inner.separators), left.children.concat(inner.children));
}

/** Returns the number of records in a leaf, or of children in an inner node. */
export function sizeOf(node: Node): number {
  return node.leaf ? node.records.length : node.children.length;
}
