/**
 * Consumes one claimed partition: reads the messages after the group's position, delivers them and advances the
 * position. `partition-reader.ts` decides what to read.
 *
 *     claim ─▶ load position, markers, attempts ─▶ read page ─▶ record as started ─▶ deliver ─▶ settle ─▶ commit … ─▶ release
 *
 * Every write checks the claim, so a consumer that has lost it changes nothing. Messages that are settled at the
 * same time are committed together. The position passes a message only when all earlier ones are done. A message that
 * is done out of order gets a marker instead.
 */

import type { Encryption } from "../../client/kv/encryption.ts";
import { getPrefixOp, opsOf, resultsOf } from "../../client/kv/multi-read.ts";
import { deleteOp, getOp, putOp } from "../../client/kv/requests.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ByteString, RequestOp } from "../../shared/wire/kv.ts";
import { sealReason } from "../encryption/message-encryption.ts";
import { batchLimitOf, NO_BATCH_LIMIT, withBatchLimit } from "../handlers/batches/batch-limit.ts";
import type { Starts } from "../handlers/starts.ts";
import type { Claim } from "../queue/store/claim.ts";
import { recordSuspectStart } from "../queue/store/last-attempts.ts";
import { BEGINNING } from "./offset.ts";
import { PartitionReader, type ReaderParts } from "./partition-reader.ts";
import { encodeRecord } from "./record.ts";
import { type Entry, Window } from "./window.ts";

export interface PartitionParts extends ReaderParts {
  readonly starts: Starts;
  readonly maxAttempts: number;
  /** Encrypts the reasons of dead letters. */
  readonly encryption?: Encryption | undefined;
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

const MAX_MARKERS_PER_TXN = 40;

export class PartitionConsumer {
  readonly partition: number;
  readonly claim: Claim;
  readonly #parts: PartitionParts;
  #window: Window | null = null;
  #reader: PartitionReader | null = null;
  #hasMarkers = false;
  #hasAttempts = false;
  #isFilling = false;
  #isCommitting = false;
  #isReleasing = false;
  #isReleaseSent = false;
  #pendingAcks: PendingAck[] = [];
  /** The parts of split batches, by offset. `unsaved` is set until the limit is written. */
  readonly #batchLimits = new Map<ByteString, { readonly size: number; unsaved?: Entry }>();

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
    if (entry.isSuspect) recordSuspectStart(this.claim.session);
    const startsAlone = maxAttempts === 1 || (entry.isSuspect && entry.attempts === 1);
    if (startsAlone && !isInBatch) return starts.oneAtATime(count);
    if (startsAlone || entry.attempts > 1) return count();
    if (entry.storedAttempts === 0) starts.countLater({ countLate: () => void count() });
    return undefined;
  }

  get maxAttempts(): number {
    return this.#parts.maxAttempts;
  }

  batchLimitOf({ offset }: Entry): number {
    return this.#batchLimits.get(offset)?.size ?? NO_BATCH_LIMIT;
  }

  limitBatch(entry: Entry, size: number): void {
    this.#batchLimits.set(entry.offset, { size, unsaved: entry });
  }

  get releasing(): boolean {
    return this.#isReleasing;
  }

  /** Signals that the partition may have new messages. */
  wake(): void {
    this.#reader?.wake();
    this.#fill();
  }

  /** Returns up to `max` messages to deliver now, and marks them as in flight. */
  next(max: number): readonly Entry[] {
    if (this.#window === null || this.#isReleasing || !this.claim.held) return [];
    const entries = this.#window.next(max, this.#parts.store.clock.now());
    this.#fill(entries.length < max);
    return entries;
  }

  /** Returns when the next retry after `now` is due, by `store.clock.now()`, or infinity. */
  nextDue(now: number): number {
    return this.#window?.nextDue(now) ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Makes an in-flight message that was not settled deliverable again after `delayMs`. Writes nothing about the
   * message.
   */
  requeue(entry: Entry, delayMs = 0): void {
    this.#window?.settle(entry, "waiting", delayMs === 0 ? 0 : this.#parts.store.clock.now() + delayMs);
    this.#finishRelease();
  }

  /** Requeues an in-flight suspect, and delivers only other messages until `resumeSuspects`. */
  deferSuspects(entry: Entry): void {
    if (this.#window !== null) this.#window.defersSuspects = true;
    this.requeue(entry);
  }

  resumeSuspects(): void {
    if (this.#window !== null) this.#window.defersSuspects = false;
  }

  /**
   * Acknowledges a message. Resolves when the acknowledgement is committed.
   * @throws QuorateError `FENCED`
   */
  ack(entry: Entry): Promise<void> {
    if (!this.claim.held) return Promise.reject(this.claim.reason);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#window?.settle(entry, "done");
    this.#batchLimits.delete(entry.offset);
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
    this.#batchLimits.delete(entry.offset);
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
    const { group, partition, store, encryption } = this.#parts;
    const { envelope, payload } = entry.record;
    const dead = { reason: sealReason(encryption, reason), at: store.clock.wallClock(), attempts: entry.attempts };
    const value = encodeRecord({ ...envelope, dead }, payload);
    await this.ackWith(entry, [putOp(group.dead(partition, entry.offset), value), ...extraOps]);
  }

  /**
   * Stores `attempts` as the attempt count, and schedules redelivery after `delayMs`.
   * @throws QuorateError `FENCED`
   */
  async retry(entry: Entry, delayMs: number, attempts: number): Promise<void> {
    if (attempts === entry.attempts) this.#batchLimits.delete(entry.offset);
    await this.recordAttempts(entry, attempts);
    entry.attempts = attempts;
    const { clock } = this.#parts.store;
    this.#window?.settle(entry, "waiting", clock.now() + Math.max(delayMs, 1));
    this.#finishRelease();
    this.#parts.onChange();
  }

  /** Like `retry` for a message that no handler got. It writes only if the attempt was counted in advance. */
  async postpone(entry: Entry, delayMs: number): Promise<void> {
    if (entry.storedAttempts >= entry.attempts) return await this.retry(entry, delayMs, entry.attempts - 1);
    entry.attempts -= 1;
    this.requeue(entry, delayMs);
  }

  /**
   * Stores a message's attempt count, after any earlier write of it.
   * @throws QuorateError `FENCED`
   */
  async recordAttempts(entry: Entry, attempts: number): Promise<void> {
    const { group, partition } = this.#parts;
    this.#hasAttempts = true;
    entry.storedAttempts = attempts;
    delete this.#batchLimits.get(entry.offset)?.unsaved;
    const count = withBatchLimit(`${attempts}`, this.batchLimitOf(entry));
    const write = (): Promise<void> => this.#write([putOp(group.attempts(partition, entry.offset), count)]);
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
    const { group, partition } = this.#parts;
    const reads = {
      position: getOp(group.position(partition)),
      started: getOp(group.startedUpTo(partition)),
      done: getPrefixOp(group.allDone(partition), { keysOnly: true }),
      attempts: getPrefixOp(group.allAttempts(partition)),
    };
    const { position, started, done, attempts } = resultsOf(reads, await this.claim.readAll(opsOf(reads)));
    const markers = new Set(done.kvs.map(({ key }) => key.slice(group.allDone(partition).length)));
    const counts = new Map(
      attempts.kvs.map(({ key, value }) => [key.slice(group.allAttempts(partition).length), Number(value)]),
    );
    for (const { key, value } of attempts.kvs) {
      const size = batchLimitOf(value);
      if (size !== NO_BATCH_LIMIT) this.#batchLimits.set(key.slice(group.allAttempts(partition).length), { size });
    }
    this.#hasMarkers = markers.size > 0;
    this.#hasAttempts = counts.size > 0;
    this.#window = new Window(position.kvs[0]?.value ?? BEGINNING);
    this.#reader = new PartitionReader(this.#parts, this.#window, {
      startedUpTo: started.kvs[0]?.value ?? BEGINNING,
      markers,
      counts,
      recordStarted: (last, first) => this.#recordStarted(last, first),
      onSkipped: () => this.#commit(),
    });
    this.#fill();
    this.#finishRelease();
  }

  /**
   * Reads more messages, if the window has capacity and there may be any.
   * @param hasCapacity whether the consumer has just asked for more messages than could be delivered
   */
  #fill(hasCapacity = false): void {
    if (this.#isFilling || this.#isReleasing || !this.claim.held) return;
    const reading = this.#reader?.read(hasCapacity);
    if (reading === undefined) return;
    this.#isFilling = true;
    this.#runInBackground(
      reading.finally(() => {
        this.#isFilling = false;
        this.#fill();
        this.#finishRelease();
        this.#parts.onChange();
      }),
    );
  }

  /** Records that messages up to `last` may start, and counts the attempt at `first` if it will start at once. */
  async #recordStarted(last: ByteString, first: Entry): Promise<void> {
    const { group, partition, starts, maxAttempts } = this.#parts;
    const isCandidate = maxAttempts > 1 && first.attempts === 0 && !first.isSuspect && this.#window?.wouldBeNext(first);
    await starts.fetch(isCandidate ? 1 : 0, (atOnce) => {
      const operations = [putOp(group.startedUpTo(partition), last)];
      if (atOnce > 0) {
        this.#hasAttempts = true;
        first.storedAttempts = 1;
        operations.push(putOp(group.attempts(partition, first.offset), "1"));
      }
      return this.#write(operations);
    });
  }

  /** Commits the acknowledgements, one transaction at a time. */
  #commit(): void {
    if (this.#isCommitting) return;
    this.#isCommitting = true;
    // Deferred, so that messages that are settled together share a transaction.
    this.#parts.store.clock.afterEvent(() => {
      this.#runInBackground(
        outsideTrace(() => this.#commitAll()).finally(() => {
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
    const outdated = new Set(this.#window?.overcounted());
    for (const { unsaved } of this.#batchLimits.values()) if (unsaved !== undefined) outdated.add(unsaved);
    await Promise.all(Array.from(outdated, (entry) => this.recordAttempts(entry, entry.attempts)));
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
