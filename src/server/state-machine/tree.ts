/**
 * A copy-on-write B+tree from key to the key's newest record.
 *
 *                     ┌────────── g ───── p ──────────┐            inner: separators, children, live count
 *               ┌─ c ─ e ─┐        …             ┌─ s ─ w ─┐
 *             a b │ c d │ e f                  p r │ s t │ w z     leaves: records in order of key
 *
 * `clone()` costs nothing: both trees then copy a node before they first change it. So a snapshot is a clone that is
 * read in slices while writes go on, and pays only for the paths that the writes touch.
 *
 * Each node knows how many of its records are no tombstones: counting a range takes O(log n), and a walk over living
 * records passes dead subtrees in one step (a queue's consumed head would otherwise slow down each read of its front).
 *
 * Why not a Map beside it for single keys: it cannot be cloned, and costs 50 bytes a key to save a few hundred
 * nanoseconds.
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
   * The last search, which a following read or write of the same key reuses: the child taken at each level, the
   * position in the leaf, and the record there. Adding or removing a record clears the key.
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

  /** Records, tombstones among them. */
  get size(): number {
    return this.#size;
  }

  /** Records that are no tombstones. */
  get live(): number {
    return this.#root.live;
  }

  /** An independent tree with the same content. O(1). */
  clone(): Tree {
    const copy = new Tree();
    copy.#root = this.#root;
    copy.#size = this.#size;
    // The nodes belong to nobody now.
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

  /** Puts a record in the place of the one with its key, or adds it. */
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

  /** Takes a record out. Returns whether it was there. */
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
   * Visits records with `from` <= key < `to` (null: no end) in ascending order.
   * @param living pass over tombstones
   * @returns false if the visitor ended it
   */
  visit(from: ByteString, to: ByteString | null, liveOnly: boolean, visitor: Visitor): boolean {
    return ascend(this.#root, from, to, liveOnly, visitor);
  }

  /** As `visit`, from the largest key down. */
  visitDescending(from: ByteString, to: ByteString | null, liveOnly: boolean, visitor: Visitor): boolean {
    return descend(this.#root, from, to, liveOnly, visitor);
  }

  /** Walks over all records, tombstones among them, in ascending order. Good until the tree is next changed. */
  cursor(): TreeCursor {
    return new TreeCursor(this.#root);
  }

  /** Living records with `from` <= key < `to` (null: no end). O(log n). */
  count(from: ByteString, to: ByteString | null): number {
    const below = to === null ? this.#root.live : this.#rank(to);
    return Math.max(0, below - this.#rank(from));
  }

  /** Living records with a key below `key`. */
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
    // Keys that only grow (numbered jobs, dates) would leave half-empty nodes behind: cut the newest off instead.
    let isAppend = at === leaf.records.length - 1;
    for (let i = 0; isAppend && i < depth; i++) isAppend = slots[i] === (path[i] as Inner).children.length - 1;
    let node: Node = leaf;
    for (let level = depth - 1; sizeOf(node) > MAX_FANOUT; level--) {
      // An inner node keeps two children at least: a child alone would have no neighbour to join.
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

  /** Joins the small node at the end of the path with a neighbour, then its ancestors as far as needed. */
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

  /** Throws unless all that the drawing promises holds. For tests: it visits every node. */
  check(): void {
    const depths = new Set<number>();
    const size = checkNode(this.#root, "", null, 0, depths, true);
    if (size !== this.#size) throw new InvariantViolation(`tree: size is ${this.#size}, but there are ${size} records`);
    if (depths.size !== 1) throw new InvariantViolation(`tree: leaves at depths ${[...depths].join(", ")}`);
  }

  /** Builds a tree from records in ascending order of key, without a search for each. */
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
