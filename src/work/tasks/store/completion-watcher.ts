/**
 * Waits for tasks of one type to finish. All of a client's waiters share one watch, which stays open while there are
 * waiters.
 *
 *     first waiter ─▶ watch all records ─▶ established: read the awaited records, 100 at a time ─▶ events …
 *                          ▲                                                                          │
 *                          └───────────────── the watch failed with a retryable error ────────────────┘
 *
 * The watch receives the records of all tasks of the type. Records are small, because large results have separate keys.
 */

import { Backoff } from "../../../client/connection/backoff.ts";
import { clusterGeneration } from "../../../client/connection/cluster-change.ts";
import type { Store } from "../../../client/connection/store.ts";
import { asTransfer } from "../../../client/context/admission.ts";
import { hasCode, isRetryable, OperationContext } from "../../../client/context/operation-context.ts";
import { readNamed } from "../../../client/kv/multi-read.ts";
import { namePrefix } from "../../../client/kv/names.ts";
import { getOp, prefixRange } from "../../../client/kv/requests.ts";
import type { Scheduled } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { taskUnknown } from "../format/errors.ts";
import { decodeRecord } from "../format/task/format.ts";
import { TaskKeys } from "../format/task/keys.ts";
import type { FinishedRecord } from "../format/task/record.ts";
import { DirectWaits } from "./direct-waits.ts";
import { LocalRuns } from "./local-runs.ts";
import { recordSighting } from "./outcome.ts";

/** Receives the outcome of one task. It stays registered until it is removed. */
export interface Waiter {
  /** The revision of the first read since this waiter was added and the watch was established, or null before it. */
  readAt: number | null;
  /** A revision at which its task existed, or 0. A record that was created later belongs to another task with this ID. */
  existedAt: number;
  readonly id: string;
  resolve(record: FinishedRecord): void;
  reject(error: unknown): void;
}

const READ_BATCH_SIZE = 100;
/** How long the watch stays open after the last waiter leaves, so that consecutive waits can reuse it. */
const LINGER_MS = 1_000;
/** An unused watch still receives every record, so it is closed early after this many outcomes in a row that did not need it. */
const MAX_LOCAL_STREAK = 4;

export class CompletionWatcher {
  readonly type: string;
  readonly localRuns: LocalRuns;
  readonly directWaits: DirectWaits;
  readonly #store: Store;
  readonly #keys: TaskKeys;
  readonly #waiters = new Map<ByteString, Set<Waiter>>();
  /** The waiters whose records must be read as soon as the watch is established. */
  readonly #unread = new Set<Waiter>();
  #watchController: AbortController | null = null;
  #isEstablished = false;
  #isReading = false;
  #localStreak = 0;
  /** The cluster's generation to which the waiters' `existedAt` refers. */
  #generation: number;
  #linger: Scheduled | null = null;

  constructor(store: Store, type: string) {
    this.type = type;
    this.#store = store;
    this.#generation = clusterGeneration(store);
    this.localRuns = new LocalRuns(store.clock);
    this.#keys = new TaskKeys(namePrefix("task", type));
    this.directWaits = new DirectWaits(store, this.#keys, () => this.#waiters.size);
  }

  /**
   * Waits for a task to finish.
   * @throws QuorateError `TASK_UNKNOWN`, or the timeout or abort error of `ctx`
   */
  async waitFor(id: string, ctx: OperationContext, existedAt = 0): Promise<FinishedRecord> {
    const { promise, resolve, reject } = Promise.withResolvers<FinishedRecord>();
    const waiter: Waiter = { id, resolve, reject, readAt: null, existedAt };
    this.add(waiter);
    try {
      return await ctx.race(promise);
    } finally {
      this.remove(waiter);
    }
  }

  /** Like `waitFor`, but the outcome of an eager start or a direct wait may come before this client's watches have seen the task's writes. */
  async waitForOutcome(id: string, ctx: OperationContext): Promise<FinishedRecord> {
    const local = this.localRuns.outcomeOf(id);
    using direct = this.directWaits.take(id);
    let record = local === undefined ? null : await ctx.race(local);
    if (direct !== undefined) record ??= await this.directWaits.outcomeOf(direct, ctx);
    if (record === null)
      return await this.waitFor(id, ctx, direct?.generation === this.#generation ? direct.submittedAt : 0);
    if (++this.#localStreak >= MAX_LOCAL_STREAK && this.#waiters.size === 0) this.#watchController?.abort();
    return record;
  }

  add(waiter: Waiter): void {
    this.#localStreak = 0;
    const key = this.#keys.record(waiter.id);
    waiter.readAt = null;
    this.#waiters.set(key, (this.#waiters.get(key) ?? new Set()).add(waiter));
    this.#unread.add(waiter);
    this.#linger?.cancel();
    if (this.#watchController === null) void outsideTrace(() => this.#watch());
    else if (this.#isEstablished) this.#read();
  }

  remove(waiter: Waiter): void {
    const key = this.#keys.record(waiter.id);
    this.#unread.delete(waiter);
    const waiters = this.#waiters.get(key);
    waiters?.delete(waiter);
    if (waiters?.size === 0) this.#waiters.delete(key);
    if (this.#waiters.size > 0) return;
    this.#linger?.cancel();
    this.#linger = this.#store.clock.after(LINGER_MS, () => {
      if (this.#waiters.size === 0) this.#watchController?.abort();
    });
  }

  async #watch(): Promise<void> {
    const controller = new AbortController();
    this.#watchController = controller;
    const { signal } = controller;
    using ctx = new OperationContext(this.#store.clock, { signal });
    const backoff = new Backoff(this.#store.random);
    try {
      while (!signal.aborted) {
        try {
          await this.#watchOnce(signal);
          if (signal.aborted) break;
          // A watch ends without an error or an abort only if the store is closed.
          throw new QuorateError("CLOSED", GrpcStatus.cancelled, "the store is closed: await task results first");
        } catch (error) {
          if (signal.aborted) break;
          if (!isRetryable(error) && !hasCode(error, "COMPACTED")) throw error;
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
      }
    } catch (error) {
      for (const waiter of [...this.#waiters.values()].flatMap((all) => [...all])) waiter.reject(error);
    } finally {
      this.#isEstablished = false;
      if (this.#watchController === controller) this.#watchController = null;
    }
    // Restart the watch if a new waiter arrived while it was shutting down.
    if (signal.aborted && this.#watchController === null && this.#waiters.size > 0)
      void outsideTrace(() => this.#watch());
  }

  async #watchOnce(signal: AbortSignal): Promise<void> {
    const range = prefixRange(this.#keys.records);
    const request = { ...range, startRevision: 0, prevKv: false, without: [], progress: false };
    const watch = this.#store.watch(request, { signal });
    // Changes made before the watch is established are found by a read. Later changes arrive as events.
    watch.ready.then(
      () => {
        this.#isEstablished = true;
        for (const waiters of this.#waiters.values()) {
          for (const waiter of waiters) {
            // After a restore, the revision of an earlier read can be greater than the current one.
            waiter.readAt = null;
            this.#unread.add(waiter);
          }
        }
        this.#read();
      },
      () => undefined,
    );
    try {
      for await (const { events } of watch) {
        for (const { type, kv } of events) this.#onRecord(kv.key, type === "put" ? kv : undefined, kv.modRevision);
      }
    } finally {
      this.#isEstablished = false;
    }
  }

  #onRecord(key: ByteString, kv: KeyValue | undefined, revision: number): void {
    const waiters = this.#waiters.get(key);
    if (waiters === undefined) return;
    try {
      const record = kv === undefined ? null : decodeRecord(key, kv.value);
      if (record !== null && kv !== undefined) recordSighting(record, kv, revision);
      this.#followCluster();
      for (const waiter of waiters) {
        // A task can be retried, or removed and resubmitted, so an event from before the wait must not end it.
        if (waiter.readAt === null && record?.state !== "open") this.#unread.add(waiter);
        if (waiter.readAt === null || revision < waiter.readAt) continue;
        waiter.existedAt ||= revision;
        if (record === null || (kv?.createRevision ?? 0) > waiter.existedAt) waiter.reject(taskUnknown(waiter.id));
        else if (record.state !== "open") waiter.resolve(record);
      }
    } catch (error) {
      for (const waiter of waiters) waiter.reject(error);
    }
  }

  /** A restored cluster has other revisions. */
  #followCluster(): void {
    if (this.#generation === clusterGeneration(this.#store)) return;
    this.#generation = clusterGeneration(this.#store);
    for (const waiters of this.#waiters.values()) for (const waiter of waiters) waiter.existedAt = 0;
  }

  #read(): void {
    if (this.#isReading) return;
    this.#isReading = true;
    void outsideTrace(() => this.#readAll()).finally(() => {
      this.#isReading = false;
      if (this.#isEstablished && this.#unread.size > 0) this.#read();
    });
  }

  /** Removes the waiters of the next batch of tasks from `#unread`. */
  #takeUnread(): { readonly ids: ReadonlySet<string>; readonly readers: readonly Waiter[] } {
    const ids = new Set<string>();
    const readers: Waiter[] = [];
    for (const waiter of this.#unread) {
      if (ids.size === READ_BATCH_SIZE && !ids.has(waiter.id)) break;
      ids.add(waiter.id);
      readers.push(waiter);
      this.#unread.delete(waiter);
    }
    return { ids, readers };
  }

  /** Reads again if a task is missing, because it may have been in the store's inbox. */
  async #readRecords(
    ids: readonly string[],
  ): Promise<{ readonly found: readonly (KeyValue | undefined)[]; readonly revision: number }> {
    const store = this.#store;
    const reads = { records: ids.map((id) => getOp(this.#keys.record(id))) };
    let { records, revision } = await readNamed(store, reads, asTransfer());
    const missing = ids.filter((_, at) => records[at]?.kvs.length === 0);
    if (store.databaseServer?.inbox !== undefined && missing.length > 0) {
      await store.databaseServer.inbox.flush(this.type, missing);
      ({ records, revision } = await readNamed(store, reads, asTransfer()));
    }
    return { found: records.map(({ kvs }) => kvs[0]), revision };
  }

  async #readAll(): Promise<void> {
    const backoff = new Backoff(this.#store.random);
    while (this.#unread.size > 0 && this.#isEstablished) {
      const { ids, readers } = this.#takeUnread();
      const keys = [...ids].map((id) => this.#keys.record(id));
      try {
        const { found, revision } = await this.#readRecords([...ids]);
        for (const waiter of readers) if (!this.#unread.has(waiter)) waiter.readAt ??= revision;
        for (const [at, key] of keys.entries()) this.#onRecord(key, found[at], revision);
        backoff.reset();
      } catch (error) {
        const waiters = keys.flatMap((key) => [...(this.#waiters.get(key) ?? [])]);
        if (!isRetryable(error)) {
          for (const waiter of waiters) waiter.reject(error);
          continue;
        }
        for (const waiter of waiters) this.#unread.add(waiter);
        using ctx = new OperationContext(this.#store.clock);
        await ctx.sleep(backoff.next());
      }
    }
  }
}
