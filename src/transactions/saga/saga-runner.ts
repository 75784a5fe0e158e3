/**
 * Runs sagas of one type in this process: those that it starts, and those that have no owner.
 *
 *     watch saga/<type>//l/ ──▶ in progress, without an owner? ──(random delay)──▶ claim ──▶ Run
 *                                         ▲                                                   │
 *                                         └──(the owner's lease expires, or it releases)──────┘
 *
 * Every process that defines the type sees the same sagas, and only one claim succeeds. A saga with a different shape
 * (from an older or newer version of the application) is left to the processes whose plan matches. If there are none,
 * this process warns, and compensates the saga if it is cancelled (`unmatched.ts`).
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { withoutContext } from "../../client/context/async-context.ts";
import { endedPromise } from "../../client/context/background.ts";
import type { Caller } from "../../client/context/caller.ts";
import { outsideHoldScope } from "../../client/context/hold-scope.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { listAndWatch } from "../../client/kv/list-and-watch.ts";
import { comparison, isAbsent, prefixRange, putOp, rangeRequest } from "../../client/kv/requests.ts";
import type { Scheduled } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, WatchEvent } from "../../shared/wire/kv.ts";
import { Ownership, type SessionWriter } from "../ownership.ts";
import { RunningDefinitions, register } from "./definitions.ts";
import { closedDefinition } from "./errors.ts";
import { compensationPlan, compensationsOf } from "./mismatch.ts";
import { LeftChunks } from "./output-chunks.ts";
import { decodeRecord, encodeRecord, isInProgress, type SagaKeys, type SagaRecord } from "./record.ts";
import { type ClaimedSaga, Run, type RunOptions } from "./run.ts";
import { transition } from "./transitions.ts";
import { GRACE_MS, UnmatchedSagas } from "./unmatched.ts";

/** Maximum random delay before a claim, so that processes do not all claim at the same moment. */
const JITTER_MS = 50;

export interface SagaRunnerOptions extends RunOptions {
  readonly keys: SagaKeys;
  /** The runners that the client shuts down when it is closed. */
  readonly runners: Set<SagaRunner>;
  /** Maximum number of concurrent sagas. Further sagas wait, or are claimed by other processes. 0 runs none. */
  readonly concurrency: number;
  readonly uniqueKeys: boolean;
}

export class SagaRunner {
  /**
   * Resolves when the runner is closed.
   * @throws QuorateError the error that stopped recovery of orphaned sagas
   */
  readonly ended: Promise<void>;
  /** The number of confirmed writes, which shows whether a shutdown makes progress. */
  writes = 0;
  readonly #options: SagaRunnerOptions;
  readonly #running = new Map<string, Run>();
  /** IDs of the sagas that are being claimed or created. */
  readonly #claiming = new Set<string>();
  /**
   * The values of each in-progress saga's status keys, by saga ID and then by key suffix: `a` (cancellable), `f` (not
   * cancellable), `o` (owner), `c` (cancellation requested) and `x` (has chunks).
   */
  readonly #liveKeys = new Map<string, Map<string, ByteString>>();
  readonly #waiting = new Set<string>();
  /** IDs of the sagas whose record is malformed. */
  readonly #malformed = new Set<string>();
  /** Shapes that were read from records. The status key of a saga that was started without a definition has none. */
  readonly #recordedShapes = new Map<string, string>();
  /** The unowned sagas of another shape that await a check for a matching definition, with the time of that check. */
  readonly #toCheck = new Map<string, number>();
  /** The sagas for which a check found no matching definition, and whose status keys have not changed since. */
  readonly #unmatched = new Set<string>();
  readonly #leftChunks: LeftChunks;
  #checkTimer: { readonly at: number; readonly timer: Scheduled } | null = null;
  readonly #stop = new AbortController();
  readonly #backoff: Backoff;
  #closing = false;

  constructor(options: SagaRunnerOptions) {
    this.#options = options;
    this.#backoff = new Backoff(options.store.random, 100, 5_000);
    this.#leftChunks = new LeftChunks(options.writer, options.keys, this.#stop.signal);
    this.ended = endedPromise(
      options.store,
      outsideTrace(() => this.#watch()),
    );
    options.runners.add(this);
    if (options.concurrency > 0)
      void outsideTrace(() => register(options.writer, options.keys, options.plan.shape, this.#stop.signal));
  }

  /** IDs of the sagas that this process is running. */
  get running(): readonly string[] {
    return [...this.#running.keys()];
  }

  runOf(id: string): Run | undefined {
    return this.#running.get(id);
  }

  /** Creates a saga, and runs it if there is free capacity. Returns false if the ID already exists. */
  async create(id: string, initial: SagaRecord, caller?: Caller): Promise<boolean> {
    if (this.#closing) throw closedDefinition(this.#options.keys.type);
    initial = this.#adopt(initial);
    if (this.#isFull || this.#claiming.has(id)) return await createUnowned(this.#options, id, initial, caller);
    const { writer, keys, plan, store } = this.#options;
    const keySet = keys.of(id);
    this.#claiming.add(id);
    const context = { at: store.clock.wallClock(), busy: 0, leaving: false };
    const { record, begin } = transition(plan, initial, { type: "owned", takenOver: false }, context);
    try {
      const ownership = await Ownership.claim(
        writer,
        keySet.owner,
        {
          compare: [isAbsent(keySet.record)],
          success: [putOp(keySet.record, encodeRecord(record)), putOp(keySet.active, record.shape)],
        },
        caller,
      );
      if (ownership === null) return false;
      this.#run({ id, keySet, record, modRevision: ownership.fence, ownership, begin });
      return true;
    } finally {
      this.#claiming.delete(id);
      this.#reconcile(id);
    }
  }

  /**
   * Stops claiming sagas, waits for the running attempts, and releases the sagas to other processes.
   * @throws QuorateError `TIMEOUT`, `ABORTED`; the running attempts are then aborted
   */
  async close(options?: CallOptions): Promise<void> {
    this.#closing = true;
    using ctx = new OperationContext(this.#options.store.clock, options);
    const runs = [...this.#running.values()];
    for (const run of runs) run.leave();
    try {
      await ctx.race(Promise.all(runs.map(({ ended }) => ended)));
    } catch (error) {
      for (const run of runs) run.abort(error as QuorateError);
      throw error;
    } finally {
      this.#stop.abort();
      this.#checkTimer?.timer.cancel();
      void this.#idle().then(() => this.#options.runners.delete(this));
    }
  }

  /** Stops claiming sagas and starting attempts. Resolves when every saga is released. */
  async leave(): Promise<void> {
    this.#closing = true;
    for (const run of this.#running.values()) run.leave();
    // The caller may be the first step of a saga that is not listed yet.
    await Promise.resolve();
    await this.#idle();
  }

  /** Fails the running attempts. */
  interrupt(reason: QuorateError): void {
    for (const run of this.#running.values()) run.interrupt(reason);
  }

  /** Adds this definition's settings to a record. The form of the idempotency keys is fixed once a step has begun. */
  #adopt(record: SagaRecord): SagaRecord {
    const { plan, uniqueKeys } = this.#options;
    const adopted = { ...record, shape: plan.shape, compensations: compensationsOf(plan) };
    return uniqueKeys && Object.keys(record.steps).length === 0 ? { ...adopted, uniqueKeys } : adopted;
  }

  async #idle(): Promise<void> {
    while (this.#running.size > 0) await Promise.all([...this.#running.values()].map(({ ended }) => ended));
  }

  get #isFull(): boolean {
    return this.#running.size + this.#claiming.size >= this.#options.concurrency;
  }

  async #watch(): Promise<void> {
    const { store, keys } = this.#options;
    for await (const { events } of listAndWatch(store, prefixRange(keys.live), { signal: this.#stop.signal })) {
      const touched = new Set(events.map((event) => this.#applyEvent(event)));
      for (const id of touched) {
        this.#malformed.delete(id);
        this.#recordedShapes.delete(id);
        this.#unmatched.delete(id);
        this.#checkIfForeign(id);
        this.#reconcile(id);
        const liveKeys = this.#liveKeys.get(id);
        this.#leftChunks.update(id, liveKeys?.size === 1 && liveKeys.has("x"));
      }
    }
  }

  #applyEvent({ type, kv }: WatchEvent): string {
    const { id, letter } = this.#options.keys.parsed(kv.key);
    const liveKeys = this.#liveKeys.get(id) ?? new Map<string, ByteString>();
    if (type === "put") liveKeys.set(letter, kv.value);
    else liveKeys.delete(letter);
    if (liveKeys.size > 0) this.#liveKeys.set(id, liveKeys);
    else this.#liveKeys.delete(id);
    return id;
  }

  #reconcile(id: string): void {
    const liveKeys = this.#liveKeys.get(id);
    const run = this.#running.get(id);
    if (run !== undefined) {
      const cancel = liveKeys?.get("c");
      if (cancel !== undefined) run.cancel(textOf(cancel));
    }
    if (run === undefined && !this.#claiming.has(id) && this.#isClaimable(id)) this.#waiting.add(id);
    else this.#waiting.delete(id);
    this.#claimWaiting();
  }

  /** Returns the shape of a saga that is in progress and has no owner; otherwise null. */
  #unownedShape(id: string): string | null {
    const liveKeys = this.#liveKeys.get(id);
    if (liveKeys === undefined || liveKeys.has("o")) return null;
    const shape = liveKeys.get("a") ?? liveKeys.get("f");
    return shape === undefined ? null : (this.#recordedShapes.get(id) ?? shape);
  }

  #isCancelled(id: string): boolean {
    return this.#liveKeys.get(id)?.has("c") === true;
  }

  #matches(shape: string): boolean {
    return shape === "" || shape === this.#options.plan.shape;
  }

  #isClaimable(id: string): boolean {
    const shape = this.#unownedShape(id);
    if (shape === null || this.#malformed.has(id)) return false;
    return this.#matches(shape) || (this.#unmatched.has(id) && this.#isCancelled(id));
  }

  /** Schedules a check for a matching definition, if the saga has another shape and no owner. */
  #checkIfForeign(id: string, afterMs = this.#isCancelled(id) ? 0 : GRACE_MS): void {
    const { clock } = this.#options.store;
    this.#toCheck.delete(id);
    if (this.#closing || this.#matches(this.#unownedShape(id) ?? "")) return;
    const at = clock.now() + afterMs;
    this.#toCheck.set(id, at);
    if (this.#checkTimer !== null && this.#checkTimer.at <= at) return;
    this.#checkTimer?.timer.cancel();
    this.#checkTimer = { at, timer: clock.after(afterMs, () => void this.#check(at)) };
  }

  /** Checks the sagas that are due by `time`. `#checkTimer` stays set meanwhile, so that checks do not overlap. */
  async #check(time: number): Promise<void> {
    const { store, keys } = this.#options;
    const definitions = new RunningDefinitions(store, keys, { signal: this.#stop.signal });
    const due = [...this.#toCheck].filter(([, at]) => at <= Math.max(time, store.clock.now()));
    try {
      for (const [id, at] of due) {
        const shape = this.#unownedShape(id);
        const running = shape === null ? null : await definitions.insteadOf(shape);
        if (shape === null || running === null || this.#toCheck.get(id) !== at) continue;
        this.#toCheck.delete(id);
        this.#unmatched.add(id);
        if (this.#isClaimable(id)) this.#reconcile(id);
        else new UnmatchedSagas(store, keys).warn(shape, running);
      }
    } catch {
      // The remaining sagas are checked again. A lasting failure also ends the watch, which reports it.
      if (store.state.is === "closed") return;
    }
    this.#checkTimer = null;
    const checked = new Map(due);
    // Iterate over a copy, because each entry is inserted again.
    for (const [id, at] of new Map(this.#toCheck)) {
      this.#checkIfForeign(id, checked.get(id) === at ? GRACE_MS : Math.max(0, at - store.clock.now()));
    }
  }

  #claimWaiting(): void {
    for (const id of this.#waiting) {
      if (this.#closing || this.#isFull) return;
      this.#waiting.delete(id);
      this.#claiming.add(id);
      // The caller may be the end of another saga, in the context of the request that started it.
      void withoutContext(() => outsideTrace(() => this.#claim(id))).finally(() => {
        this.#claiming.delete(id);
        this.#reconcile(id);
      });
    }
  }

  async #claim(id: string): Promise<void> {
    const { store, writer, keys, plan } = this.#options;
    using ctx = new OperationContext(store.clock, { signal: this.#stop.signal });
    try {
      await ctx.sleep((store.random.uint32() / 2 ** 32) * JITTER_MS);
      const keySet = keys.of(id);
      if (!this.#isClaimable(id)) return;
      const [kv] = (await ctx.race(store.range(rangeRequest(keySet.record), ctx.callOptions()))).kvs;
      if (kv === undefined) return;
      const record = decodeRecord(keySet.record, kv.value);
      if (!isInProgress(record)) return;
      const cancelReason = this.#unmatched.has(id) ? this.#liveKeys.get(id)?.get("c") : undefined;
      if (!this.#matches(record.shape) && cancelReason === undefined) {
        this.#recordedShapes.set(id, record.shape);
        return this.#checkIfForeign(id);
      }
      const { modRevision } = kv;
      const ifUnchanged = { compare: [comparison(keySet.record, { modRevision })], success: [] };
      const ownership = await Ownership.claim(writer, keySet.owner, ifUnchanged);
      if (ownership === null) return;
      this.#backoff.reset();
      const claimed = { id, keySet, modRevision, ownership, begin: null };
      if (cancelReason === undefined) return this.#run({ ...claimed, record: this.#adopt(record) });
      // Apply the cancellation before the run starts, so that it resumes no step.
      const byName = compensationPlan(record, plan);
      const context = { at: store.clock.wallClock(), busy: 0, leaving: true };
      const cancelled = transition(byName, record, { type: "cancelled", reason: textOf(cancelReason) }, context);
      this.#run({ ...claimed, record: cancelled.record }, byName);
    } catch (error) {
      if (hasCode(error, "CLOSED")) this.#closing = true;
      if (hasCode(error, "MALFORMED")) this.#malformed.add(id);
      await ctx.sleep(this.#backoff.next()).catch(() => undefined);
    }
  }

  #run(claimed: ClaimedSaga, plan = this.#options.plan): void {
    const { id } = claimed;
    const run = outsideHoldScope(
      () => new Run({ ...this.#options, plan }, claimed, this.#closing, () => this.writes++),
    );
    this.#running.set(id, run);
    if (this.#closing) run.leave();
    void run.ended.then(() => {
      this.#running.delete(id);
      this.#reconcile(id);
    });
  }
}

/**
 * Creates a saga without an owner, for any process with free capacity to claim. Returns false if the ID already exists.
 */
export async function createUnowned(
  { writer, keys }: { readonly writer: SessionWriter; readonly keys: SagaKeys },
  id: string,
  record: SagaRecord,
  caller?: Caller,
): Promise<boolean> {
  const keySet = keys.of(id);
  const { succeeded } = await writer.write(
    {
      compare: [isAbsent(keySet.record)],
      success: [putOp(keySet.record, encodeRecord(record)), putOp(keySet.active, record.shape)],
    },
    caller,
  );
  return succeeded;
}
