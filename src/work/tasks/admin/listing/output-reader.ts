/**
 * Reads the published values, streams, replies and log of a task. Each read takes the record and the data at one revision, from the
 * steps of an open task or else from its archive. Watches start at that revision, and prompt the next read. Only a reply is
 * taken from an event.
 */

import { Backoff } from "../../../../client/connection/backoff.ts";
import { clusterGeneration } from "../../../../client/connection/cluster-change.ts";
import type { CallOptions } from "../../../../client/connection/store.ts";
import { isRetryable, type OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import {
  type RangeReader,
  type ScanOptions,
  scanAndWatch,
  type WatchPosition,
} from "../../../../client/kv/scan-and-watch.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { invalidArgument, rule, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import { taskCancelled, taskFailed, taskUnknown } from "../../format/errors.ts";
import {
  headOf,
  OUTPUTS,
  type OutputSource,
  type StoredEntry,
  type StreamHead,
} from "../../format/steps/output-format.ts";
import { requestOf } from "../../format/steps/request-format.ts";
import { decodeItem, PATHS, type RequestRecord, valueOf } from "../../format/steps/step-format.ts";
import { decodeRecord } from "../../format/task/format.ts";
import { LOG_PATHS, LOG_PREFIX, logIn, type TaskLog } from "../../format/task/log-format.ts";
import type { TaskRecord } from "../../format/task/record.ts";
import { type ArchiveReader, openArchive } from "../../store/steps/archive-reader.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { StoredMessage } from "../messages/mailbox.ts";
import { entriesPerPage, PAGE_BYTES, queuePageRead, trimPage } from "./stream-pages.ts";
import { monitorTask } from "./stuck-task.ts";

/** Options of `TaskHandle.published`. */
export interface TaskPublishedOptions<T = unknown> extends CallOptions {
  /** Waits until the value exists (`true`), or satisfies a predicate. A value that is soon replaced may be skipped. */
  readonly until?: boolean | ((value: T) => boolean);
}

/** Options of `TaskHandle.stream`. */
export interface TaskStreamOptions extends Pick<CallOptions, "signal"> {
  /** The offset of the last entry that the reader has, or 0; default: start at the oldest retained entry. */
  readonly after?: number;
  /** With false, the reader ends at the entry that is last at its first read, whatever the task's state. Default: true. */
  readonly follow?: boolean;
}

/** An entry of a task's stream. */
export interface TaskStreamEntry<T = unknown> {
  /** Counts the entries of this stream, from 1. */
  readonly offset: number;
  readonly value: T;
  /** Absent if it was appended outside a step. */
  readonly source?: OutputSource;
  /** Set on the first entry after a `rewind()`. The entries before it may come from steps that were discarded. */
  readonly rewound?: true;
}

export const PUBLISHED: Spec<TaskPublishedOptions> = {
  ...is.CALL,
  until: rule("true, false or a function", (value) => typeof value === "boolean" || typeof value === "function"),
};
export const STREAM: Spec<TaskStreamOptions> = { ...is.SIGNAL, after: is.integer(0), follow: is.exactBoolean };

/** How long a request waits with a single watch. */
const PROMPT_REPLY_MS = 250;

/** `received` means that the task is done, and `message` that the ID is that of a plain message. */
export type RequestOutcome = RequestRecord | { readonly state: "taskDone" | "message" | "dropped" };

interface Snapshot {
  readonly record: TaskRecord;
  readonly get: (path: ByteString) => ByteString | undefined;
}

interface Page extends StreamHead {
  readonly record: TaskRecord;
  /** Empty if the task has finished. */
  readonly entries: ByteString[];
  readonly nextCount: number;
}

/** Serves one call. */
export class OutputReader implements Disposable {
  readonly #typeContext: TaskTypeContext;
  readonly #id: string;
  readonly #root: ByteString;
  readonly #ctx: OperationContext;
  /** Tells the task from a later one with its ID. */
  #createRevision: number | null = null;
  /** That of the last read. */
  #position: Readonly<WatchPosition> = { revision: 0 };
  readonly #watched = new Set<ByteString>();
  readonly #stop = new AbortController();
  #archive: ArchiveReader | null = null;
  #outlastsOutages = false;
  #watchFailure: { readonly error: unknown } | null = null;
  /** Resolved by any change since the last read began. */
  #changed = Promise.withResolvers<void>();

  constructor(typeContext: TaskTypeContext, id: string, ctx: OperationContext) {
    this.#typeContext = typeContext;
    this.#id = id;
    this.#root = typeContext.keys.steps(id);
    this.#ctx = ctx;
  }

  [Symbol.dispose](): void {
    if (this.#watched.size > 0) this.#stop.abort();
    this.#archive?.[Symbol.dispose]();
  }

  async logs(): Promise<TaskLog> {
    const { lines, dropped } = logIn((await this.#read(LOG_PATHS, [getPrefixOp(this.#root + LOG_PREFIX)])).get);
    const { cipher } = this.#typeContext.codec;
    return { lines: lines.map((line) => ({ ...line, message: cipher.showText(line.message) })), dropped };
  }

  async published<T>(name: string, until: TaskPublishedOptions<T>["until"] = false): Promise<T | undefined> {
    const path = OUTPUTS.published(name);
    const description = `the value ${JSON.stringify(name)} of task ${this.#id}`;
    for (; ; await this.#waitForChange(path)) {
      const { record, get } = await this.#read([path]);
      const stored = get(path);
      if (stored !== undefined) {
        const value = (await this.#typeContext.codec.read(valueOf({ value: stored }), description)) as T;
        // An async predicate would otherwise always be satisfied.
        if (typeof until === "boolean" || (await this.#ctx.race(Promise.resolve(until(value))))) return value;
      }
      if (until === false) return undefined;
      if (!this.#isDone(record)) continue;
      const problem = stored === undefined ? "does not exist" : "does not satisfy until";
      const message = `${description} ${problem}, and the task is done; check the name, or omit until to read the last value`;
      throw new QuorateError("TASK_FINISHED", GrpcStatus.failedPrecondition, message);
    }
  }

  async *stream<T>(
    name: string,
    after: number | undefined,
    follow: boolean,
  ): AsyncGenerator<TaskStreamEntry<T>, void, undefined> {
    const description = `the stream ${JSON.stringify(name)} of task ${this.#id}`;
    let end = follow ? Number.POSITIVE_INFINITY : undefined;
    for (let page: Page | undefined; ;) {
      page = await this.#readPage(name, after, page);
      const { record, dropped, last, entries } = page;
      after ??= dropped;
      end ??= last;
      if (after < dropped) {
        const message = `${description} no longer has the entries ${after + 1} to ${dropped}, which continueWith() has dropped; omit after to start at the oldest retained entry`;
        throw new QuorateError("COMPACTED", GrpcStatus.outOfRange, message);
      }
      if (after > last) {
        throw invalidArgument(
          `task.stream: after is ${after}, but ${description} ends at ${last}; give an offset that this stream has yielded`,
        );
      }
      while (after < Math.min(last, end)) {
        this.#ctx.throwIfDone();
        const path = OUTPUTS.entry(name, after + 1);
        const stored = record.state === "open" ? entries.shift() : await this.#archivedEntry(path);
        if (stored === undefined) break;
        const entry = decodeItem<StoredEntry>(path, stored);
        const value = (await this.#typeContext.codec.read(valueOf(entry), `an entry of ${description}`)) as T;
        const mark = page.rewoundAt?.includes(after) === true && ({ rewound: true } as const);
        yield { offset: ++after, value, ...(entry.source && { source: entry.source }), ...mark };
      }
      if (after >= end) return;
      // An outage between two pages must not end the stream.
      this.#outlastsOutages = true;
      if (after < last) continue;
      if (this.#isDone(record)) return;
      page = undefined;
      await this.#waitForChange(OUTPUTS.head(name));
    }
  }

  /** Without a previous page, it reads the head and one entry first, which is all that a reader at the end needs. */
  async #readPage(name: string, after: number | undefined, previous: Page | undefined): Promise<Page> {
    const known = previous ?? (await this.#readEntries(name, after ?? 0, 1));
    const { record, dropped, last, bytes } = known;
    const from = after ?? dropped;
    if (previous === undefined && (record.state !== "open" || from + known.entries.length >= last)) return known;
    const count = Math.min(last - from, previous?.nextCount ?? entriesPerPage(last - dropped, bytes));
    const read = (): Promise<Page> => this.#readEntries(name, from, count);
    return await (bytes <= PAGE_BYTES ? read() : this.#ctx.race(queuePageRead(this.#typeContext.store, read)));
  }

  async #readEntries(name: string, after: number, count: number): Promise<Page> {
    this.#ctx.throwIfDone();
    const path = OUTPUTS.head(name);
    const pathAt = (at: number): ByteString => OUTPUTS.entry(name, after + 1 + at);
    const range = getOp(this.#root + pathAt(0), { rangeEnd: this.#root + pathAt(count) });
    const { record, get } = await this.#read([path], [getOp(this.#root + path), range]);
    const head = headOf(get(path));
    const length = record.state === "open" && after >= head.dropped ? Math.min(count, head.last - after) : 0;
    return { ...head, record, ...trimPage(Array.from({ length }, (_, at) => get(pathAt(at)) ?? "")) };
  }

  /** Returns undefined if the task must be read again. */
  async #archivedEntry(path: ByteString): Promise<ByteString | undefined> {
    try {
      const stored = await this.#archive?.get(path, this.#ctx);
      return stored === null ? undefined : (stored ?? "");
    } catch (error) {
      if (this.#ctx.isDone || !isRetryable(error)) throw error;
      await this.#ctx.sleep(new Backoff(this.#typeContext.store.random).next());
      return undefined;
    }
  }

  /**
   * Waits for the outcome of a request that has been stored. At first it watches only the message's ID, which gets the
   * outcome. Most endings of the task delete that key. The others, and a plain receive, are found after `PROMPT_REPLY_MS`.
   * @param sent takes the place of the first read
   * @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED`, `TASK_UNKNOWN`
   */
  async request(name: string, id: string, sent: StoredMessage | undefined): Promise<RequestOutcome> {
    const path = PATHS.messageId(id);
    const isFinal = (request: RequestRecord): boolean => request.state !== "received" || request.name !== name;
    this.#outlastsOutages = true;
    /** The path of the message, once its number is known. A plain receive changes only that key. */
    let mailbox = sent === undefined ? [] : [PATHS.message(name, sent.number)];
    let outcome: RequestOutcome | undefined;
    const read = async (): Promise<RequestOutcome | undefined> => {
      const reads = mailbox.map((each) => getOp(this.#root + each, { keysOnly: true }));
      const { record, get } = await this.#read([path], [getOp(this.#root + path), ...reads]);
      const stored = get(path);
      const request = requestOf(path, stored);
      if (request !== undefined && isFinal(request)) return request;
      if (this.#isDone(record)) return request ?? { state: "taskDone" };
      if (stored === undefined) return { state: "dropped" };
      if (request !== undefined) return undefined;
      if (mailbox.length > 0) return mailbox.some((each) => get(each) === undefined) ? { state: "message" } : undefined;
      mailbox = [PATHS.message(name, Number(stored))];
      return await read();
    };
    if (sent === undefined) outcome = await read();
    else [this.#position, this.#createRevision] = [sent, sent.taskCreatedAt];
    if (outcome !== undefined) return outcome;

    const storedAt = this.#position.revision;
    const onPut = ({ value, createRevision }: KeyValue): void => {
      // A key that was created later has been restored by a retry, or belongs to another task with this ID.
      const request = createRevision <= storedAt ? requestOf(path, value) : undefined;
      if (request !== undefined && !isFinal(request)) return;
      outcome ??= request;
      this.#changed.resolve();
    };
    this.#watch(this.#root + path, onPut, (event, isCertain) => isCertain && event.type === "put");
    const timer = this.#typeContext.store.clock.after(PROMPT_REPLY_MS, () => this.#changed.resolve());
    await this.#waitForEvent().finally(() => timer.cancel());
    for (; ; await this.#waitForChange(...mailbox)) {
      const found = outcome ?? (await read()) ?? outcome;
      if (found !== undefined) return found;
    }
  }

  /** @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED` */
  async throwIfUnsuccessful(): Promise<void> {
    this.#isDone((await this.#read([])).record);
  }

  /** @throws QuorateError `TASK_FAILED`, `TASK_CANCELLED` */
  #isDone(record: TaskRecord): boolean {
    if (record.state === "failed") throw taskFailed(this.#id, this.#typeContext.codec.cipher.showText(record.reason));
    if (record.state === "cancelled") throw taskCancelled(this.#id);
    return record.state === "done";
  }

  /**
   * Once the reader has waited, it outlasts an outage, as its watches do.
   * @param paths what to read if the task has finished
   * @param reads what to read if it is open
   */
  async #read(
    paths: readonly ByteString[],
    reads: readonly RequestOp[] = paths.map((path) => getOp(this.#root + path)),
  ): Promise<Snapshot> {
    for (const backoff = new Backoff(this.#typeContext.store.random); ; await this.#ctx.sleep(backoff.next())) {
      this.#changed = Promise.withResolvers();
      try {
        const snapshot = await this.#tryRead(paths, reads);
        if (snapshot !== null) return snapshot;
      } catch (error) {
        if (!this.#outlastsOutages || this.#ctx.isDone || !isRetryable(error)) throw error;
      }
    }
  }

  /** Returns null if the task was retried or removed, or the store compacted, while its archive was read. */
  async #tryRead(paths: readonly ByteString[], reads: readonly RequestOp[]): Promise<Snapshot | null> {
    const [typeContext, id, ctx] = [this.#typeContext, this.#id, this.#ctx];
    const key = typeContext.keys.record(id);
    const generation = clusterGeneration(typeContext.store);
    const { ranges, revision } = await readNamed(typeContext.store, { ranges: [getOp(key), ...reads] }, ctx);
    this.#position = { revision, generation };
    const found = new Map(ranges.flatMap(({ kvs }) => kvs).map((each) => [each.key, each]));
    const kv = found.get(key);
    if (kv === undefined || kv.createRevision !== (this.#createRevision ??= kv.createRevision)) throw taskUnknown(id);
    const record = decodeRecord(key, kv.value);
    if (record.state === "open") return { record, get: (path) => found.get(this.#root + path)?.value };
    const items = new Map<ByteString, ByteString | undefined>();
    const snapshot: Snapshot = { record, get: (path) => items.get(path) };
    if (paths.length === 0) return snapshot;
    // Released only afterwards, so that its index is reused.
    using _previous = this.#archive;
    const archive = (this.#archive = await openArchive(typeContext, id, kv, record, ctx));
    for (const path of paths) {
      const stored = archive && (await archive.get(path, ctx));
      if (stored === null) return null;
      items.set(path, stored);
    }
    return snapshot;
  }

  /** Waits until one of the paths has changed since the last read, or the task has ended. */
  #waitForChange(...paths: readonly ByteString[]): Promise<void> {
    for (const path of paths) this.#watch(this.#root + path, () => this.#changed.resolve());
    const key = this.#typeContext.keys.record(this.#id);
    this.#watch(key, ({ value, createRevision }) => {
      // Each suspension changes the record, and must not cost a read for every waiting caller.
      if (createRevision !== this.#createRevision || decodeRecord(key, value).state !== "open") this.#changed.resolve();
    });
    return this.#waitForEvent();
  }

  async #waitForEvent(): Promise<void> {
    if (this.#watchFailure !== null) throw this.#watchFailure.error;
    using _monitor = monitorTask(this.#typeContext, this.#id);
    await this.#ctx.race(this.#changed.promise);
  }

  /** Watches a key from the last read on, unless it is already watched. Its deletion, or a gap in its events, prompts a read. */
  #watch(key: ByteString, onPut: (kv: KeyValue) => void, acceptsEarly?: ScanOptions["acceptsEarly"]): void {
    this.#ctx.beforeBlocking();
    if (this.#watched.has(key)) return;
    if (this.#watched.size === 0) this.#ctx.signal.addEventListener("abort", () => this.#stop.abort(), { once: true });
    this.#watched.add(key);
    this.#outlastsOutages = true;
    const onChange = (): void => this.#changed.resolve();
    const reader: RangeReader = {
      onReset: onChange,
      onEvent: ({ type, kv }) => (type === "put" ? onPut(kv) : onChange()),
    };
    const options = { position: { ...this.#position }, acceptsEarly };
    // If the client was closed, the next read reports that.
    void scanAndWatch(this.#typeContext.store, { key, rangeEnd: "" }, reader, this.#stop.signal, options)
      .catch((error: unknown) => (this.#watchFailure = { error }))
      .then(onChange);
  }
}
