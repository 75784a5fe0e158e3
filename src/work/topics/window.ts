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
 * against the message that caused it. While they wait for the client's other suspects, later messages of other keys pass them.
 *
 * When keys that cannot continue fill the window, their messages are parked (`parked-keys.ts`). A key's messages in the
 * window always precede its parked ones.
 */
import type { ByteString } from "../../shared/wire/kv.ts";
import { previousOffset } from "./offset.ts";
import { type ParkedKey, ParkedKeys } from "./parked-keys.ts";
import type { TopicRecord } from "./record.ts";

/** A key is parked if its message has been in flight for this long while the consumer has free capacity. */
const SLOW_MS = 1_000;

export interface Entry {
  readonly offset: ByteString;
  readonly record: TopicRecord;
  /** Messages with the same value are delivered one at a time. See `orderKeyOf`. */
  readonly orderKey: string;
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
  /** When the message was last delivered, by `store.clock.now()`. */
  deliveredAt: number;
}

/** Whether the next attempt needs a slot of `../queue/store/last-attempts.ts`. A retry by this consumer follows no crash. */
export function needsIsolation({ isSuspect, notBefore }: Entry): boolean {
  return isSuspect && notBefore === 0;
}

/** Returns a value that messages with the same key share, and that is unique for a message without a key. */
export function orderKeyOf(key: string | undefined, offset: ByteString): string {
  return key === undefined ? `-${offset}` : `+${key}`;
}

/** The inverse of `orderKeyOf`. */
export function parseOrderKey(orderKey: string): { readonly key?: string; readonly offset?: ByteString } {
  return orderKey.startsWith("+") ? { key: orderKey.slice(1) } : { offset: orderKey.slice(1) };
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
  readonly parked: ParkedKeys = new ParkedKeys();
  /** Whether `next` skips the messages that need isolation, and so the later ones of their keys. */
  defersSuspects = false;
  #position: ByteString;
  #readUpTo: ByteString;
  /** The messages that have been read, in delivery order. One that is done stays here until that is committed. */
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

  /** The number of messages that `next` skips because of `defersSuspects`. */
  get deferredCount(): number {
    return this.defersSuspects ? this.#entries.filter((entry) => this.#isDeferred(entry)).length : 0;
  }

  #isDeferred(entry: Entry): boolean {
    return this.defersSuspects && entry.state === "waiting" && needsIsolation(entry);
  }

  /** Returns true if `add` would park the entry behind the other parked messages of its key. */
  wouldPark({ orderKey, state }: Entry): boolean {
    return state !== "done" && this.parked.get(orderKey) !== undefined;
  }

  /** Adds the entries that follow `readUpTo`, which must be in offset order. */
  add(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (this.wouldPark(entry)) (this.parked.get(entry.orderKey) as ParkedKey).last = entry.offset;
      else this.#entries.push(entry);
      this.#readUpTo = entry.offset;
    }
    this.#prune();
  }

  /** Adds replayed dead letters at the front. */
  addReplays(entries: readonly Entry[]): void {
    this.#entries.unshift(...entries);
  }

  /** Adds the entries of parked keys that were read again, up to the offset `upTo`. */
  restore(keys: readonly ParkedKey[], entries: readonly Entry[], upTo: ByteString): void {
    this.#entries.push(...entries);
    for (const key of keys) this.parked.advance(key, upTo);
  }

  /**
   * Parks the waiting messages of the keys that cannot continue, if there are at least `atLeast`, and returns them.
   * @param hasCapacity whether the consumer could deliver more messages
   */
  park(now: number, hasCapacity: boolean, atLeast: number): readonly Entry[] {
    const stuck = new Map<string, Entry[]>();
    for (const entry of this.#entries) {
      const { state, notBefore, deliveredAt, orderKey } = entry;
      const isSlow = state === "inFlight" && hasCapacity && now - deliveredAt >= SLOW_MS;
      if (isSlow || this.#isDeferred(entry) || (state === "waiting" && notBefore > now)) stuck.set(orderKey, []);
    }
    if (stuck.size === 0) return [];
    const waiting = this.#entries.filter(
      ({ state, isReplay, orderKey }) => state === "waiting" && !isReplay && stuck.has(orderKey),
    );
    if (waiting.length < atLeast) return [];
    for (const entry of waiting) stuck.get(entry.orderKey)?.push(entry);
    const removed = new Set<Entry>();
    for (const [orderKey, entries] of stuck) {
      // A message that is deferred, or whose stored count must still be corrected, stays in memory, and so do those before it.
      const stays = (entry: Entry): boolean => this.#isDeferred(entry) || entry.attempts !== entry.storedAttempts;
      const tail = entries.slice(entries.findLastIndex(stays) + 1);
      const [first, last] = [tail[0], tail.at(-1)];
      if (first === undefined || last === undefined) continue;
      if (!this.parked.park(orderKey, previousOffset(first.offset), last.offset, first.notBefore)) continue;
      for (const entry of tail) removed.add(entry);
    }
    this.#entries = this.#entries.filter((entry) => !removed.has(entry));
    return [...removed];
  }

  /** Returns the parked keys whose next message could be delivered now. */
  resumable(now: number): readonly ParkedKey[] {
    if (this.parked.size === 0) return [];
    const busy = new Set(this.#entries.filter(({ state }) => state !== "done").map(({ orderKey }) => orderKey));
    return [...this.parked.values()].filter(({ notBefore, orderKey }) => notBefore <= now && !busy.has(orderKey));
  }

  /** Returns the order key of the oldest unfinished message, and an offset before it that the position can reach. */
  oldest(): Pick<ParkedKey, "orderKey" | "after"> | undefined {
    let first: Entry | undefined;
    for (const entry of this.#entries) {
      if (!entry.isReplay && entry.state !== "done" && (first === undefined || entry.offset < first.offset))
        first = entry;
    }
    const parked = this.parked.oldest();
    if (first === undefined || (parked !== undefined && parked.after < first.offset)) return parked;
    return { orderKey: first.orderKey, after: previousOffset(first.offset) };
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
      if (this.#isDeferred(entry)) continue;
      if (this.#suspectsInFlight > 0 || (entry.isSuspect && this.#inFlight > 0)) break;
      entry.state = "inFlight";
      entry.deliveredAt = now;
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

  /** Returns when the next retry after `now` is due, or infinity. */
  nextDue(now: number): number {
    let due = Number.POSITIVE_INFINITY;
    for (const { notBefore } of this.#entries) if (notBefore > now) due = Math.min(due, notBefore);
    for (const { notBefore } of this.parked.values()) if (notBefore > now) due = Math.min(due, notBefore);
    return due;
  }

  /** Moves an in-flight message to `done`, or back to `waiting` for redelivery. */
  settle(entry: Entry, state: "done" | "waiting", notBefore = 0): void {
    if (entry.state !== "inFlight") return;
    // A key that is delayed repeatedly goes to the back. Otherwise a few such keys could occupy all handlers.
    if (notBefore > 0 && entry.notBefore > 0) {
      const isBehind = ({ orderKey }: Entry): number => Number(orderKey === entry.orderKey);
      this.#entries.sort((a, b) => isBehind(a) - isBehind(b));
    }
    entry.state = state;
    entry.notBefore = notBefore;
    this.#inFlight -= 1;
    if (entry.isSuspect) this.#suspectsInFlight -= 1;
  }

  /** Returns the progress to commit, with at most `maxMarkers` unmarked messages. */
  progress(maxMarkers: number): Progress {
    const position = this.oldest()?.after ?? this.#readUpTo;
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
