/**
 * Merges the entries found in several logs into one. For each index it takes the entry that was accepted in the highest
 * epoch, as a new leader would. See docs/internals/repair.md.
 */
import type { EntryKind, Position } from "../../consensus/engine.ts";

export interface Candidate extends Position {
  /** Null if only the entry's position is known. */
  readonly kind: EntryKind | null;
  readonly data: Uint8Array | null;
  /** Whether `data` matches its checksum. */
  readonly isIntact: boolean;
  /**
   * The epoch in which the entry was accepted (see `EngineKind.acceptedEpochs`). Infinity if it is known to be
   * committed.
   */
  readonly rank: number;
}

export class Candidates {
  /** The position of the snapshot that precedes the log. Entries up to this position are ignored. */
  readonly base: Position;
  /** The distinct candidates for each log index. */
  readonly #byIndex = new Map<number, Candidate[]>();

  constructor(base: Position) {
    this.base = base;
  }

  add(candidate: Candidate): void {
    const { index, epoch, kind } = candidate;
    if (index <= this.base.index || epoch < this.base.epoch) return;
    const known = this.#byIndex.get(index) ?? [];
    this.#byIndex.set(index, known);
    // In Multi-Paxos, one position can denote both a lost command and the no-op that replaced it.
    const at = known.findIndex(
      (other) => other.epoch === epoch && (other.kind === kind || other.kind === null || kind === null),
    );
    const same = known[at];
    if (same === undefined) {
      known.push(candidate);
      return;
    }
    const better = same.isIntact || candidate.kind === null ? same : candidate;
    known[at] = { ...better, rank: Math.max(same.rank, candidate.rank) };
  }

  /** Records the position of a snapshot, which proves that the log was committed up to it. */
  addCommitted({ index, epoch }: Position): void {
    this.add({ index, epoch, kind: null, data: null, isIntact: false, rank: Number.POSITIVE_INFINITY });
  }

  /**
   * Returns the best candidate for each index in ascending order, skipping indexes that have none. Call it only once.
   */
  choose(): Candidate[] {
    const slots = [...this.#byIndex]
      .sort(([a], [b]) => a - b)
      .map(([, known]) => known.sort((a, b) => (a.rank === b.rank ? b.epoch - a.epoch : a.rank > b.rank ? -1 : 1)));
    const chosen: number[] = [];
    for (let at = 0; at < slots.length;) {
      const candidate = slots[at]?.[0];
      const previousAt = chosen.at(-1) ?? -1;
      const previous = slots[previousAt]?.[0];
      if (candidate === undefined) {
        at++;
      } else if (previous === undefined || previous.epoch <= candidate.epoch) {
        chosen.push(at++);
      } else if (previous.rank >= candidate.rank) {
        // Epochs never decrease in a committed log, so the candidate with the lower rank was not committed.
        slots[at]?.shift();
      } else {
        slots[previousAt]?.shift();
        chosen.pop();
        at = previousAt;
      }
    }
    return chosen.flatMap((at) => slots[at]?.[0] ?? []);
  }
}
