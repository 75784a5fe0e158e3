/** Bulk-loads a B+tree from the leaves up. */
import type { ByteString } from "../../shared/wire/kv.ts";
import type { KeyRecord } from "./record.ts";
import { MAX_FANOUT, makeInner, makeLeaf, type Node, type Owner } from "./tree-node.ts";

/** Builds a tree from records that are pushed in strictly ascending key order. */
export class TreeBuilder<Tree> {
  readonly #owner: Owner = {};
  readonly #make: (root: Node, owner: Owner, size: number) => Tree;
  readonly #leaves: Node[] = [];
  readonly #separators: ByteString[] = [];
  #keys: ByteString[] = [];
  #records: KeyRecord[] = [];
  #size = 0;
  #last: KeyRecord | null = null;

  constructor(make: (root: Node, owner: Owner, size: number) => Tree) {
    this.#make = make;
  }

  /** Appends a record. Returns false, without adding it, if its key is not greater than the previous key. */
  push(record: KeyRecord): boolean {
    if (this.#last !== null && !(this.#last.key < record.key)) return false;
    this.#last = record;
    // Leave free space in each leaf, so that the first inserts do not split every leaf.
    if (this.#records.length === MAX_FANOUT - MAX_FANOUT / 8) this.#closeLeaf();
    this.#keys.push(record.key);
    this.#records.push(record);
    this.#size++;
    return true;
  }

  #closeLeaf(): void {
    const first = this.#keys[0];
    if (first === undefined) return;
    if (this.#leaves.length > 0) this.#separators.push(first);
    this.#leaves.push(makeLeaf(this.#owner, this.#keys, this.#records));
    this.#keys = [];
    this.#records = [];
  }

  finish(): Tree {
    this.#closeLeaf();
    let nodes = this.#leaves;
    let separators = this.#separators;
    if (nodes.length === 0) nodes = [makeLeaf(this.#owner, [], [])];
    while (nodes.length > 1) {
      const parents: Node[] = [];
      const parentSeparators: ByteString[] = [];
      // Distribute the children evenly, so that no parent is underfull.
      const groups = Math.ceil(nodes.length / MAX_FANOUT);
      for (let group = 0; group < groups; group++) {
        const from = Math.floor((group * nodes.length) / groups);
        const to = Math.floor(((group + 1) * nodes.length) / groups);
        if (group > 0) parentSeparators.push(separators[from - 1] as ByteString);
        parents.push(makeInner(this.#owner, separators.slice(from, to - 1), nodes.slice(from, to)));
      }
      nodes = parents;
      separators = parentSeparators;
    }
    return this.#make(nodes[0] as Node, this.#owner, this.#size);
  }
}
