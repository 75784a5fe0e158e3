/**
 * The holder's copy of a task's steps and mailbox, and its fenced writes to them. Writes are applied in order, and
 * concurrent ones share a request. The first also marks the task as having steps.
 */

import { comparison, deleteOp, isAbsent, putOp, rangeRequest } from "../../../../client/kv/requests.ts";
import type { ByteString, Compare, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import { OUTPUTS } from "../../format/steps/output-format.ts";
import {
  type ArchiveOptions,
  type ArchiveWrites,
  archiveWrites,
  hasCalls,
  noOutcomeAfter,
} from "../../format/steps/step-archive.ts";
import {
  abandonedResults,
  discardResult,
  reservationOf,
  type SplitResult,
  splitResult,
} from "../../format/steps/step-chunks.ts";
import {
  chunkedBytesOf,
  encodeItem,
  PATHS,
  type Step,
  type StepData,
  type StepWrites,
  stepsIn,
  wholeValueOf,
} from "../../format/steps/step-format.ts";
import type { TaskKeys } from "../../format/task/keys.ts";
import { generationOf, splitValue } from "../../format/task/large-value.ts";
import { LogPages } from "../../format/task/log-format.ts";
import { type Job, MAX_VALUE_BYTES } from "../../format/task/record.ts";
import { REPLAY_MARKER } from "../../legacy/replay-options.ts";
import { guardMailbox, readEntries, readSteps } from "../../store/steps/read-steps.ts";
import { type TaskTypeContext } from "../../store/type-context.ts";
import { ChildNotices } from "./child-notices.ts";
import { readLargeResults } from "./large-results.ts";

const MAX_KEYS_PER_WRITE = 32;

/** A step to store, and the paths to delete with it. */
export interface StepChange {
  readonly step: Step;
  readonly consumed?: readonly ByteString[];
  /** Written atomically with the step. */
  readonly writes?: StepWrites | undefined;
}

interface PendingChange extends Pick<PromiseWithResolvers<void>, "resolve" | "reject"> {
  readonly values: StepWrites;
}

export class StepLog {
  /** What the store holds, as far as it was read or written, without stream entries. */
  readonly data: StepData = new Map();
  /** The paths in the mailbox that no step has taken. */
  readonly mailboxPaths: Set<ByteString> = new Set();
  readonly run: string;
  /** Everything that reached the mailbox up to this revision is in `data`. Null until the mailbox has been read. */
  seenRevision: number | null = null;
  /** Returns a change that is worth no request of its own. It is called just before each write. */
  addedToWrite: (() => StepWrites | null) | null = null;
  /** The latest attempt in which this run of the handler has stored a result, or 0. */
  #progressedIn = 0;
  #splitResults = 0;
  #isMarkerPending = false;
  /** The results whose chunks an earlier holder has left without a step. The next write deletes them. */
  #abandoned: ByteString[] = [];
  /** The mailbox's totals when the log was loaded. `data` has the IDs of all messages that they count. */
  #loadedTotals: KeyValue | undefined;
  readonly #type: string;
  readonly #keys: TaskKeys;
  #delivery: Delivery<Job>;
  readonly #root: ByteString;
  #write: (operations: readonly RequestOp[]) => Promise<void>;
  /** Paths whose deletion has begun. A read that overlaps it must not bring them back. */
  readonly #consumed = new Set<ByteString>();
  readonly #childNotices: ChildNotices;
  readonly #skipped = new Set<ByteString>();
  #loaded: readonly Step[] | null = null;
  readonly #pending: PendingChange[] = [];
  /** See `writeWithNext`. */
  #deferred: StepWrites | null = null;
  /** The path of that change's step, until a write has stored it. */
  #unstoredEnd: ByteString | null = null;
  /** Settles when the transaction of `writeWith` that has taken the deferred change has ended. No write may overtake it. */
  #carrying: Promise<void> | null = null;
  #lines: LogPages | null = null;
  #writing: Promise<void> | null = null;
  #failure: { readonly error: unknown } | null = null;

  /** @param write commits under the claim */
  constructor(
    { type, keys }: TaskTypeContext,
    delivery: Delivery<Job>,
    write: (operations: readonly RequestOp[]) => Promise<void>,
  ) {
    this.#type = type;
    this.#keys = keys;
    this.#delivery = delivery;
    this.#root = keys.steps(delivery.value.id);
    this.#write = write;
    this.run = delivery.value.run ?? delivery.messageId;
    this.#childNotices = new ChildNotices(keys.childNotices(delivery.value.id));
  }

  /** Moves the log of a cached run to the task's next claim. */
  continueUnder(delivery: Delivery<Job>, write: (operations: readonly RequestOp[]) => Promise<void>): void {
    this.#delivery = delivery;
    this.#write = write;
  }

  /** Whether a write has failed, so that all later ones do. */
  get hasFailed(): boolean {
    return this.#failure !== null;
  }

  /**
   * The steps that earlier runs of the handler stored.
   * @throws QuorateError `MALFORMED`
   */
  get loaded(): readonly Step[] {
    this.#loaded ??= stepsIn(this.data).filter(({ run }) => run === this.run);
    return this.#loaded;
  }

  /** The latest attempt in which a step has succeeded, or 1. Earlier attempts no longer count towards the limit. */
  get lastProgress(): number {
    return this.loaded.reduce((last, { attempt = 0 }) => Math.max(last, attempt), Math.max(1, this.#progressedIn));
  }

  /** Makes the next write store the replay marker, unless the task has it. */
  addReplayMarker(): void {
    this.#isMarkerPending ||= !this.data.has(PATHS.options);
    this.data.set(PATHS.options, REPLAY_MARKER);
  }

  /** The task's log. New lines are stored with the next write, or in the archive. */
  get lines(): LogPages {
    this.#lines ??= new LogPages((path) => this.data.get(path));
    return this.#lines;
  }

  /** Reads the paths that start with `under`. See `readSteps` for `firstPage`. */
  async read(under: ByteString, firstPage?: readonly KeyValue[]): Promise<void> {
    const { claim } = this.#delivery;
    const { data, seenRevision, totals } = await readSteps((range) => claim.read(range), this.#root, under, firstPage);
    for (const path of data.keys()) if (this.#consumed.has(path)) data.delete(path);
    if (under === "") this.#abandoned = abandonedResults(data);
    await readLargeResults(claim, this.#root, data, this.data);
    for (const [path, value] of data) {
      if (this.#consumed.has(path)) continue;
      this.data.set(path, value);
      if (path.startsWith(PATHS.mailbox) && !this.#skipped.has(path)) this.mailboxPaths.add(path);
    }
    if (under === "") this.#loadedTotals = totals;
    this.seenRevision = Math.max(this.seenRevision ?? 0, seenRevision);
  }

  /** Whether a message has been sent since the last read. */
  async hasUnreadMessages(): Promise<boolean> {
    const [totals] = await this.#delivery.claim.read(rangeRequest(this.#root + PATHS.totals));
    return totals?.value !== this.data.get(PATHS.totals);
  }

  /** Resolves when this change and all earlier ones are stored. After one has failed, all later ones fail. */
  async write(change?: StepChange): Promise<void> {
    await this.put(this.#valuesOf(change));
    this.#progressedIn = Math.max(this.#progressedIn, change?.step.attempt ?? 0);
  }

  /** Stores the end of a wait atomically with the next write. The caller must see to it that one follows. */
  writeWithNext(change: StepChange): void {
    this.#deferred = new Map([...(this.#deferred ?? []), ...this.#valuesOf(change)]);
    this.#unstoredEnd = PATHS.step(change.step);
    this.#progressedIn = Math.max(this.#progressedIn, change.step.attempt ?? 0);
  }

  get hasDeferred(): boolean {
    return this.#deferred !== null;
  }

  /** Unlike `hasDeferred`, this stays true while the write that has taken the change is in flight. */
  get hasUnstoredEnd(): boolean {
    return this.#unstoredEnd !== null;
  }

  #valuesOf(change: StepChange | undefined): StepWrites {
    const values = new Map(change?.writes);
    if (change !== undefined) {
      const { step } = change;
      const isChunked = step.kind === "step" && chunkedBytesOf(step.value) > 0;
      values.set(PATHS.step(step), encodeItem(step));
      if (isChunked) values.set(reservationOf(step.value), null);
    }
    for (const path of change?.consumed ?? []) {
      values.set(path, null);
      this.#consumed.add(path);
      this.mailboxPaths.delete(path);
    }
    return values;
  }

  /** Keeps a message from the receives of this run. It stays in the store, as `stored`. */
  async skip(path: ByteString, stored: ByteString): Promise<void> {
    this.#skipped.add(path);
    this.mailboxPaths.delete(path);
    if (stored !== this.data.get(path)) await this.put(new Map([[path, stored]]));
  }

  /** Stores a message under another name, atomically with `writes`. */
  rename(path: ByteString, name: string, stored: ByteString, writes: StepWrites): Promise<void> {
    this.#consumed.add(path);
    this.mailboxPaths.delete(path);
    const renamed = PATHS.message(name, PATHS.numberOf(path));
    return this.put(new Map(writes).set(path, null).set(renamed, stored));
  }

  /** Returns the value for the step of a call whose child has this result, after storing any chunks. */
  async storeResult(childId: string, result: ByteString): Promise<ByteString> {
    const { head, chunks } = splitValue(PATHS.largeResult(childId), result, generationOf(this.#delivery.fence));
    await Promise.all(chunks.map((chunk) => this.put(new Map([chunk]))));
    return head;
  }

  /**
   * Returns the whole value of a step.
   * @throws QuorateError `MALFORMED`
   */
  wholeValue(step: Step): ByteString {
    return wholeValueOf(step, this.data);
  }

  /** Splits the result of a step's function. Nothing is written yet. */
  split(value: ByteString): SplitResult {
    return splitResult(this.#type, value, generationOf(this.#delivery.fence, ++this.#splitResults));
  }

  /** Queues writes for which the caller's next write reports any failure. */
  putAhead(writes: readonly StepWrites[]): void {
    for (const values of writes) this.put(values).catch(() => undefined);
  }

  /** Like `write`, for keys that are not steps. They are written atomically. */
  put(values: StepWrites): Promise<void> {
    if (this.#deferred !== null) [values, this.#deferred] = [new Map([...this.#deferred, ...values]), null];
    return this.#enqueue(values);
  }

  #enqueue(values: StepWrites): Promise<void> {
    if (this.#abandoned.length > 0) this.putAhead(this.#abandoned.splice(0).map(discardResult));
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    if (this.#lines !== null) values = new Map([...values, ...this.#lines.take()]);
    if (this.#isMarkerPending) values = new Map(values).set(PATHS.options, REPLAY_MARKER);
    this.#isMarkerPending = false;
    this.#pending.push({ values, resolve, reject });
    this.#writing ??= this.#writeAll();
    return promise;
  }

  /** Stores a step through another transaction, which `commit` must fence. Returns false if its comparisons fail. */
  async writeWith(
    given: Step | (() => Step),
    commit: (operations: readonly RequestOp[]) => Promise<boolean>,
  ): Promise<boolean> {
    const deferred = this.#deferred;
    await this.#enqueue(new Map());
    // Another write has taken the deferred change meanwhile, and must precede this one.
    if (deferred !== this.#deferred) await this.write();
    const [carried, step] = [this.#deferred, typeof given === "function" ? given() : given];
    const values = new Map(carried).set(PATHS.step(step), encodeItem(step));
    const committing = commit(this.operationsOf(values));
    if (carried !== null) this.#carry(carried, committing);
    const isWritten = await committing;
    if (isWritten) this.onWritten(values);
    return isWritten;
  }

  #carry(values: StepWrites, committing: Promise<boolean>): void {
    const onEnded = (isWritten: boolean): void => {
      this.#carrying = null;
      if (isWritten) return;
      // The next write reports a failure.
      this.#pending.unshift({ values, resolve: () => undefined, reject: () => undefined });
      this.#writing ??= this.#writeAll();
    };
    this.#deferred = null;
    this.#carrying = committing.then(onEnded, () => onEnded(false));
  }

  /** Resolves when the writes so far are stored or have failed. */
  async flush(): Promise<void> {
    if (this.#deferred !== null) this.putAhead([new Map()]);
    if (this.#carrying !== null) await this.#carrying;
    if (this.#writing !== null) await this.#writing;
  }

  /** Adds a step to the archive of a finishing task, without storing it. */
  annotate(step: Step): void {
    this.data.set(PATHS.step(step), encodeItem(step));
  }

  readEntries(): Promise<StepData> {
    return readEntries((range) => this.#delivery.claim.read(range), this.#root, this.data);
  }

  async archive(options: ArchiveOptions): Promise<ArchiveWrites> {
    const { value } = this.#delivery;
    const unchanged = [await this.#completeMailbox(options)];
    await this.flush();
    for (const [path, page] of this.#lines?.take() ?? []) this.data.set(path, page);
    const entries = await this.readEntries();
    if (options.isFailed && hasCalls(this.data))
      options = { ...options, discardsIf: noOutcomeAfter(this.#root, this.seenRevision ?? 0) };
    return { ...archiveWrites(this.#keys, value.id, new Map([...this.data, ...entries]), options), unchanged };
  }

  /** Reads the messages that `data` is likely to lack, and returns a comparison that holds only if it lacks none. */
  async #completeMailbox({ isFailed, mayHaveNotices }: ArchiveOptions): Promise<Compare> {
    const loaded = this.#loadedTotals;
    if (!isFailed && !mayHaveNotices && this.data.get(PATHS.totals) === loaded?.value) {
      const key = this.#root + PATHS.totals;
      return loaded === undefined ? isAbsent(key) : comparison(key, { modRevision: loaded.modRevision });
    }
    const { unchanged, isEmpty } = await guardMailbox((range) => this.#delivery.claim.read(range), this.#root);
    if (!isEmpty || (isFailed && this.data.size > 0)) await this.read(PATHS.incoming);
    return unchanged;
  }

  async #writeAll(): Promise<void> {
    // Lets the changes of one event share a request.
    await Promise.resolve();
    while (this.#pending.length > 0) {
      if (this.#carrying !== null) await this.#carrying;
      const values = new Map<ByteString, ByteString | null>();
      const batch = this.#pending.splice(0, this.#mergeInto(values));
      try {
        if (this.#failure !== null) throw this.#failure.error;
        if (values.size > 0) for (const [path, value] of this.addedToWrite?.() ?? []) values.set(path, value);
        await this.#write(this.operationsOf(values));
        this.onWritten(values);
        for (const { resolve } of batch) resolve();
      } catch (error) {
        this.#failure = { error };
        for (const { reject } of batch) reject(error);
      }
    }
    this.#writing = null;
  }

  /** Merges as many pending changes as fit in a request, and returns their number. */
  #mergeInto(merged: Map<ByteString, ByteString | null>): number {
    let bytes = 0;
    for (const [at, { values }] of this.#pending.entries()) {
      for (const value of values.values()) bytes += value?.length ?? 0;
      if (at > 0 && (bytes > MAX_VALUE_BYTES || merged.size + values.size > MAX_KEYS_PER_WRITE)) return at;
      for (const [path, value] of values) merged.set(path, value);
    }
    return this.#pending.length;
  }

  /** For a fenced transaction of the caller, which must then call `onWritten`. */
  operationsOf(values: StepWrites): RequestOp[] {
    const operations = [...values].map(([path, value]) =>
      value === null ? deleteOp(this.#root + path) : putOp(this.#root + path, value),
    );
    return [...operations, ...this.#childNotices.deletionsFor(values, this.seenRevision ?? 0)];
  }

  onWritten(values: StepWrites): void {
    if (this.#unstoredEnd !== null && values.has(this.#unstoredEnd)) this.#unstoredEnd = null;
    for (const [path, value] of values) {
      if (value === null) this.data.delete(path);
      else if (!path.startsWith(OUTPUTS.allEntries)) this.data.set(path, value);
    }
  }
}
