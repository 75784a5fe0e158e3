/**
 * Converts the readable records of one member's log into candidate entries for each index. See
 * docs/internals/repair.md.
 *
 * Damage can hide a truncation, so the log is read as fragments: runs of records with no unreadable gap between them.
 * Each fragment is part of some earlier state of the log, and is ranked using the engine state of that time.
 */
import { EntryKind, type Position } from "../../consensus/engine.ts";
import type { EngineKind } from "../../consensus/engines.ts";
import { CheckpointFlag, RecordType, ResetKind } from "../../persistence/record.ts";
import type { SalvagedSegment } from "../../persistence/salvage/directory.ts";
import type { LostRange, SalvagedRecord } from "../../persistence/salvage/segment.ts";
import { createSlabs } from "../../persistence/slab.ts";
import { GROUP } from "../member-options.ts";
import type { Candidate, Candidates } from "./candidates.ts";

/** A lost range that is shorter than this holds at most one record, which cannot be a command. */
const MIN_COMMAND_RECORD_BYTES = 72;

export interface Damage {
  readonly path: string;
  readonly description: string;
}

export interface LogFindings {
  readonly damage: readonly Damage[];
  /** False if entries after the last readable one may be lost. */
  readonly isEndKnown: boolean;
}

export class LogReader {
  readonly #engine: EngineKind;
  readonly #candidates: Candidates;
  readonly #keep = createSlabs();
  readonly #damage: Damage[] = [];
  /** The current fragment: consecutive entries, and the engine state after them. */
  #entries: Omit<Candidate, "rank">[] = [];
  #state: Uint8Array | null = null;
  /** The index of the fragment's first hole, or Infinity. Multi-Paxos does not acknowledge entries after a hole. */
  #firstHole = Number.POSITIVE_INFINITY;
  #isUntrusted = false;
  #isEndKnown = true;
  #readUpTo = { sequence: 0, offset: 0 };

  constructor(engine: EngineKind, candidates: Candidates) {
    this.#engine = engine;
    this.#candidates = candidates;
  }

  /** Reads one segment. Segments must be passed oldest first. */
  read({ path, header, parts }: SalvagedSegment): void {
    const { sequence, offset } = this.#readUpTo;
    if (header === null) this.#damage.push({ path, description: "the header is damaged" });
    if (header?.previousSequence !== sequence || header.previousEnd !== offset) this.#endFragment();
    for (const part of parts) {
      if (part.is === "lost") this.#lose(path, part);
      else this.#apply(path, part);
    }
    const last = parts.at(-1);
    this.#readUpTo = { sequence: header?.sequence ?? -1, offset: last?.is === "record" ? last.end : -1 };
  }

  /** @param hasSetAsideFiles whether the directory has snapshots that were set aside */
  finish(hasSetAsideFiles: boolean): LogFindings {
    this.#endFragment();
    // The member was marked untrusted at an earlier start, but no evidence of the damage remains. Quorate 0.1.0 does
    // not keep such evidence.
    const isUnexplained = this.#isUntrusted && this.#damage.length === 0 && !hasSetAsideFiles;
    return { damage: this.#damage, isEndKnown: this.#isEndKnown && !isUnexplained };
  }

  #lose(path: string, { offset, bytes }: LostRange): void {
    const description = Number.isFinite(bytes)
      ? `${bytes} bytes at byte ${offset} are damaged`
      : `the records from byte ${offset} on are damaged or missing`;
    this.#damage.push({ path, description });
    if (bytes < MIN_COMMAND_RECORD_BYTES) return;
    this.#endFragment();
    this.#isEndKnown = false;
  }

  #apply(path: string, record: SalvagedRecord): void {
    const { type, kind, index, epoch, isIntact, offset } = record;
    if (!isIntact) {
      const name = type === RecordType.entry ? `entry ${index}` : "a record";
      this.#damage.push({ path, description: `${name} at byte ${offset} is damaged` });
    }
    if (record.group !== GROUP) return;
    switch (type) {
      case RecordType.entry:
        this.#append({ index, epoch, kind: kind as EntryKind, isIntact, data: this.#dataOf(record) });
        // An entry after a lost range shows that the loss was not at the end of the log. That does not hold while the
        // member is untrusted, because a leader may only have been resending the lost entries.
        if (!this.#isUntrusted) this.#isEndKnown = true;
        return;
      case RecordType.truncate:
        return this.#truncate(index);
      case RecordType.snapshot:
        if (kind === ResetKind.drop) this.#endFragment();
        // The snapshot covers the hole. The acceptor rewrites the entries after the snapshot, and acknowledges them.
        else if (this.#firstHole <= index) this.#truncate(0);
        return this.#candidates.addCommitted(record);
      case RecordType.state:
        this.#state = isIntact ? this.#keep(record.data) : null;
        return;
      case RecordType.checkpoint:
        return this.#checkpoint(record);
      case RecordType.trust:
        return this.#setUntrusted(kind === 1);
      case RecordType.commit:
        return;
    }
  }

  #checkpoint({ kind, index, epoch, isIntact, data }: SalvagedRecord): void {
    this.#setUntrusted((kind & CheckpointFlag.untrusted) !== 0);
    // The state of an untrusted member can be newer than its entries.
    if (this.#isUntrusted) this.#endFragment();
    const last = this.#entries.at(-1);
    if (index > 0 && (last?.index !== index || last.epoch !== epoch))
      this.#append({ index, epoch, kind: null, isIntact: false, data: null });
    const isUsable = isIntact && !this.#isUntrusted && (kind & CheckpointFlag.hasState) !== 0;
    this.#state = isUsable ? this.#keep(data) : null;
  }

  #setUntrusted(isUntrusted: boolean): void {
    this.#isUntrusted = isUntrusted;
    if (!isUntrusted) this.#isEndKnown = true;
  }

  #dataOf({ index, data }: SalvagedRecord): Uint8Array | null {
    return index > this.#candidates.base.index ? this.#keep(data) : null;
  }

  #append(entry: Omit<Candidate, "rank">): void {
    const next = (this.#entries.at(-1)?.index ?? entry.index - 1) + 1;
    if (entry.index > next) this.#endFragment();
    else if (entry.index < next) this.#truncate(entry.index);
    this.#entries.push(entry);
    if (entry.kind === EntryKind.hole) this.#firstHole = Math.min(this.#firstHole, entry.index);
  }

  /**
   * Removes the fragment's entries from index `from` on. They remain candidates, because Multi-Paxos rewrites
   * acknowledged entries and the new copy may be damaged.
   */
  #truncate(from: number): void {
    const [first] = this.#entries;
    const last: Position | undefined = this.#entries.at(-1);
    if (first === undefined || last === undefined) return;
    const rankOf = this.#engine.acceptedEpochs(this.#state, last);
    for (const entry of this.#entries.splice(Math.max(0, from - first.index))) {
      if (entry.index < this.#firstHole) this.#candidates.add({ ...entry, rank: rankOf(entry) });
    }
    if (from <= this.#firstHole) this.#firstHole = Number.POSITIVE_INFINITY;
  }

  #endFragment(): void {
    this.#truncate(0);
    this.#state = null;
  }
}
