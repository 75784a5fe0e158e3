/**
 * The log on disk: one stream of batches for all groups of a member.
 *
 * One batch is under way at a time; what arrives meanwhile goes into the next one, so one sync covers all of it. A write
 * that does not fit is tried again until it does, in its place in the order. A sync that fails ends it all: what the
 * disk has then is unknown, and asking again may be answered with a lie.
 */
import type { GroupId } from "../../environment.ts";
import { asError, isFull, storageFailed } from "./errors.ts";
import { retryMs } from "./preallocator.ts";
import { type ChainContext, type ChainStart, type LogItem, SegmentChain } from "./segment-chain.ts";
import type { StorageEvents } from "./storage.ts";
import type { TailFile } from "./tail.ts";

/** A batch takes queued items until it has this many bytes. */
const maxBatchBytes = 4 * 1024 * 1024;
/** After a batch the tail hint is written within this time. */
const hintDelayMs = 1000;

export interface WalContext extends ChainContext {
  readonly events: StorageEvents;
  readonly tail: TailFile;
}

type WalState =
  | { readonly type: "open" }
  /** Writes what is queued, takes nothing more. */
  | { readonly type: "closing" }
  | { readonly type: "closed" }
  | { readonly type: "failed"; readonly error: Error };

interface Waiter {
  readonly after: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

export class Wal {
  readonly #context: WalContext;
  readonly #segments: SegmentChain;
  #state: WalState = { type: "open" };
  #queue: LogItem[] = [];
  /** Items taken since the start, and how many of them are durable. */
  #accepted = 0;
  #finished = 0;
  #waiters: Waiter[] = [];
  #running = false;
  /** What is still queued at the close will not be written. */
  #gaveUp = false;
  /** Settles when the batch under way, if any, is through. */
  #writeLoop: Promise<void> = Promise.resolve();
  #wakeRetry: (() => void) | null = null;
  /** A batch does not fit; there is no room for a next segment; what the owner was told of both. */
  #appendFull = false;
  #spareFull = false;
  #reportedFull = false;
  /** A writing of the tail hint is due; settles when the last one is through. */
  #hintScheduled = false;
  #hintWrite: Promise<void> = Promise.resolve();

  constructor(context: WalContext, start: ChainStart) {
    this.#context = context;
    this.#segments = new SegmentChain(context, start, {
      full: (isFull) => {
        this.#spareFull = isFull;
        this.#reportFull();
        if (!isFull) this.#wakeRetry?.();
      },
      failed: (error) => this.fail(asError(error)),
    });
  }

  /** Bytes of all segments on disk. */
  get bytes(): number {
    return this.#segments.bytes;
  }

  /** Queues an item. Once the log failed or was closed it will never be durable, and nothing says otherwise. */
  append(item: LogItem): void {
    if (this.#state.type !== "open") return;
    this.#queue.push(item);
    this.#accepted++;
    if (this.#running) return;
    this.#running = true;
    // At once: peers wait for the disk, and the rest of this turn's work for nobody.
    this.#writeLoop = this.#storeQueue();
  }

  /** Resolves when all that was appended before is durable; rejects when it never will be. */
  barrier(): Promise<void> {
    if (this.#state.type === "failed") return Promise.reject(this.#state.error);
    if (this.#finished === this.#accepted) return Promise.resolve();
    if (this.#gaveUp) return Promise.reject(closedWhileFull());
    return new Promise((resolve, reject) => this.#waiters.push({ after: this.#accepted, resolve, reject }));
  }

  /** Entries of the group up to this index are not needed any more. */
  async release(group: GroupId, upTo: number): Promise<void> {
    if (this.#state.type === "failed") throw this.#state.error;
    try {
      await this.#segments.release(group, upTo);
    } catch (error) {
      this.fail(asError(error));
      throw error;
    }
  }

  /** Gives up disk space that is held only for speed. */
  freeSpace(): void {
    this.#segments.freeSpace();
  }

  /** Starts to write the tail hint. */
  hintNow(): void {
    if (this.#state.type !== "open") return;
    this.#hintWrite = this.#hintWrite.then(() => this.#writeHint());
  }

  /** Poisons the log: nothing further becomes durable. */
  fail(cause: Error): void {
    if (this.#state.type === "failed" || this.#state.type === "closed") return;
    const { directory, logger, events } = this.#context;
    const error = storageFailed(`the log in ${directory} failed: ${cause.message}`, cause);
    this.#state = { type: "failed", error };
    this.#queue = [];
    for (const waiter of this.#waiters.splice(0)) waiter.reject(error);
    this.#wakeRetry?.();
    logger.error({ error: cause.message, directory }, "the write-ahead log failed");
    events.failed(error);
  }

  /**
   * Takes nothing more, and resolves when what is queued is durable or given up: a full disk gets one more chance, then
   * whoever waits for a barrier is told. A disk that hangs is waited for.
   */
  async finish(): Promise<void> {
    if (this.#state.type === "open") {
      this.#state = { type: "closing" };
      this.#wakeRetry?.();
    }
    await this.barrier().catch(() => undefined);
  }

  /** Finishes and closes the files. */
  async close(): Promise<void> {
    if (this.#state.type === "closed") return;
    await this.finish();
    // Never close a file under a write: its number might be another file's by then.
    await this.#writeLoop;
    await this.#hintWrite;
    if (this.#state.type === "closing") {
      await this.#writeHint();
      // Recovery does not depend on it.
      await this.#segments.trim().catch(() => undefined);
      this.#state = { type: "closed" };
    }
    await this.#segments.close();
  }

  async #storeQueue(): Promise<void> {
    while (this.#queue.length > 0) {
      const items = this.#takeBatch();
      try {
        if (!(await this.#store(items))) break;
        this.#completed(items);
      } catch (error) {
        this.fail(asError(error));
        break;
      }
    }
    this.#running = false;
  }

  #takeBatch(): LogItem[] {
    let bytes = 0;
    let count = 0;
    for (const item of this.#queue) {
      if (count > 0 && bytes + item.bytes > maxBatchBytes) break;
      bytes += item.bytes;
      count++;
    }
    return this.#queue.splice(0, count);
  }

  /** Makes the items durable, waiting for room as long as it takes. False: the log was closed or failed meanwhile. */
  async #store(items: readonly LogItem[]): Promise<boolean> {
    const bytes = items.reduce((sum, item) => sum + item.bytes, 0);
    if (bytes === 0) return true;
    for (;;) {
      try {
        const tookMs = await this.#segments.write(items, bytes);
        this.#context.events.synced?.(tookMs);
        this.#appendFull = false;
        this.#reportFull();
        return !this.#hasFailed;
      } catch (error) {
        if (!isFull(error)) throw error;
      }
      this.#appendFull = true;
      this.freeSpace();
      this.#reportFull();
      if (this.#state.type !== "open") return this.#giveUp();
      await this.#waitForRetry();
      if (this.#hasFailed) return false;
    }
  }

  get #hasFailed(): boolean {
    return this.#state.type === "failed";
  }

  #giveUp(): boolean {
    this.#gaveUp = true;
    this.#context.logger.warn(
      { waiting: this.#accepted - this.#finished },
      "closed on a full disk: unacknowledged writes were dropped",
    );
    const error = closedWhileFull();
    for (const waiter of this.#waiters.splice(0)) waiter.reject(error);
    return false;
  }

  /** Waits for the next try: a while, or until there is a spare segment, or the log is closed. */
  #waitForRetry(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#context.clock.after(retryMs, () => this.#wakeRetry?.());
      this.#wakeRetry = () => {
        this.#wakeRetry = null;
        timer.cancel();
        resolve();
      };
    });
  }

  #completed(items: readonly LogItem[]): void {
    this.#finished += items.length;
    while ((this.#waiters[0]?.after ?? Number.POSITIVE_INFINITY) <= this.#finished) this.#waiters.shift()?.resolve();
    const durableWrites = new Map<GroupId, number>();
    for (const { group, number } of items) if (number !== null) durableWrites.set(group, number);
    for (const [group, number] of durableWrites) this.#context.events.durable(group, number);
    this.#hintSoon();
  }

  #reportFull(): void {
    const isFull = this.#appendFull || this.#spareFull;
    if (isFull === this.#reportedFull || this.#state.type === "failed") return;
    this.#reportedFull = isFull;
    const { logger, directory, events } = this.#context;
    if (isFull)
      logger.warn({ directory }, "out of disk space: writes that do not fit are blocked until space is freed");
    else logger.info({ directory }, "the disk has room again");
    events.full(isFull);
  }

  #hintSoon(): void {
    if (this.#hintScheduled) return;
    this.#hintScheduled = true;
    this.#context.clock.after(hintDelayMs, () => {
      this.#hintScheduled = false;
      this.hintNow();
    });
  }

  async #writeHint(): Promise<void> {
    try {
      await this.#context.tail.write(this.#segments.tail);
    } catch (error) {
      // Only a hint: an older one does no harm. But a disk that fails in any other way fails for all.
      if (!isFull(error)) this.fail(asError(error));
    }
  }
}

function closedWhileFull(): Error {
  return storageFailed("the store was closed while the disk was full");
}
