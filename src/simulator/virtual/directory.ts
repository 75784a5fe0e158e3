import type { SeededRandom } from "../../server/consensus/random.ts";
import type { Inode } from "./inode.ts";

export type Node = Inode | Directory;

/** A change to a directory: a creation (`added`), a removal (`removed`) or a rename (both). */
interface NameChange {
  readonly removed: string | null;
  readonly added: string | null;
  readonly node: Node | null;
}

/** A directory's entries, in two versions: those visible to processes, and those that are durable. */
export class Directory {
  path: string;
  #names = new Map<string, Node>();
  readonly #durable = new Map<string, Node>();
  /** The changes that the next `sync` will make durable, in order. */
  #pending: NameChange[] = [];

  constructor(path: string) {
    this.path = path;
  }

  get names(): ReadonlyMap<string, Node> {
    return this.#names;
  }

  get(name: string): Node | undefined {
    return this.#names.get(name);
  }

  add(name: string, node: Node): void {
    this.#change({ removed: null, added: name, node });
  }

  remove(name: string): void {
    this.#change({ removed: name, added: null, node: null });
  }

  /** Renames an entry atomically: a crash keeps either the old name or the new one. */
  rename(from: string, to: string): void {
    this.#change({ removed: from, added: to, node: this.#names.get(from) ?? null });
  }

  sync(): void {
    for (const change of this.#pending) applyChange(change, this.#durable);
    this.#pending = [];
  }

  /**
   * Simulates a power failure. Keeps or loses each unsynced change at random, then does the same in every surviving
   * file and subdirectory.
   */
  crash(random: SeededRandom): void {
    for (const change of this.#pending) if (random.bernoulli(0.5)) applyChange(change, this.#durable);
    this.#pending = [];
    this.#names = new Map(this.#durable);
    for (const node of this.#names.values()) node.crash(random);
  }

  /** Adds an entry that is immediately durable, bypassing system calls. */
  place(name: string, node: Node): void {
    this.#names.set(name, node);
    this.#durable.set(name, node);
  }

  /** Removes an entry durably, bypassing system calls. */
  lose(name: string): void {
    this.#names.delete(name);
    this.#durable.delete(name);
    this.#pending = this.#pending.filter(({ added }) => added !== name);
  }

  #change(change: NameChange): void {
    applyChange(change, this.#names);
    this.#pending.push(change);
  }
}

function applyChange({ removed, added, node }: NameChange, names: Map<string, Node>): void {
  if (removed !== null) names.delete(removed);
  if (added !== null && node !== null) names.set(added, node);
}
