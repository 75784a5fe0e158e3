/** Read-only traversals of the B+tree. */
import { assert, InvariantViolation } from "../../errors.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { KeyRecord } from "./record.ts";
import { childIndex, type Inner, type Leaf, lowerBound, MAX_FANOUT, type Node, sizeOf } from "./tree-node.ts";

/** Called for each record. Returning false stops the traversal. */
export type Visitor = (record: KeyRecord) => boolean;

/** A resumable traversal. Unlike `Tree.visit`, it keeps its position between calls. */
export class TreeCursor {
  /** The inner nodes on the path to the current leaf. */
  readonly #nodes: Inner[] = [];
  /** For each node in `#nodes`, the index of its next child to visit. */
  readonly #next: number[] = [];
  #leaf: Leaf;
  #index = 0;

  constructor(root: Node) {
    this.#leaf = this.#firstLeaf(root);
  }

  /** The next record, or null at the end. */
  next(): KeyRecord | null {
    for (;;) {
      const record = this.#leaf.records[this.#index];
      if (record !== undefined) {
        this.#index++;
        return record;
      }
      const depth = this.#nodes.length - 1;
      if (depth < 0) return null;
      const node = this.#nodes[depth] as Inner;
      const index = this.#next[depth] as number;
      if (index === node.children.length) {
        this.#nodes.pop();
        this.#next.pop();
      } else {
        this.#next[depth] = index + 1;
        this.#leaf = this.#firstLeaf(node.children[index] as Node);
        this.#index = 0;
      }
    }
  }

  #firstLeaf(from: Node): Leaf {
    let node = from;
    while (!node.leaf) {
      this.#nodes.push(node);
      this.#next.push(1);
      node = node.children[0] as Node;
    }
    return node;
  }
}

/**
 * Visits a subtree's records in [`from`, `to`) in ascending order, skipping tombstones if `liveOnly` is set. Returns
 * false if the visitor stopped the traversal.
 */
export function ascend(
  node: Node,
  from: ByteString,
  to: ByteString | null,
  liveOnly: boolean,
  visitor: Visitor,
): boolean {
  if (liveOnly && node.live === 0) return true;
  if (!node.leaf) {
    const first = from === "" ? 0 : childIndex(node.separators, from);
    const last = to === null ? node.separators.length : childIndex(node.separators, to);
    // Only the outermost children can hold keys outside the range.
    for (let i = first; i <= last; i++) {
      if (!ascend(node.children[i] as Node, i === first ? from : "", i === last ? to : null, liveOnly, visitor))
        return false;
    }
    return true;
  }
  const { keys, records } = node;
  const end = to === null ? keys.length : lowerBound(keys, to);
  for (let i = from === "" ? 0 : lowerBound(keys, from); i < end; i++) {
    const record = records[i] as KeyRecord;
    if (liveOnly && record.deleted) continue;
    if (!visitor(record)) return false;
  }
  return true;
}

/** Like `ascend`, but in descending key order. */
export function descend(
  node: Node,
  from: ByteString,
  to: ByteString | null,
  liveOnly: boolean,
  visitor: Visitor,
): boolean {
  if (liveOnly && node.live === 0) return true;
  if (!node.leaf) {
    const first = childIndex(node.separators, from);
    for (let i = to === null ? node.separators.length : childIndex(node.separators, to); i >= first; i--) {
      if (!descend(node.children[i] as Node, from, to, liveOnly, visitor)) return false;
    }
    return true;
  }
  const { keys, records } = node;
  for (let i = (to === null ? keys.length : lowerBound(keys, to)) - 1; i >= 0; i--) {
    if ((keys[i] as ByteString) < from) return true;
    const record = records[i] as KeyRecord;
    if (liveOnly && record.deleted) continue;
    if (!visitor(record)) return false;
  }
  return true;
}

/** Checks a subtree whose keys must lie in [`from`, `to`); returns its number of records. */
export function checkNode(
  node: Node,
  from: ByteString,
  to: ByteString | null,
  depth: number,
  depths: Set<number>,
  isRoot: boolean,
): number {
  if (sizeOf(node) > MAX_FANOUT) throw new InvariantViolation(`tree: an oversized node of size ${sizeOf(node)}`);
  if (node.leaf) {
    depths.add(depth);
    let live = 0;
    for (const [i, record] of node.records.entries()) {
      const previous = node.records[i - 1];
      assert(previous === undefined || previous.key < record.key, "tree: a leaf's records are out of order");
      assert(node.keys[i] === record.key, "tree: a leaf's keys do not match its records");
      assert(record.key >= from && (to === null || record.key < to), "tree: a key on the wrong side of a separator");
      if (!record.deleted) live++;
    }
    if (live !== node.live)
      throw new InvariantViolation(`tree: a leaf counts ${node.live} live records but has ${live}`);
    assert(node.keys.length === node.records.length, "tree: a leaf has different numbers of keys and records");
    assert(isRoot || node.records.length > 0, "tree: an empty leaf");
    return node.records.length;
  }
  assert(
    node.separators.length === node.children.length - 1,
    "tree: the number of separators does not match the number of children",
  );
  assert(node.children.length > 1, "tree: an inner node with one child");
  let size = 0;
  let live = 0;
  for (const [i, child] of node.children.entries()) {
    size += checkNode(child, node.separators[i - 1] ?? from, node.separators[i] ?? to, depth + 1, depths, false);
    live += child.live;
  }
  if (live !== node.live)
    throw new InvariantViolation(`tree: an inner node counts ${node.live} live records but has ${live}`);
  return size;
}
