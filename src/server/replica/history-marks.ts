/**
 * A bounded sample of a member's committed entries, from which a peer can prove that their histories conflict. Only
 * committed entries are compared, so a member that lags or has an uncommitted tail never conflicts.
 */
import { type Engine, type Entry, EntryKind, type Position } from "../consensus/engine.ts";
import { batchHeader } from "./batch.ts";

const MAX_MILESTONES = 32;

export interface Mark extends Position {
  /** The header of a command entry's batch. Members that have lost their votes can use an epoch a second time. */
  readonly batch?: string;
}

export class HistoryMarks {
  readonly #engine: Pick<Engine, "status" | "entryAt">;
  /** The first entry and the first command of the latest epochs. Histories fork there, and these outlast compaction. */
  #milestones: Mark[] = [];
  #index = 0;
  #epoch = 0;
  #commandEpoch = 0;

  constructor(engine: Pick<Engine, "status" | "entryAt">, snapshot: Position | null) {
    this.#engine = engine;
    if (snapshot !== null) this.reset(snapshot);
    const { firstIndex, commit } = engine.status;
    for (let index = firstIndex; index <= commit; index++) this.add(engine.entryAt(index) as Entry);
  }

  /** Replaces the history with that of a snapshot. */
  reset({ index, epoch }: Position): void {
    this.#milestones = [{ index, epoch }];
    this.#index = index;
    this.#epoch = epoch;
    this.#commandEpoch = 0;
  }

  /** Records a committed entry. Returns true if it is a new milestone. */
  add(entry: Entry): boolean {
    if (entry.index <= this.#index) return false;
    this.#index = entry.index;
    const isCommand = entry.kind === EntryKind.command;
    if (entry.epoch === (isCommand ? this.#commandEpoch : this.#epoch)) return false;
    this.#epoch = entry.epoch;
    if (isCommand) this.#commandEpoch = entry.epoch;
    if (this.#milestones.push(markOf(entry)) > MAX_MILESTONES) this.#milestones.shift();
    return true;
  }

  list(): Mark[] {
    return [...this.#milestones, this.#markAt(this.#index) ?? { index: this.#index, epoch: this.#epoch }];
  }

  /** Returns an index at which the history that has these marks differs from this one, or 0 if none is known. */
  conflictWith(marks: readonly Mark[]): number {
    const { role, epoch, lastIndex } = this.#engine.status;
    const own = this.list();
    for (const theirs of marks) {
      const ours = [...own, this.#markAt(theirs.index)].find((mark) => mark && excludeEachOther(mark, theirs));
      if (ours) return Math.min(ours.index, theirs.index);
      // A leader has created every entry of its epoch.
      if (role === "leader" && theirs.epoch === epoch && theirs.index > lastIndex) return theirs.index;
    }
    return 0;
  }

  #markAt(index: number): Mark | null {
    const entry = index <= this.#index ? this.#engine.entryAt(index) : null;
    return entry && markOf(entry);
  }
}

export function isMarkList(value: unknown): value is Mark[] {
  return (
    Array.isArray(value) &&
    value.every((mark: Partial<Mark> | null) => Number.isSafeInteger(mark?.index) && Number.isSafeInteger(mark?.epoch))
  );
}

function markOf({ index, epoch, kind, data }: Entry): Mark {
  return kind === EntryKind.command ? { index, epoch, batch: batchHeader(data).join() } : { index, epoch };
}

/** One history has one entry at each index, and its epochs never decrease. */
function excludeEachOther(a: Mark, b: Mark): boolean {
  if (a.index !== b.index) return a.index < b.index ? a.epoch > b.epoch : a.epoch < b.epoch;
  return a.epoch !== b.epoch || (a.batch !== undefined && b.batch !== undefined && a.batch !== b.batch);
}
