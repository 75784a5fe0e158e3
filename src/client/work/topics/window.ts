/**
 * The messages of a partition that a consumer has read beyond the group's position:
 *
 *     position ─▶ done  in flight  done  waiting  waiting …  ─▶ not read yet
 *                       └ the position cannot pass this message
 *
 * A message that is done out of order gets a marker in the store, which prevents redelivery, and is then dropped from
 * the window.
 *
 * The window decides which messages can be delivered. For each key, only the first unfinished message is eligible.
 * Messages that may have crashed a previous consumer are delivered one at a time, so that another crash is counted only
 * against the message that caused it.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { previousOffset } from "./offset.ts";
import type { TopicRecord } from "./record.ts";

export interface Entry {
  readonly offset: ByteString;
  readonly record: TopicRecord;
  /** True for a replayed dead letter, which does not affect the position. */
  readonly isReplay: boolean;
  /** True if the message may have crashed a previous consumer. */
  readonly isSuspect: boolean;
  /** The number of attempts started so far. */
  attempts: number;
  /** The count that the store has, or will have after `countWrite`. */
  storedAttempts: number;
  /** The latest write of the count, if any. */
  countWrite: Promise<void> | null;
  /** An `inFlight` message has been delivered but not settled. */
  state: "waiting" | "inFlight" | "done";
  /** True if the store records that the message is done. */
  isMarked: boolean;
  /** The earliest time for redelivery, by `store.clock.now()`, or 0 for no delay. */
  notBefore: number;
}

/** Progress that has yet to be committed to the store. */
export interface Progress {
  /** The new position, or null if it has not advanced. */
  readonly position: ByteString | null;
  /**
   * Messages that are done but not yet recorded, and that the position does not cover: those after it, and replayed
   * dead letters.
   */
  readonly unmarked: readonly Entry[];
}

export class Window {
  #position: ByteString;
  #readUpTo: ByteString;
  /** The messages that have been read. A message that is done stays here only until that is committed. */
  #entries: Entry[] = [];
  /** The offsets after the position that have an out-of-order marker. */
  #marked: ByteString[] = [];
  #inFlight = 0;
  #suspectsInFlight = 0;

  constructor(position: ByteString) {
    this.#position = position;
    this.#readUpTo = position;
  }

  get position(): ByteString {
    return this.#position;
  }

  /** The last offset that was read. */
  get readUpTo(): ByteString {
    return this.#readUpTo;
  }

  /** The number of messages that have been read but not committed as done. */
  get size(): number {
    return this.#entries.length;
  }

  /** The number of out-of-order markers after the position. */
  get markerCount(): number {
    return this.#marked.length;
  }

  /** The number of messages that have been delivered but not settled. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** Adds entries, which must be in offset order. Replayed dead letters go to the front of the window. */
  add(entries: readonly Entry[]): void {
    const replays = entries.filter(({ isReplay }) => isReplay);
    const others = entries.filter(({ isReplay }) => !isReplay);
    this.#readUpTo = others.at(-1)?.offset ?? this.#readUpTo;
    this.#entries = [...replays, ...this.#entries, ...others];
    this.#prune();
  }

  /** Returns true if the window contains the replayed dead letter with this offset. */
  hasReplay(offset: ByteString): boolean {
    return this.#entries.some((entry) => entry.isReplay && entry.offset === offset);
  }

  /** Returns up to `max` messages that can be delivered now, and marks them as in flight. */
  next(max: number, now: number): readonly Entry[] {
    const chosen: Entry[] = [];
    const blocked = new Set<string>();
    for (const entry of this.#entries) {
      if (chosen.length >= max) break;
      if (entry.state === "done") continue;
      const key = entry.record.envelope.k;
      const isFirst = key === undefined || !blocked.has(key);
      if (key !== undefined) blocked.add(key);
      if (!isFirst || entry.state === "inFlight" || entry.notBefore > now) continue;
      if (this.#suspectsInFlight > 0 || (entry.isSuspect && this.#inFlight > 0)) break;
      entry.state = "inFlight";
      this.#inFlight += 1;
      if (entry.isSuspect) this.#suspectsInFlight += 1;
      chosen.push(entry);
    }
    return chosen;
  }

  /** Whether `entry` would be the next message to be delivered if it were added now. */
  wouldBeNext({ record, state }: Entry): boolean {
    const key = record.envelope.k;
    const isAhead = (other: Entry): boolean =>
      other.state === "waiting" || (other.state === "inFlight" && key !== undefined && other.record.envelope.k === key);
    return state === "waiting" && this.#suspectsInFlight === 0 && !this.#entries.some(isAhead);
  }

  /** Returns the waiting messages whose stored count includes an attempt that was handed back or never started. */
  overcounted(): readonly Entry[] {
    return this.#entries.filter(
      ({ state, attempts, storedAttempts }) => state === "waiting" && storedAttempts > attempts,
    );
  }

  /** Returns when the next retry is due, or null if no retry is waiting. */
  nextDue(): number | null {
    const times = this.#entries.filter(({ state, notBefore }) => state === "waiting" && notBefore > 0);
    return times.length === 0 ? null : Math.min(...times.map(({ notBefore }) => notBefore));
  }

  /** Moves an in-flight message to `done`, or back to `waiting` for redelivery. */
  settle(entry: Entry, state: "done" | "waiting", notBefore = 0): void {
    if (entry.state !== "inFlight") return;
    entry.state = state;
    entry.notBefore = notBefore;
    this.#inFlight -= 1;
    if (entry.isSuspect) this.#suspectsInFlight -= 1;
  }

  /** Returns the progress to commit, with at most `maxMarkers` unmarked messages. */
  progress(maxMarkers: number): Progress {
    const first = this.#entries.find(({ isReplay, state }) => !isReplay && state !== "done");
    const position = first === undefined ? this.#readUpTo : previousOffset(first.offset);
    const unmarked = this.#entries.filter(
      ({ isReplay, state, isMarked, offset }) => state === "done" && !isMarked && (isReplay || offset > position),
    );
    return { position: position > this.#position ? position : null, unmarked: unmarked.slice(0, maxMarkers) };
  }

  /** Records that the result of `progress` has been committed. */
  onCommitted({ position, unmarked }: Progress): void {
    for (const entry of unmarked) entry.isMarked = true;
    if (position !== null) this.#position = position;
    this.#prune();
  }

  /** Removes the entries that the store records as done. */
  #prune(): void {
    const isAfterPosition = (offset: ByteString): boolean => offset > this.#position;
    const committed = this.#entries.filter(
      ({ state, isMarked, isReplay, offset }) =>
        state === "done" && (isMarked || (!isReplay && !isAfterPosition(offset))),
    );
    if (committed.length > 0) this.#entries = this.#entries.filter((entry) => !committed.includes(entry));
    const marked = committed.filter(({ isReplay }) => !isReplay).map(({ offset }) => offset);
    this.#marked = [...this.#marked, ...marked].filter(isAfterPosition);
  }
}
