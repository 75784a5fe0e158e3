/**
 * A copy-on-write B+tree that maps each key to its newest record.
 *
 *                     ┌────────── g ───── p ──────────┐            inner: separators, children, live count
 *               ┌─ c ─ e ─┐        …             ┌─ s ─ w ─┐
 *             a b │ c d │ e f                  p r │ s t │ w z     leaves: records in order of key
 *
 * `clone()` is O(1): afterwards each tree copies a node before first modifying it. A snapshot reads a clone
 * incrementally while writes continue, and costs only the copies of the paths that those writes touch.
 *
 * Each node counts its live (non-tombstone) records. Counting a range therefore takes O(log n), and a scan of live
 * records skips a fully deleted subtree in one step. Otherwise the deleted messages at the head of a queue would slow
 * down every read of it.
 *
 * There is no additional Map for point lookups. It could not be cloned cheaply, and would cost 50 bytes per key to save
 * a few hundred nanoseconds.
 */
import { InvariantViolation } from "../../errors.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { KeyRecord } from "./record.ts";
import { TreeBuilder } from "./tree-builder.ts";
import {
  childIndex,
  type Inner,
  insertAt,
  joinNodes,
  type Leaf,
  lowerBound,
  MAX_FANOUT,
  MIN_FANOUT,
  makeInner,
  makeLeaf,
  type Node,
  type Owner,
  ownedNode,
  removeAt,
  sizeOf,
  splitNode,
} from "./tree-node.ts";
import { ascend, checkNode, descend, TreeCursor, type Visitor } from "./tree-walk.ts";

export class Tree {
  #root: Node;
  #owner: Owner;
  #size: number;
  /**
   * Caches the last search, so that a following read or write of the same key can reuse it: the child taken at each
   * level, the position in the leaf, and the record there. Adding or removing a record resets `#soughtKey`.
   */
  #soughtKey: ByteString | null = null;
  readonly #slots: number[] = [];
  #leafIndex = 0;
  #found: KeyRecord | undefined;

  constructor() {
    this.#owner = {};
    this.#root = makeLeaf(this.#owner, [], []);
    this.#size = 0;
  }

  /** The number of records, including tombstones. */
  get size(): number {
    return this.#size;
  }

  /** The number of records that are not tombstones. */
  get live(): number {
    return this.#root.live;
  }

  /** Returns an independent tree with the same content, in O(1). */
  clone(): Tree {
    const copy = new Tree();
    copy.#root = this.#root;
    copy.#size = this.#size;
    // The shared nodes keep the old token, so both trees must copy them before writing.
    this.#owner = {};
    return copy;
  }

  get(key: ByteString): KeyRecord | undefined {
    if (key === this.#soughtKey) return this.#found;
    let node = this.#root;
    for (let depth = 0; !node.leaf; depth++) {
      const slot = childIndex(node.separators, key);
      this.#slots[depth] = slot;
      node = node.children[slot] as Node;
    }
    const at = lowerBound(node.keys, key);
    this.#soughtKey = key;
    this.#leafIndex = at;
    this.#found = at < node.keys.length && node.keys[at] === key ? node.records[at] : undefined;
    return this.#found;
  }

  /** Inserts a record, or replaces the record with the same key. */
  set(record: KeyRecord): void {
    const old = this.#found === record.older ? this.#found : this.get(record.key);
    const leaf = this.#ownPath((record.deleted ? 0 : 1) - (old === undefined || old.deleted ? 0 : 1));
    const at = this.#leafIndex;
    if (old !== undefined) {
      leaf.records[at] = record;
      this.#found = record;
      return;
    }
    this.#clearSearchCache();
    insertAt(leaf.keys, at, record.key);
    insertAt(leaf.records, at, record);
    this.#size++;
    if (leaf.records.length > MAX_FANOUT) this.#split(leaf, at);
  }

  /** Removes a key's record. Returns false if there was none. */
  delete(key: ByteString): boolean {
    const record = this.get(key);
    if (record === undefined) return false;
    const leaf = this.#ownPath(record.deleted ? 0 : -1);
    this.#clearSearchCache();
    removeAt(leaf.keys, this.#leafIndex);
    removeAt(leaf.records, this.#leafIndex);
    this.#size--;
    if (leaf.records.length < MIN_FANOUT) this.#rebalance();
    return true;
  }

  /**
   * Visits records in [`from`, `to`) in ascending order. A null `to` is unbounded.
   * @param liveOnly skip tombstones
   * @returns false if the visitor stopped the traversal
   */
  visit(from: ByteString, to: ByteString | null, liveOnly: boolean, visitor: Visitor): boolean {
    return ascend(this.#root, from, to, liveOnly, visitor);
  }

  /** Like `visit`, but in descending key order. */
  visitDescending(from: ByteString, to: ByteString | null, liveOnly: boolean, visitor: Visitor): boolean {
    return descend(this.#root, from, to, liveOnly, visitor);
  }

  /** Returns a cursor over all records, including tombstones, in ascending order. Modifying the tree invalidates it. */
  cursor(): TreeCursor {
    return new TreeCursor(this.#root);
  }

  /** Counts the live records in [`from`, `to`) in O(log n). A null `to` is unbounded. */
  count(from: ByteString, to: ByteString | null): number {
    const below = to === null ? this.#root.live : this.#rank(to);
    return Math.max(0, below - this.#rank(from));
  }

  /** Counts the live records whose keys are less than `key`. */
  #rank(key: ByteString): number {
    let node = this.#root;
    let rank = 0;
    while (!node.leaf) {
      const index = childIndex(node.separators, key);
      for (let i = 0; i < index; i++) rank += (node.children[i] as Node).live;
      node = node.children[index] as Node;
    }
    const end = lowerBound(node.keys, key);
    for (let i = 0; i < end; i++) if (!(node.records[i] as KeyRecord).deleted) rank++;
    return rank;
  }

  #clearSearchCache(): void {
    this.#soughtKey = null;
    this.#found = undefined;
  }

  /** Makes the nodes on the path of the last search writable, adjusts their live counts, and returns the leaf. */
  #ownPath(liveChange: number): Leaf {
    const owner = this.#owner;
    if (this.#root.owner !== owner) this.#root = ownedNode(this.#root, owner);
    let node = this.#root;
    for (let depth = 0; !node.leaf; depth++) {
      node.live += liveChange;
      const slot = this.#slots[depth] as number;
      const shared = node.children[slot] as Node;
      const child = ownedNode(shared, owner);
      if (child !== shared) node.children[slot] = child;
      node = child;
    }
    node.live += liveChange;
    return node;
  }

  /** The inner nodes on the path of the last search, from the root. */
  #innerPath(): Inner[] {
    const path: Inner[] = [];
    for (let node = this.#root; !node.leaf; node = node.children[this.#slots[path.length - 1] as number] as Node) {
      path.push(node);
    }
    return path;
  }

  /** Splits the leaf that a record was added to at index `at`, and then its ancestors as far as needed. */
  #split(leaf: Leaf, at: number): void {
    const path = this.#innerPath();
    const slots = this.#slots;
    const depth = path.length;
    // With ascending keys (job numbers, dates), an even split would leave every node half empty. An append at the end
    // of the tree therefore splits off only the last record, or the last two children of an inner node.
    let isAppend = at === leaf.records.length - 1;
    for (let i = 0; isAppend && i < depth; i++) isAppend = slots[i] === (path[i] as Inner).children.length - 1;
    let node: Node = leaf;
    for (let level = depth - 1; sizeOf(node) > MAX_FANOUT; level--) {
      // An inner node needs at least two children, because an only child has no sibling to merge with.
      const rightSize = node.leaf ? 1 : 2;
      const halves = splitNode(node, isAppend ? sizeOf(node) - rightSize : sizeOf(node) >>> 1, this.#owner);
      if (level < 0) {
        this.#root = makeInner(this.#owner, [halves.separator], [halves.left, halves.right]);
        return;
      }
      const parent = path[level] as Inner;
      const index = slots[level] as number;
      parent.children[index] = halves.left;
      insertAt(parent.children, index + 1, halves.right);
      insertAt(parent.separators, index, halves.separator);
      node = parent;
    }
  }

  /** Merges or rebalances the underfull leaf of the last search with a sibling, then its ancestors as needed. */
  #rebalance(): void {
    const path = this.#innerPath();
    for (let level = path.length - 1; level >= 0; level--) {
      const parent = path[level] as Inner;
      const slot = this.#slots[level] as number;
      if (sizeOf(parent.children[slot] as Node) >= MIN_FANOUT) break;
      const left = slot > 0 ? slot - 1 : 0;
      const joined = joinNodes(
        parent.children[left] as Node,
        parent.separators[left] as ByteString,
        parent.children[left + 1] as Node,
        this.#owner,
      );
      if (sizeOf(joined) <= MAX_FANOUT) {
        parent.children[left] = joined;
        removeAt(parent.children, left + 1);
        removeAt(parent.separators, left);
      } else {
        const halves = splitNode(joined, sizeOf(joined) >>> 1, this.#owner);
        parent.children[left] = halves.left;
        parent.separators[left] = halves.separator;
        parent.children[left + 1] = halves.right;
      }
    }
    while (!this.#root.leaf && this.#root.children.length === 1) this.#root = this.#root.children[0] as Node;
  }

  /** Throws if a structural invariant is violated. It visits every node, so use it only in tests. */
  check(): void {
    const depths = new Set<number>();
    const size = checkNode(this.#root, "", null, 0, depths, true);
    if (size !== this.#size) throw new InvariantViolation(`tree: size is ${this.#size}, but there are ${size} records`);
    if (depths.size !== 1) throw new InvariantViolation(`tree: leaves at depths ${[...depths].join(", ")}`);
  }

  /** Returns a builder that bulk-loads records in ascending key order, without a search per record. */
  static builder(): TreeBuilder<Tree> {
    return new TreeBuilder((root, owner, size) => {
      const tree = new Tree();
      tree.#root = root;
      tree.#owner = owner;
      tree.#size = size;
      return tree;
    });
  }
}
