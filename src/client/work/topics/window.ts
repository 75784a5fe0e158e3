/**
 * What a member has of a partition, behind the group's position:
 *
 *     position ─▶ done  out  done  waiting  waiting …  ─▶ what was not read yet
 *                       └ the position cannot pass it; those done behind it are marked, so that nobody gets them again, and
 *                         forgotten here
 *
 * Decides which may be handed out: of each key the first alone; those that a former member may have died of one by one, so
 * that only the one it is counted for is counted.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { previousOffset } from "./offset.ts";
import type { TopicRecord } from "./record.ts";

export interface Entry {
  readonly offset: ByteString;
  readonly record: TopicRecord;
  /** A dead letter that is to be tried again: the position does not depend on it. */
  readonly isReplay: boolean;
  /** Begun before by one that may have died of it. */
  readonly isSuspect: boolean;
  /** How often it was begun. */
  attempts: number;
  state: "waiting" | "out" | "done";
  /** That it is done is in the store. */
  isMarked: boolean;
  /** Not before; ms of the store's clock. */
  notBefore: number;
}

/** What is to be written. */
export interface Progress {
  /** The position, if it moves. */
  readonly position: ByteString | null;
  /** Done behind it, or again, and not marked. */
  readonly unmarked: readonly Entry[];
}

export class Window {
  #position: ByteString;
  #readUpTo: ByteString;
  /** All that were read, but for those done: these only until that is written. */
  #entries: Entry[] = [];
  /** Places of those that are marked behind the position. */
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

  /** The last place that was read. */
  get readUpTo(): ByteString {
    return this.#readUpTo;
  }

  /** Those that are not done. */
  get size(): number {
    return this.#entries.length;
  }

  /** Those that are marked behind the position. */
  get markerCount(): number {
    return this.#marked.length;
  }

  /** Handed out, and not settled. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** In the order of the partition; dead letters that are tried again come first. */
  add(entries: readonly Entry[]): void {
    const replays = entries.filter(({ isReplay }) => isReplay);
    const others = entries.filter(({ isReplay }) => !isReplay);
    this.#readUpTo = others.at(-1)?.offset ?? this.#readUpTo;
    this.#entries = [...replays, ...this.#entries, ...others];
    this.#prune();
  }

  /** Whether a dead letter is being tried again. */
  hasReplay(offset: ByteString): boolean {
    return this.#entries.some((entry) => entry.isReplay && entry.offset === offset);
  }

  /** Up to `max` that may be begun now; they are out from now on. */
  next(max: number, now: number): readonly Entry[] {
    const chosen: Entry[] = [];
    const blocked = new Set<string>();
    for (const entry of this.#entries) {
      if (chosen.length >= max) break;
      if (entry.state === "done") continue;
      const key = entry.record.envelope.k;
      const isFirst = key === undefined || !blocked.has(key);
      if (key !== undefined) blocked.add(key);
      if (!isFirst || entry.state === "out" || entry.notBefore > now) continue;
      if (this.#suspectsInFlight > 0 || (entry.isSuspect && this.#inFlight > 0)) break;
      entry.state = "out";
      this.#inFlight += 1;
      if (entry.isSuspect) this.#suspectsInFlight += 1;
      chosen.push(entry);
    }
    return chosen;
  }

  /** When the next one that is to be tried again is due; null: none waits. */
  nextDue(): number | null {
    const times = this.#entries.filter(({ state, notBefore }) => state === "waiting" && notBefore > 0);
    return times.length === 0 ? null : Math.min(...times.map(({ notBefore }) => notBefore));
  }

  /** It is no longer out: done, or to be begun again. */
  settle(entry: Entry, state: "done" | "waiting", notBefore = 0): void {
    if (entry.state !== "out") return;
    entry.state = state;
    entry.notBefore = notBefore;
    this.#inFlight -= 1;
    if (entry.isSuspect) this.#suspectsInFlight -= 1;
  }

  /** How far it got. */
  progress(maxMarkers: number): Progress {
    const first = this.#entries.find(({ isReplay, state }) => !isReplay && state !== "done");
    const position = first === undefined ? this.#readUpTo : previousOffset(first.offset);
    const unmarked = this.#entries.filter(
      ({ isReplay, state, isMarked, offset }) => state === "done" && !isMarked && (isReplay || offset > position),
    );
    return { position: position > this.#position ? position : null, unmarked: unmarked.slice(0, maxMarkers) };
  }

  /** That was written. */
  onCommitted({ position, unmarked }: Progress): void {
    for (const entry of unmarked) entry.isMarked = true;
    if (position !== null) this.#position = position;
    this.#prune();
  }

  /** Those of which the store knows that they are done. */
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
