/**
 * Consumes one claimed partition: reads the messages after the group's position, delivers them and advances the
 * position.
 *
 *     claim ─▶ load position, markers, attempts ─▶ read page ─▶ record as started ─▶ deliver ─▶ settle ─▶ commit … ─▶ release
 *
 * Every write checks the claim, so a consumer that has lost it changes nothing. Messages that are settled at the
 * same time are committed together. The position passes a message only when all earlier ones are done. A message that
 * is done out of order gets a marker instead.
 */

import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { deleteOp, getOp, prefixEnd, prefixRange, putOp, rangeAt, rangeRequest } from "../../kv/requests.ts";
import type { Claim } from "../queue/claim.ts";
import type { Starts } from "../starts.ts";
import { type GroupLayout, offsetOfMessage, type TopicLayout } from "./layout.ts";
import { BEGINNING } from "./offset.ts";
import { decodeRecord, encodeRecord } from "./record.ts";
import { type Entry, Window } from "./window.ts";

export interface PartitionParts {
  readonly store: Store;
  readonly layout: TopicLayout;
  readonly group: GroupLayout;
  readonly partition: number;
  readonly claim: Claim;
  readonly starts: Starts;
  readonly maxAttempts: number;
  /** Called when messages may have become deliverable. */
  readonly onChange: () => void;
  /** Called with the error because of which the claim is dropped. */
  readonly onError: (error: unknown) => void;
  /** Called when the claim has been released or lost. */
  readonly onEnd: (run: PartitionConsumer) => void;
}

interface PendingAck {
  readonly entry: Entry;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

const PAGE = 64;
/** Limit on the messages that have been read but are not done. */
const WINDOW = 256;
/** Reading pauses when this many messages have been acknowledged out of order, until the position advances. */
const MAX_OUT_OF_ORDER = 10_000;
const MAX_MARKERS_PER_TXN = 40;

export class PartitionConsumer {
  readonly partition: number;
  readonly claim: Claim;
  readonly #parts: PartitionParts;
  #window: Window | null = null;
  /** The highest offset that is recorded in the store as started. */
  #startedUpTo = BEGINNING;
  #hasMarkers = false;
  #hasAttempts = false;
  #isDirty = true;
  #isFilling = false;
  #isCommitting = false;
  #isReleasing = false;
  #isReleaseSent = false;
  #pendingAcks: PendingAck[] = [];
  /** The stored attempt counts, by offset, when the partition was claimed. */
  #attemptCounts: ReadonlyMap<ByteString, number> = new Map();
  /** The offsets that had an out-of-order marker when the partition was claimed. */
  #markers: ReadonlySet<ByteString> = new Set();

  constructor(parts: PartitionParts) {
    this.#parts = parts;
    this.partition = parts.partition;
    this.claim = parts.claim;
    parts.claim.onEnd((reason) => {
      for (const { reject } of this.#pendingAcks.splice(0)) reject(reason);
      // Deferred, so that the consumer has registered this object before it is notified.
      parts.store.clock.afterEvent(() => parts.onEnd(this));
    });
    this.#runInBackground(this.#load());
  }

  /**
   * Starts the attempt at an in-flight message, as `Startable.start` describes. If the start write fails, the claim is
   * dropped.
   */
  start(entry: Entry, isRunning: () => boolean, isInBatch: boolean): Promise<void> | undefined {
    const { starts, maxAttempts } = this.#parts;
    const count = async (): Promise<void> => {
      if (!isRunning()) return;
      await this.recordAttempts(entry, entry.attempts).catch((error: unknown) => this.#drop(error));
    };
    const startsAlone = maxAttempts === 1 || (entry.isSuspect && entry.attempts === 1);
    if (startsAlone && !isInBatch) return starts.oneAtATime(count);
    if (startsAlone || entry.attempts > 1) return count();
    if (entry.storedAttempts === 0) starts.countLater({ countLate: () => void count() });
    return undefined;
  }

  get maxAttempts(): number {
    return this.#parts.maxAttempts;
  }

  get releasing(): boolean {
    return this.#isReleasing;
  }

  /** Signals that the partition may have new messages. */
  wake(): void {
    this.#isDirty = true;
    this.#fill();
  }

  /** Returns up to `max` messages to deliver now, and marks them as in flight. */
  next(max: number): readonly Entry[] {
    if (this.#window === null || this.#isReleasing || !this.claim.held) return [];
    const entries = this.#window.next(max, this.#parts.store.clock.now());
    this.#fill();
    return entries;
  }

  /** Returns when the next retry is due, by `store.clock.now()`, or null if no retry is waiting. */
  nextDue(): number | null {
    return this.#window?.nextDue() ?? null;
  }

  /**
   * Makes an in-flight message that was not settled deliverable again after `delayMs`. Writes nothing about the
   * message.
   */
  requeue(entry: Entry, delayMs = 0): void {
    this.#window?.settle(entry, "waiting", delayMs === 0 ? 0 : this.#parts.store.clock.now() + delayMs);
    this.#finishRelease();
  }

  /**
   * Acknowledges a message. Resolves when the acknowledgement is committed.
   * @throws QuorateError `FENCED`
   */
  ack(entry: Entry): Promise<void> {
    if (!this.claim.held) return Promise.reject(this.claim.reason);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#window?.settle(entry, "done");
    this.#pendingAcks.push({ entry, resolve, reject });
    this.#commit();
    this.#parts.onChange();
    return promise;
  }

  /**
   * Acknowledges a message and commits `extraOps` in the same transaction.
   * @throws QuorateError `FENCED`
   */
  async ackWith(entry: Entry, extraOps: readonly RequestOp[]): Promise<void> {
    const { group, partition } = this.#parts;
    const ackOps = entry.isReplay
      ? [deleteOp(group.replay(partition, entry.offset)), deleteOp(group.attempts(partition, entry.offset))]
      : [putOp(group.done(partition, entry.offset), "")];
    await this.#write([...ackOps, ...extraOps]);
    this.#hasMarkers = true;
    entry.isMarked = true;
    this.#window?.settle(entry, "done");
    this.#commit();
    this.#parts.onChange();
  }

  /**
   * Dead-letters a message.
   * @throws QuorateError `FENCED`
   */
  async deadLetter(entry: Entry, reason: string, extraOps: readonly RequestOp[]): Promise<void> {
    const { group, partition, store } = this.#parts;
    const { envelope, payload } = entry.record;
    const dead = { reason, at: store.clock.wallClock(), attempts: entry.attempts };
    const value = encodeRecord({ ...envelope, dead }, payload);
    await this.ackWith(entry, [putOp(group.dead(partition, entry.offset), value), ...extraOps]);
  }

  /**
   * Stores `attempts` as the attempt count, and schedules redelivery after `delayMs`.
   * @throws QuorateError `FENCED`
   */
  async retry(entry: Entry, delayMs: number, attempts: number): Promise<void> {
    await this.recordAttempts(entry, attempts);
    entry.attempts = attempts;
    const { clock } = this.#parts.store;
    this.#window?.settle(entry, "waiting", clock.now() + Math.max(delayMs, 1));
    this.#finishRelease();
    this.#parts.onChange();
  }

  /**
   * Stores a message's attempt count, after any earlier write of it.
   * @throws QuorateError `FENCED`
   */
  async recordAttempts(entry: Entry, attempts: number): Promise<void> {
    const { group, partition } = this.#parts;
    this.#hasAttempts = true;
    entry.storedAttempts = attempts;
    const write = (): Promise<void> => this.#write([putOp(group.attempts(partition, entry.offset), `${attempts}`)]);
    entry.countWrite = entry.countWrite?.then(write, write) ?? write();
    await entry.countWrite;
  }

  /** @throws QuorateError `FENCED` */
  async write(operations: readonly RequestOp[]): Promise<void> {
    await this.#write(operations);
  }

  /** Stops delivering, and releases the claim once all in-flight messages are settled. */
  release(): void {
    this.#isReleasing = true;
    this.#finishRelease();
  }

  /** Calls `release` and waits until the claim has ended. Returns immediately if messages are still in flight. */
  async releaseAndWait(): Promise<void> {
    this.release();
    if ((this.#window?.inFlight ?? 0) === 0) await this.ended();
  }

  /** Resolves when the claim has been released or lost. */
  ended(): Promise<void> {
    return new Promise((resolve) => void this.claim.onEnd(() => resolve()));
  }

  async #load(): Promise<void> {
    const { group, partition, layout } = this.#parts;
    const responses = await this.claim.readAll([
      getOp(group.position(partition)),
      getOp(group.startedUpTo(partition)),
      getOp(group.allDone(partition), { rangeEnd: prefixEnd(group.allDone(partition)), keysOnly: true }),
      getOp(group.allAttempts(partition), { rangeEnd: prefixEnd(group.allAttempts(partition)) }),
    ]);
    const [position, started, done, attempts] = [0, 1, 2, 3].map((at) => rangeAt(responses, at).kvs);
    const from = position?.[0]?.value ?? BEGINNING;
    this.#startedUpTo = started?.[0]?.value ?? BEGINNING;
    const markers = new Set(done?.map(({ key }) => key.slice(group.allDone(partition).length)));
    const counts = new Map(
      attempts?.map(({ key, value }) => [key.slice(group.allAttempts(partition).length), Number(value)]),
    );
    this.#hasMarkers = markers.size > 0;
    this.#hasAttempts = counts.size > 0;
    const window = new Window(from);
    // First load the messages that the previous owner may have started. They are suspected of having crashed it.
    while (this.claim.held && window.readUpTo < this.#startedUpTo) {
      const { key } = layout.after(partition, window.readUpTo);
      const { rangeEnd } = layout.upTo(partition, this.#startedUpTo);
      const kvs = await this.claim.read(rangeRequest(key, { rangeEnd, limit: PAGE }));
      window.add(kvs.map((kv) => this.#entry(kv.key, kv.value, { markers, counts, isSuspect: true })));
      if (kvs.length < PAGE) break;
    }
    this.#attemptCounts = counts;
    this.#markers = markers;
    this.#window = window;
    await this.#readReplays();
    this.#fill();
    this.#finishRelease();
    this.#parts.onChange();
  }

  #entry(
    key: ByteString,
    value: ByteString,
    known: {
      readonly markers: ReadonlySet<ByteString>;
      readonly counts: ReadonlyMap<ByteString, number>;
      readonly isSuspect: boolean;
      readonly isReplay?: boolean;
    },
  ): Entry {
    const { layout, partition, group } = this.#parts;
    const { isReplay = false, isSuspect } = known;
    const offset = isReplay ? group.offsetOfReplay(partition, key) : offsetOfMessage(layout, partition, key);
    const isDone = known.markers.has(offset) && !isReplay;
    const attempts = known.counts.get(offset) ?? 0;
    return {
      offset,
      record: decodeRecord(key, value),
      isReplay,
      isSuspect,
      attempts,
      storedAttempts: attempts,
      countWrite: null,
      state: isDone ? "done" : "waiting",
      isMarked: isDone,
      notBefore: 0,
    };
  }

  /** Reads the next page if the window has capacity and there may be unread messages. */
  #fill(): void {
    const window = this.#window;
    if (window === null || this.#isFilling || !this.#isDirty || this.#isReleasing || !this.claim.held) return;
    if (window.size >= WINDOW - PAGE || window.markerCount >= MAX_OUT_OF_ORDER) return;
    this.#isFilling = true;
    this.#runInBackground(
      this.#readPage(window).finally(() => {
        this.#isFilling = false;
        this.#fill();
        this.#finishRelease();
      }),
    );
  }

  async #readPage(window: Window): Promise<void> {
    const { layout, partition } = this.#parts;
    this.#isDirty = false;
    await this.#readReplays();
    const { key, rangeEnd } = layout.after(partition, window.readUpTo);
    const kvs = await this.claim.read(rangeRequest(key, { rangeEnd, limit: PAGE }));
    if (kvs.length === PAGE) this.#isDirty = true;
    const known = { markers: this.#markers, counts: this.#attemptCounts, isSuspect: false };
    const entries = kvs.map((kv) => this.#entry(kv.key, kv.value, known));
    const last = entries.at(-1)?.offset;
    if (last === undefined) return;
    if (last > this.#startedUpTo) await this.#recordRead(window, entries[0] as Entry, last);
    window.add(entries);
    // The position may be able to advance past messages that a previous owner acknowledged.
    if (entries.some(({ isMarked }) => isMarked)) this.#commit();
    this.#parts.onChange();
  }

  /** Records that messages up to `last` may start, and counts the first one's attempt if it will start at once. */
  async #recordRead(window: Window, first: Entry, last: ByteString): Promise<void> {
    const { group, partition, starts, maxAttempts } = this.#parts;
    const isCandidate = maxAttempts > 1 && first.attempts === 0 && window.wouldBeNext(first);
    await starts.fetch(isCandidate ? 1 : 0, (atOnce) => {
      const operations = [putOp(group.startedUpTo(partition), last)];
      if (atOnce > 0) {
        this.#hasAttempts = true;
        first.storedAttempts = 1;
        operations.push(putOp(group.attempts(partition, first.offset), "1"));
      }
      return this.#write(operations);
    });
    this.#startedUpTo = last;
  }

  /** Adds the dead letters that are queued for replay to the window. */
  async #readReplays(): Promise<void> {
    const { group, partition } = this.#parts;
    const { key, rangeEnd } = prefixRange(group.allReplays(partition));
    const kvs = await this.claim.read(rangeRequest(key, { rangeEnd, limit: PAGE }));
    const none: ReadonlySet<ByteString> = new Set();
    const entries = kvs.map((kv) =>
      this.#entry(kv.key, kv.value, { markers: none, counts: this.#attemptCounts, isSuspect: true, isReplay: true }),
    );
    const unknown = entries.filter(({ offset }) => this.#window?.hasReplay(offset) === false);
    if (unknown.length === 0) return;
    this.#window?.add(unknown);
    this.#parts.onChange();
  }

  /** Commits the acknowledgements, one transaction at a time. */
  #commit(): void {
    if (this.#isCommitting) return;
    this.#isCommitting = true;
    // Deferred, so that messages that are settled together share a transaction.
    this.#parts.store.clock.afterEvent(() => {
      this.#runInBackground(
        this.#commitAll().finally(() => {
          this.#isCommitting = false;
          if (this.#pendingAcks.length > 0 && this.claim.held) this.#commit();
          else this.#finishRelease();
        }),
      );
    });
  }

  async #commitAll(): Promise<void> {
    const window = this.#window;
    if (window === null) return;
    for (;;) {
      const progress = window.progress(MAX_MARKERS_PER_TXN);
      const operations = this.#operations(progress.position, progress.unmarked);
      if (operations.length === 0) return;
      await this.#write(operations);
      window.onCommitted(progress);
      const { position } = window;
      this.#pendingAcks = this.#pendingAcks.filter(({ entry, resolve }) => {
        if (!entry.isMarked && (entry.isReplay || entry.offset > position)) return true;
        resolve();
        return false;
      });
      this.#fill();
    }
  }

  #operations(position: ByteString | null, unmarked: readonly Entry[]): readonly RequestOp[] {
    const { group, partition } = this.#parts;
    const operations: RequestOp[] = [];
    if (position !== null) {
      operations.push(putOp(group.position(partition), position));
      const end = `${position}/`;
      if (this.#hasMarkers) operations.push(deleteOp(group.allDone(partition), group.done(partition, end)));
      if (this.#hasAttempts) operations.push(deleteOp(group.allAttempts(partition), group.attempts(partition, end)));
    }
    for (const entry of unmarked) {
      if (entry.isReplay) {
        operations.push(deleteOp(group.replay(partition, entry.offset)));
        if (position === null) operations.push(deleteOp(group.attempts(partition, entry.offset)));
      } else {
        this.#hasMarkers = true;
        operations.push(putOp(group.done(partition, entry.offset), ""));
      }
    }
    return operations;
  }

  #finishRelease(): void {
    if (!this.#isReleasing || this.#isReleaseSent || this.#isCommitting || !this.claim.held) return;
    if (this.#window !== null && (this.#window.inFlight > 0 || this.#pendingAcks.length > 0)) return;
    // A page that is being read may count an attempt, which must be undone first.
    if (this.#isFilling) return;
    this.#isReleaseSent = true;
    this.#runInBackground(this.#writeRelease());
  }

  async #writeRelease(): Promise<void> {
    const { group, partition } = this.#parts;
    const overcounted = this.#window?.overcounted() ?? [];
    await Promise.all(overcounted.map((entry) => this.recordAttempts(entry, entry.attempts)));
    // No message is in flight, so delete the started offset. The next owner then treats no message as a suspect.
    const clearStarted = this.#window === null ? [] : [deleteOp(group.startedUpTo(partition))];
    await this.#write([this.claim.releaseOp, ...clearStarted]);
    this.claim.end();
  }

  async #write(success: readonly RequestOp[]): Promise<void> {
    await this.claim.write({ request: { compare: [], success, failure: [] } });
  }

  /**
   * Drops the claim if `work` fails, which notifies the holders of its messages. The next owner reloads the partition's
   * state.
   */
  #runInBackground(work: Promise<void>): void {
    work.catch((error: unknown) => this.#drop(error));
  }

  #drop(error: unknown): Promise<void> {
    this.#parts.onError(error);
    return this.claim.drop([]);
  }
}
