/**
 * The write-ahead log: one stream of batches for all groups of a member.
 *
 * One batch is in flight at a time. Writes that arrive meanwhile form the next batch and share one sync (group commit).
 * A write that does not fit on the disk is retried until it does, and keeps its place in the order. A failed sync is
 * fatal, because the disk's contents are then unknown and a retried sync may falsely report success.
 */
import type { GroupId } from "../../environment.ts";
import { asError, isCanceled, isFull, storageFailed } from "./errors.ts";
import { retryMs } from "./preallocator.ts";
import { type ChainContext, type ChainStart, type LogItem, SegmentChain } from "./segment-chain.ts";
import type { StorageEvents } from "./storage.ts";
import type { TailFile } from "./tail.ts";

/** Maximum size of a batch, unless a single item is larger. */
const maxBatchBytes = 4 * 1024 * 1024;
/** Maximum delay between a batch and the next write of the tail hint. */
const hintDelayMs = 1000;

export interface WalContext extends ChainContext {
  readonly events: StorageEvents;
  readonly tail: TailFile;
  /** If true, no hint is written before the first item is durable, so that a crash cannot erase `Storage.doubt`. */
  readonly isEndInDoubt: boolean;
}

type WalState =
  | { readonly type: "open" }
  /** Queued items are still written, but new ones are ignored. */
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
  /** `#accepted` counts the items accepted since startup, and `#finished` those that are durable. */
  #accepted = 0;
  #finished = 0;
  #waiters: Waiter[] = [];
  #running = false;
  /** Set when the queued items were dropped because the log was closed on a full disk. */
  #gaveUp = false;
  /** Settles when the write loop has stopped and no batch is in flight. */
  #writeLoop: Promise<void> = Promise.resolve();
  #wakeRetry: (() => void) | null = null;
  /**
   * The disk counts as full if a batch does not fit (`#appendFull`) or no spare segment fits (`#spareFull`).
   * `#reportedFull` is the last value emitted.
   */
  #appendFull = false;
  #spareFull = false;
  #reportedFull = false;
  /**
   * `#hintScheduled` is true while a write of the tail hint is scheduled. `#hintWrite` settles when the last such write
   * completes.
   */
  #hintScheduled = false;
  #hintWrite: Promise<unknown> = Promise.resolve();
  /** The commit index, and the part of it that is known to be durable. */
  #commit = 0;
  #durableCommit = 0;

  constructor(context: WalContext, start: ChainStart) {
    this.#context = context;
    this.#segments = new SegmentChain(context, start, {
      full: (isFull) => {
        this.#spareFull = isFull;
        this.#reportFull();
        if (!isFull) this.#wakeRetry?.();
      },
      failed: (error) => this.fail(asError(error)),
      rolled: async () => {
        this.#hintWrite = this.#hintWrite.then(() => this.#writeHint());
        await this.#hintWrite;
        if (this.#state.type === "failed") throw this.#state.error;
      },
    });
  }

  /** Bytes of all segments on disk. */
  get bytes(): number {
    return this.#segments.bytes;
  }

  /** Queues an item. If the log has failed or is closing, the item is ignored and never reported as durable. */
  append(item: LogItem): void {
    if (this.#state.type !== "open") return;
    this.#queue.push(item);
    this.#accepted++;
    if (this.#running) return;
    this.#running = true;
    // Start immediately, because peers are waiting for this write, and the rest of the event-loop iteration is less
    // urgent.
    this.#writeLoop = this.#storeQueue();
  }

  /** Resolves when all previously appended items are durable. Rejects if they never will be. */
  barrier(): Promise<void> {
    if (this.#state.type === "failed") return Promise.reject(this.#state.error);
    if (this.#finished === this.#accepted) return Promise.resolve();
    if (this.#gaveUp) return Promise.reject(closedWhileFull());
    return new Promise((resolve, reject) => this.#waiters.push({ after: this.#accepted, resolve, reject }));
  }

  /** Releases the group's entries up to this index, so that their segments can be deleted. */
  async release(group: GroupId, upTo: number): Promise<void> {
    if (this.#state.type === "failed") throw this.#state.error;
    try {
      await this.#segments.release(group, upTo);
    } catch (error) {
      this.fail(asError(error));
      throw error;
    }
  }

  /** Starts to delete the segments that were kept for reuse. */
  freeSpace(): void {
    this.#segments.freeSpace();
  }

  /** See `Storage.recordCommit`. */
  recordCommit(commit: number, durableIndex: number): void {
    if (this.#state.type !== "open") return;
    if (commit > this.#commit) this.#hintSoon();
    this.#commit = commit;
    this.#durableCommit = Math.min(commit, durableIndex);
  }

  /** Writes the tail hint. Never rejects. */
  async hintNow(): Promise<void> {
    if (this.#state.type === "open") this.#hintWrite = this.#hintWrite.then(() => this.#writeHint());
    await this.#hintWrite;
  }

  /** Fails the log permanently. No further write becomes durable. */
  fail(cause: Error): void {
    if (this.#state.type === "failed" || this.#state.type === "closed") return;
    const { directory, logger, events } = this.#context;
    const error = storageFailed(`the log in ${directory} failed: ${cause.message}`, cause);
    this.#state = { type: "failed", error };
    this.#queue = [];
    for (const waiter of this.#waiters.splice(0)) waiter.reject(error);
    this.#wakeRetry?.();
    if (isCanceled(cause)) return;
    logger.error({ error: cause.message, directory }, "the write-ahead log failed");
    events.failed(error);
  }

  /**
   * Stops accepting items, and resolves when the queued ones are durable or abandoned. On a full disk they are retried
   * once, and then pending barriers are rejected. Waits for held files end. There is no timeout if the disk hangs.
   */
  async finish(): Promise<void> {
    if (this.#state.type === "open") {
      this.#state = { type: "closing" };
      this.#wakeRetry?.();
    }
    await Promise.all([this.#context.disk.stop(), this.barrier().catch(() => undefined)]);
  }

  /**
   * Calls `finish` and closes the files. Unless the log has failed, first writes the tail hint and truncates stale
   * records from a recycled active segment.
   */
  async close(): Promise<void> {
    if (this.#state.type === "closed") return;
    await this.finish();
    // Never close a file during a write, because its descriptor could be reused for another file.
    await this.#writeLoop;
    await this.#hintWrite;
    if (this.#state.type === "closing") {
      // Ignore errors, because recovery does not depend on the trim.
      if (await this.#writeHint(true)) await this.#segments.trim().catch(() => undefined);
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

  /**
   * Makes the items durable, retrying while the disk is full. Returns false if the log failed or was closed on a full
   * disk.
   */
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

  /** Waits until the retry interval elapses, a spare segment is ready, or the log closes or fails. */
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
    if (this.#context.isEndInDoubt && this.#finished === 0) void this.hintNow();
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
      void this.hintNow();
    });
  }

  /** Returns whether the hint was written. */
  async #writeHint(isClosed = false): Promise<boolean> {
    if (this.#context.isEndInDoubt && this.#finished === 0) return false;
    const { tail } = this.#context;
    const commit = this.#finished === this.#accepted ? this.#commit : this.#durableCommit;
    if (tail.commitHint !== undefined && commit > tail.commitHint.commit)
      tail.commitHint = { ...tail.commitHint, commit };
    try {
      await this.#context.tail.write(this.#segments.tail(isClosed));
      return true;
    } catch (error) {
      // A stale hint loses no data, so a full disk is ignored. Any other disk error fails the log.
      if (!isFull(error)) this.fail(asError(error));
      return false;
    }
  }
}

function closedWhileFull(): Error {
  return storageFailed("the store was closed while the disk was full");
}
