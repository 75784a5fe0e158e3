/**
 * Fills a partition's window with replayed dead letters, with the messages of parked keys that can continue, and with the
 * next page of the log. Only one read runs at a time, and keys are parked only between reads.
 */

import type { Store } from "../../client/connection/store.ts";
import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import { prefixRange, rangeRequest } from "../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import type { Claim } from "../queue/store/claim.ts";
import { BlockedPartition } from "./blocked-partition.ts";
import { type GroupLayout, offsetOfMessage, type TopicLayout } from "./layout.ts";
import { formatOffset } from "./offset.ts";
import type { ParkedKey } from "./parked-keys.ts";
import { decodeRecord } from "./record.ts";
import { type Entry, orderKeyOf, parseOrderKey, type Window } from "./window.ts";

export interface ReaderParts {
  readonly store: Store;
  readonly layout: TopicLayout;
  readonly group: GroupLayout;
  readonly partition: number;
  readonly claim: Claim;
  /** If so, delivered messages do not count toward the size of the window, which would keep a batch from filling. */
  readonly formsBatches: boolean;
}

/** What was stored when the partition was claimed, and the writes that reading needs. */
export interface ReaderState {
  /** Unfinished messages up to this offset are suspected of having crashed the previous owner. */
  readonly startedUpTo: ByteString;
  /** The offsets with an out-of-order marker. */
  readonly markers: ReadonlySet<ByteString>;
  /** The attempt counts of messages that are not in the window, by offset. The reader keeps it current. */
  readonly counts: Map<ByteString, number>;
  readonly recordStarted: (last: ByteString, first: Entry) => Promise<void>;
  /** Called when the position may be able to advance without an acknowledgement. */
  readonly onSkipped: () => void;
}

const PAGE = 64;
/** Reading pauses when the window has this many messages. */
const FULL = 192;
/** Parked keys can continue even if the window is full of keys that could not be parked. It never exceeds this size. */
const MAX_WINDOW = 2 * FULL;
/** Reading pauses when this many messages have been acknowledged out of order, until the position advances. */
const MAX_OUT_OF_ORDER = 10_000;

export class PartitionReader {
  readonly #parts: ReaderParts;
  readonly #window: Window;
  readonly #state: ReaderState;
  readonly #blocked: BlockedPartition;
  /** The highest offset that is recorded in the store as started. */
  #startedUpTo: ByteString;
  #isDirty = true;

  constructor(parts: ReaderParts, window: Window, state: ReaderState) {
    this.#parts = parts;
    this.#window = window;
    this.#state = state;
    this.#blocked = new BlockedPartition(parts.claim.description);
    this.#startedUpTo = state.startedUpTo;
  }

  /** Signals that the partition may have new messages. */
  wake(): void {
    this.#isDirty = true;
  }

  /**
   * Starts a read, or returns undefined if there is nothing to read or no capacity for it.
   * @param hasCapacity whether the consumer could deliver more messages than the window offers
   */
  read(hasCapacity: boolean): Promise<void> | undefined {
    const window = this.#window;
    const now = this.#parts.store.clock.now();
    const exempt = (this.#parts.formsBatches ? window.inFlight : 0) + Math.min(window.deferredCount, MAX_WINDOW);
    if (window.size - exempt >= FULL) {
      for (const { offset, attempts } of window.park(now, hasCapacity, FULL / 2))
        if (attempts > 0) this.#state.counts.set(offset, attempts);
    }
    const isFull = window.size - exempt >= FULL;
    const isTooFarAhead = window.markerCount >= MAX_OUT_OF_ORDER;
    if (isTooFarAhead) this.#report(`${MAX_OUT_OF_ORDER} later messages have been acknowledged`);
    else if (isFull && hasCapacity && window.parked.isFull)
      this.#report(`${window.parked.size} keys or messages are waiting for a retry`);
    if (isFull && (!hasCapacity || window.size - exempt > MAX_WINDOW - PAGE)) return undefined;

    let keys = window.resumable(now);
    if (isTooFarAhead) {
      // Only the oldest key lets the position advance. The others would add markers.
      const oldest = window.oldest();
      keys = keys.filter((key) => key === oldest);
    }
    const readsOn = this.#isDirty && !isFull && !isTooFarAhead;
    return readsOn || keys.length > 0 ? this.#read(keys, readsOn) : undefined;
  }

  async #read(keys: readonly ParkedKey[], readsOn: boolean): Promise<void> {
    if (keys.length > 0) await this.#readParked(keys);
    if (!readsOn) return;
    this.#isDirty = false;
    await this.#readReplays();
    await this.#readNext();
  }

  async #readNext(): Promise<void> {
    const { layout, partition } = this.#parts;
    const window = this.#window;
    const kvs = await this.#page(layout.after(partition, window.readUpTo));
    if (kvs.length === PAGE) this.#isDirty = true;
    const entries = kvs.map((kv) => this.#entry(kv));
    await this.#admit(entries.filter((entry) => !window.wouldPark(entry)));
    window.add(entries);
    if (entries.some(({ isMarked }) => isMarked)) this.#state.onSkipped();
  }

  /** Reads one page from where the first of `keys` continues. It also serves the others that continue in that page. */
  async #readParked(keys: readonly ParkedKey[]): Promise<void> {
    const { layout, partition } = this.#parts;
    const { after } = keys[0] as ParkedKey;
    const end = keys.reduce((max, { last }) => (last > max ? last : max), after);
    const kvs = await this.#page({
      key: layout.after(partition, after).key,
      rangeEnd: layout.upTo(partition, end).rangeEnd,
    });
    const page = kvs.map((kv) => this.#entry(kv));
    const upTo = page[PAGE - 1]?.offset ?? end;
    const served = new Map(keys.filter((key) => key.after >= after && key.after < upTo).map((k) => [k.orderKey, k]));
    const entries: Entry[] = [];
    for (const entry of page) {
      const key = served.get(entry.orderKey);
      if (key === undefined || entry.offset <= key.after || entry.isMarked) continue;
      // The previous owner cannot have started more of a key's unfinished messages than its window held.
      entries.push({ ...entry, isSuspect: entry.isSuspect && key.restored < MAX_WINDOW });
      key.restored += 1;
    }
    await this.#admit(entries);
    this.#window.restore([...served.values()], entries, upTo);
    // Retention may have deleted the messages.
    if (entries.length === 0) this.#state.onSkipped();
  }

  /** Adds the dead letters that are queued for replay. */
  async #readReplays(): Promise<void> {
    const { group, partition } = this.#parts;
    const kvs = await this.#page(prefixRange(group.allReplays(partition)));
    const entries = kvs.map((kv) => this.#entry(kv, true));
    this.#window.addReplays(entries.filter(({ offset }) => !this.#window.hasReplay(offset)));
  }

  /** Prepares entries, which are in offset order, for being added to the window. */
  async #admit(entries: readonly Entry[]): Promise<void> {
    for (const { offset } of entries) this.#state.counts.delete(offset);
    const [first, last] = [entries[0], entries.at(-1)];
    if (first === undefined || last === undefined || last.offset <= this.#startedUpTo) return;
    await this.#state.recordStarted(last.offset, first);
    this.#startedUpTo = last.offset;
  }

  #page({ key, rangeEnd }: KeyRange): Promise<readonly KeyValue[]> {
    return this.#parts.claim.read(rangeRequest(key, { rangeEnd, limit: PAGE }));
  }

  #entry({ key, value }: KeyValue, isReplay = false): Entry {
    const { layout, partition, group } = this.#parts;
    const { markers, counts, startedUpTo } = this.#state;
    const offset = isReplay ? group.offsetOfReplay(partition, key) : offsetOfMessage(layout, partition, key);
    const record = decodeRecord(key, value);
    const isDone = markers.has(offset) && !isReplay;
    const attempts = counts.get(offset) ?? 0;
    return {
      offset,
      record,
      orderKey: orderKeyOf(record.envelope.k, offset),
      isReplay,
      isSuspect: isReplay || offset <= startedUpTo,
      attempts,
      storedAttempts: attempts,
      countWrite: null,
      state: isDone ? "done" : "waiting",
      isMarked: isDone,
      notBefore: 0,
      deliveredAt: 0,
    };
  }

  #report(limit: string): void {
    const oldest = this.#window.oldest();
    if (oldest === undefined) return;
    const { key, offset } = parseOrderKey(oldest.orderKey);
    this.#blocked.report(
      this.#parts.store.clock,
      { key, offset: offset && formatOffset(this.#parts.partition, offset) },
      limit,
    );
  }
}
