/**
 * Waiting for tasks of one type to end, however many a program waits for: one watch for all of them, as long as somebody
 * waits.
 *
 *     first waits ─▶ watch of all records ─▶ in place: read those waited for, a hundred at once ─▶ events …
 *                         ▲                                                                          │
 *                         └──────────── the watch ended with an error ───────────────────────────────┘
 *
 * The watch tells of the records of all the type's tasks; they are small, since larger results are beside them.
 */
import type { Scheduled } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { Backoff } from "../../connection/backoff.ts";
import type { Store } from "../../connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../../context/operation-context.ts";
import { getOp, prefixRange, rangeAt } from "../../kv/requests.ts";
import { taskUnknown } from "./errors.ts";
import { decodeRecord, type OpenRecord, type TaskKeys, type TaskRecord } from "./record.ts";

/** What a task has come to. */
export type EndedRecord = Exclude<TaskRecord, OpenRecord>;

interface Waiting {
  /** The revision of the first read that began after this wait; null until then. */
  readAt: number | null;
  readonly id: string;
  readonly resolve: (record: EndedRecord) => void;
  readonly reject: (error: unknown) => void;
}

const READ_AT_ONCE = 100;
/** The watch stays for those who wait for one task after the other. */
const LINGER_MS = 1_000;

export class Endings {
  readonly #store: Store;
  readonly #keys: TaskKeys;
  readonly #waiting = new Map<ByteString, Set<Waiting>>();
  /** To be read as soon as the watch is in place. */
  #unread = new Set<ByteString>();
  #watching: AbortController | null = null;
  #isInPlace = false;
  #isReading = false;
  #linger: Scheduled | null = null;

  constructor(store: Store, keys: TaskKeys) {
    this.#store = store;
    this.#keys = keys;
  }

  /** @throws QuorateError `TASK_UNKNOWN`; what ends the wait */
  async of(id: string, ctx: OperationContext): Promise<EndedRecord> {
    const key = this.#keys.record(id);
    const { promise, resolve, reject } = Promise.withResolvers<EndedRecord>();
    const waiting: Waiting = { id, resolve, reject, readAt: null };
    const others = this.#waiting.get(key) ?? new Set();
    this.#waiting.set(key, others.add(waiting));
    this.#unread.add(key);
    this.#linger?.cancel();
    if (this.#watching === null) void this.#watch();
    else if (this.#isInPlace) this.#read();
    try {
      return await ctx.race(promise);
    } finally {
      this.#forget(key, waiting);
    }
  }

  #forget(key: ByteString, waiting: Waiting): void {
    const others = this.#waiting.get(key);
    others?.delete(waiting);
    if (others?.size === 0) this.#waiting.delete(key);
    if (this.#waiting.size > 0) return;
    this.#linger?.cancel();
    this.#linger = this.#store.clock.after(LINGER_MS, () => {
      if (this.#waiting.size === 0) this.#watching?.abort();
    });
  }

  async #watch(): Promise<void> {
    const watching = new AbortController();
    this.#watching = watching;
    const { signal } = watching;
    using ctx = new OperationContext(this.#store.clock, { signal });
    const backoff = new Backoff(this.#store.random);
    try {
      while (!signal.aborted) {
        try {
          await this.#watchOnce(signal);
          if (signal.aborted) break;
          // A watch that ends by itself: the store is closed.
          throw new QuorateError("CLOSED", GrpcStatus.cancelled, "the store is closed: await task results first");
        } catch (error) {
          if (signal.aborted) break;
          if (!isRetryable(error) && !hasCode(error, "COMPACTED")) throw error;
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
      }
    } catch (error) {
      for (const waiting of [...this.#waiting.values()].flatMap((all) => [...all])) waiting.reject(error);
    } finally {
      this.#isInPlace = false;
      if (this.#watching === watching) this.#watching = null;
    }
    // Somebody came while it ended.
    if (signal.aborted && this.#watching === null && this.#waiting.size > 0) void this.#watch();
  }

  async #watchOnce(signal: AbortSignal): Promise<void> {
    const range = prefixRange(this.#keys.records);
    const request = { ...range, startRevision: 0, prevKv: false, without: [], progress: false };
    const watch = this.#store.watch(request, { signal });
    // What happens before it is in place is found by reading; what happens after it is told.
    watch.ready.then(
      () => {
        this.#isInPlace = true;
        this.#unread = new Set(this.#waiting.keys());
        this.#read();
      },
      () => undefined,
    );
    try {
      for await (const { events } of watch) {
        for (const { type, kv } of events) this.#told(kv.key, type === "put" ? kv : undefined, kv.modRevision);
      }
    } finally {
      this.#isInPlace = false;
    }
  }

  #told(key: ByteString, kv: KeyValue | undefined, revision: number): void {
    const waiting = this.#waiting.get(key);
    if (waiting === undefined) return;
    try {
      const record = kv === undefined ? null : decodeRecord(key, kv.value);
      if (record?.state === "open") return;
      for (const one of waiting) {
        // A failed task can be retried, or removed and resubmitted, so an event from before the wait must not end it.
        if (record === null || record.state === "failed") {
          if (one.readAt === null) this.#unread.add(key);
          if (one.readAt === null || revision < one.readAt) continue;
        }
        if (record === null) one.reject(taskUnknown(one.id));
        else one.resolve(record);
      }
    } catch (error) {
      for (const one of waiting) one.reject(error);
    }
  }

  #read(): void {
    if (this.#isReading) return;
    this.#isReading = true;
    void this.#readAll().finally(() => {
      this.#isReading = false;
      if (this.#isInPlace && this.#unread.size > 0) this.#read();
    });
  }

  async #readAll(): Promise<void> {
    const backoff = new Backoff(this.#store.random);
    while (this.#unread.size > 0 && this.#isInPlace) {
      const keys = [...this.#unread].slice(0, READ_AT_ONCE);
      for (const key of keys) this.#unread.delete(key);
      try {
        const success = keys.map((key) => getOp(key));
        const readers = keys.flatMap((key) => [...(this.#waiting.get(key) ?? [])]);
        const { responses, header } = await this.#store.txn({ compare: [], success, failure: [] });
        for (const one of readers) one.readAt ??= header.revision;
        for (const [at, key] of keys.entries()) this.#told(key, rangeAt(responses, at).kvs[0], header.revision);
        backoff.reset();
      } catch (error) {
        if (!isRetryable(error)) {
          for (const key of keys) for (const one of this.#waiting.get(key) ?? []) one.reject(error);
          continue;
        }
        for (const key of keys) this.#unread.add(key);
        using ctx = new OperationContext(this.#store.clock);
        await ctx.sleep(backoff.next());
      }
    }
  }
}
