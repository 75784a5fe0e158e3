/**
 * Executes one saga that this process owns. Every input is applied to the record, and an attempt starts only after the
 * record that lists it is durable.
 *
 *     input ──transition──▶ record ──guarded write──▶ attempts start ──▶ input …
 *                                       │ ownership lost
 *                                       └──▶ all attempts are aborted, nothing more is written
 */

import { typedValue } from "../../client/codec/serialize.ts";
import { Backoff } from "../../client/connection/backoff.ts";
import { retryDelayMs } from "../../client/connection/retry-policy.ts";
import type { Store } from "../../client/connection/store.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { comparison, deleteOp, isAbsent, putOp, rangeRequest } from "../../client/kv/requests.ts";
import type { TtlLeases } from "../../client/session/ttl-leases.ts";
import type { Scheduled } from "../../environment.ts";
import { assert, GrpcStatus, QuorateError } from "../../errors.ts";
import { registryOf } from "../../shared/arguments/classes.ts";
import { warnNotStored } from "../../shared/arguments/result.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { RequestOp } from "../../shared/wire/kv.ts";
import type { GuardedWrite, Ownership, SessionWriter } from "../ownership.ts";
import { outputName, SagaAttempt } from "./attempt.ts";
import { sagaCompensated } from "./errors.ts";
import { expireChunks } from "./output-chunks.ts";
import { SagaOutputs } from "./outputs.ts";
import type { SagaPlan, Step } from "./plan.ts";
import { encodeRecord, hasChunks, isInProgress, type SagaKeySet, type SagaRecord } from "./record.ts";
import {
  type AttemptStart,
  isPastPivot,
  type SagaInput,
  type StepKind,
  type TransitionResult,
  transition,
} from "./transitions.ts";

/** How long a process keeps a saga whose values it cannot read. */
const CLASS_RECHECK_MS = 5_000;

/** Dependencies and settings shared by all sagas of a type. */
export interface RunOptions {
  readonly store: Store;
  readonly writer: SessionWriter;
  readonly plan: SagaPlan<unknown, unknown>;
  /** The leases that retain the records of finished sagas. */
  readonly retentionLeases: TtlLeases;
  /** The prefix of the idempotency keys passed to services, such as `saga/order` or `tcc/trip`. */
  readonly path: string;
  /** Timeout of the whole saga in ms, after which it is cancelled. */
  readonly timeoutMs: number;
}

/** A saga's state at the time this process claimed it. */
export interface ClaimedSaga {
  readonly id: string;
  readonly keySet: SagaKeySet;
  readonly record: SagaRecord;
  readonly modRevision: number;
  readonly ownership: Ownership;
  /** The attempts that the record lists as begun and that this process must start. Null when resuming a stored saga. */
  readonly begin: readonly AttemptStart[] | null;
}

const MAX_BACKOFF_MS = 10_000;

export class Run {
  readonly id: string;
  /** Resolves when this process has stopped working on the saga. Never rejects. */
  readonly ended: Promise<void>;
  readonly #options: RunOptions;
  readonly #keySet: SagaKeySet;
  readonly #ownership: Ownership;
  readonly #outputs: SagaOutputs;
  readonly #onWrite: () => void;
  readonly #attempts = new Map<string, SagaAttempt>();
  readonly #retryTimers = new Map<string, Scheduled>();
  readonly #inputs: SagaInput[] = [];
  #wake: () => void = () => undefined;
  #record: SagaRecord;
  #modRevision: number;
  #leaving: boolean;
  #sessionEnded = false;

  /**
   * @param leaving starts the run as if `leave` had been called
   * @param onWrite is called after each write that the store has confirmed
   */
  constructor(
    options: RunOptions,
    { id, keySet, record, modRevision, ownership, begin }: ClaimedSaga,
    leaving: boolean,
    onWrite: () => void,
  ) {
    this.#leaving = leaving;
    this.#onWrite = onWrite;
    this.#outputs = new SagaOutputs(options.store, keySet);
    this.id = id;
    this.#options = options;
    this.#keySet = keySet;
    this.#record = record;
    this.#modRevision = modRevision;
    this.#ownership = ownership;
    if (begin === null) this.#inputs.push({ type: "owned", takenOver: hadOwner(record) });
    else for (const attempt of begin) this.#begin(attempt);
    this.ended = this.#drive();
  }

  /**
   * The record, once the store has confirmed that the saga is done or compensated. A stuck saga has none, because an
   * operator can resume it before that confirmation arrives.
   */
  get finalRecord(): SagaRecord | null {
    const { state } = this.#record;
    return state === "done" || state === "compensated" ? this.#record : null;
  }

  /** Requests that the saga be compensated. Has no effect after the pivot. */
  cancel(reason: string): void {
    this.#enqueue({ type: "cancelled", reason });
  }

  /** Stops starting attempts. Once the running attempts have finished, the saga is released to other processes. */
  leave(): void {
    this.#leaving = true;
    for (const pause of this.#retryTimers.values()) pause.cancel();
    this.#retryTimers.clear();
    this.#wake();
  }

  /** Like `leave`, but also aborts the running attempts. */
  abort(reason: QuorateError): void {
    this.leave();
    for (const attempt of this.#attempts.values()) attempt.abort(reason);
  }

  /** Like `abort`, but fails the running attempts without waiting for them. */
  interrupt(reason: QuorateError): void {
    this.leave();
    for (const attempt of this.#attempts.values()) attempt.interrupt(reason);
  }

  async #drive(): Promise<void> {
    const { session } = this.#ownership;
    const { store, timeoutMs } = this.#options;
    const unsubscribe = session.onEnd((reason) => {
      this.#sessionEnded = true;
      this.abort(reason);
    });
    const remainingMs = this.#record.startedAt + timeoutMs - store.clock.wallClock();
    const deadline = Number.isFinite(remainingMs)
      ? store.clock.after(Math.max(0, remainingMs), () => this.cancel(`the saga timed out after ${timeoutMs} ms`))
      : null;
    try {
      if (hasChunks(this.#record) && !this.#leaving)
        await this.#outputs.load(this.#record, (range) => this.#ownership.read(range));
      if (!this.#leaving) await this.#checkValues();
      while (!this.#sessionEnded && isInProgress(this.#record)) {
        const input = this.#inputs.shift();
        if (input !== undefined) await this.#handle(input);
        else if (this.#leaving && this.#attempts.size === 0) break;
        else await this.#waitForInput();
      }
      if (!this.#sessionEnded && isInProgress(this.#record)) await this.#ownership.release();
      // If this fails, the runners that watch the saga's keys repeat it.
      if (this.#record.endedAt !== null && hasChunks(this.#record))
        await expireChunks(this.#options.writer, this.#keySet).catch(() => undefined);
    } catch (error) {
      // Another process has taken over the saga, or will do so after the release.
      this.abort(error instanceof QuorateError ? error : lostSaga(this.id, error));
      await this.#ownership.release();
    } finally {
      deadline?.cancel();
      unsubscribe();
      this.leave();
    }
  }

  #input(): unknown {
    const { input, inputTypes } = this.#record;
    return typedValue(input, inputTypes, { classes: registryOf(this.#options.store), description: "the input" });
  }

  /** Throws if this client lacks a class, after a pause, because a released saga is adopted again at once. */
  async #checkValues(): Promise<void> {
    try {
      this.#input();
      this.#outputs.byStep(this.#record);
    } catch (error) {
      const { store, path } = this.#options;
      const message = `${path}: the saga ${this.id} waits for another process, because ${messageOf(error)}`;
      logOf(store.clock).warnOnce(message, "QUORATE_CLASS_NOT_REGISTERED", `${path}: ${messageOf(error)}`);
      const timer = store.clock.after(CLASS_RECHECK_MS, () => this.#wake());
      await this.#waitForInput();
      timer.cancel();
      throw error;
    }
  }

  #waitForInput(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    return promise;
  }

  #enqueue(input: SagaInput): void {
    this.#inputs.push(input);
    this.#wake();
  }

  async #handle(input: SagaInput): Promise<void> {
    if ("step" in input) {
      const name = attemptKey(input.step, input.kind);
      this.#attempts.delete(name);
      this.#retryTimers.delete(name);
    }
    if (input.type === "done" && input.output !== undefined) input = await this.#storeOutput(input);
    const before = this.#record;
    const next = await this.#save(input);
    if (next === null) return;
    this.#record = next.record;
    if (before.state === "running" && next.record.state !== "running") this.#abortForwardSteps();
    // If `leave` was called, possibly during the write, the next owner retries.
    if (next.retryAfterBackoff !== null && !this.#leaving) this.#scheduleRetry(next.retryAfterBackoff);
    for (const begin of next.begin) this.#begin(begin);
  }

  /** @param extraBusy additional attempts to count as in flight */
  #decide(record: SagaRecord, input: SagaInput, extraBusy: number): TransitionResult {
    const { plan, store } = this.#options;
    const busy = this.#attempts.size + this.#retryTimers.size + extraBusy;
    const context = { at: store.clock.wallClock(), busy, leaving: this.#leaving };
    const next = transition(plan, record, input, context);
    if (!this.#leaving) return next;
    // Ending a saga starts no attempt, so it need not wait for the next owner.
    const staying = transition(plan, record, input, { ...context, leaving: false });
    return staying.record.endedAt === null ? next : staying;
  }

  /** The step has already taken effect, so it succeeds even if its output cannot be stored whole. */
  async #storeOutput(input: Extract<SagaInput, { type: "done" }>): Promise<SagaInput> {
    const { type, step, kind } = input;
    const compare = [comparison(this.#keySet.record, { modRevision: this.#modRevision })];
    const write = async (success: readonly RequestOp[]): Promise<void> => {
      if ((await this.#write(() => ({ compare, success }), true)) === null) throw lostSaga(this.id);
    };
    const stored = await this.#outputs.store(this.#decide(this.#record, input, 0).record, step, write);
    if (stored.notStored !== undefined) warnNotStored(outputName(this.#options.path, step), stored.notStored);
    return { type, step, kind, ...stored };
  }

  /**
   * Persists a transition. Returns null if the record did not change.
   * @throws QuorateError if ownership was lost
   */
  async #save(input: SagaInput): Promise<TransitionResult | null> {
    let next = this.#decide(this.#record, input, 0);
    while (next.record !== this.#record) {
      const revision = await this.#write((ctx) => this.#buildWrite(next.record, ctx));
      if (revision !== null) {
        this.#modRevision = revision;
        return next;
      }
      // The guard failed: either the saga was cancelled before this write, or another process owns it.
      const reason = await this.#readCancelReason();
      const before = this.#decide(this.#record, { type: "cancelled", reason }, 1).record;
      if (before === this.#record) throw lostSaga(this.id);
      next = this.#decide(before, input, 0);
    }
    return null;
  }

  /** @param mayBeDenied throws `PERMISSION_DENIED` instead of retrying */
  async #write(
    build: (ctx: OperationContext) => GuardedWrite | Promise<GuardedWrite>,
    mayBeDenied = false,
  ): Promise<number | null> {
    const { store } = this.#options;
    const { session } = this.#ownership;
    using ctx = new OperationContext(store.clock, {}, session);
    const backoff = new Backoff(store.random, 10, MAX_BACKOFF_MS);
    for (;;) {
      try {
        const revision = await this.#ownership.write(await build(ctx));
        this.#onWrite();
        return revision;
      } catch (error) {
        // Nothing was written. Retry while the session is alive, because errors such as no space or no permission can
        // be fixed.
        if (!session.check() || (mayBeDenied && hasCode(error, "PERMISSION_DENIED"))) throw error;
        // The retention lease disappeared early, for example because the store was restored from a backup.
        if (hasCode(error, "LEASE_NOT_FOUND")) this.#options.retentionLeases.retire();
        await ctx.sleep(backoff.next());
      }
    }
  }

  async #buildWrite(record: SagaRecord, ctx: OperationContext): Promise<GuardedWrite> {
    const { plan, retentionLeases } = this.#options;
    const { active, forward, owner, cancel, stuck, record: key } = this.#keySet;
    const unchanged = comparison(key, { modRevision: this.#modRevision });
    const value = encodeRecord(record);
    const wasPastPivot = isPastPivot(plan, this.#record);
    // This comparison decides whether a cancellation arrived before the saga passed its pivot or completed.
    const notCancelled = record.state === "running" || record.state === "done" ? [isAbsent(cancel)] : [];
    if (!isInProgress(record)) {
      const lease = record.state === "stuck" ? 0n : await retentionLeases.lease(ctx);
      const deletions = [active, forward, owner, cancel].map((liveKey) => deleteOp(liveKey));
      // Only a saga that was repaired can have been stuck.
      const index = record.state === "stuck" ? [putOp(stuck, "")] : record.audit.length > 0 ? [deleteOp(stuck)] : [];
      return {
        compare: [unchanged, ...(wasPastPivot ? [] : notCancelled)],
        success: [putOp(key, value, lease), ...deletions, ...index],
      };
    }
    if (!wasPastPivot && isPastPivot(plan, record)) {
      return {
        compare: [unchanged, ...notCancelled],
        success: [putOp(key, value), deleteOp(active), putOp(forward, record.shape)],
      };
    }
    return { compare: [unchanged], success: [putOp(key, value)] };
  }

  /**
   * Reads the cancellation reason.
   * @throws QuorateError if ownership was lost or no cancellation was requested
   */
  async #readCancelReason(): Promise<string> {
    const { store } = this.#options;
    const { fence, key } = this.#ownership;
    using ctx = new OperationContext(store.clock, {}, this.#ownership.session);
    const [owner, cancel] = await Promise.all(
      [key, this.#keySet.cancel].map((keyToRead) => ctx.race(store.range(rangeRequest(keyToRead), ctx.callOptions()))),
    );
    const [reason] = cancel?.kvs ?? [];
    if (owner?.kvs[0]?.createRevision !== fence || reason === undefined) throw lostSaga(this.id);
    return textOf(reason.value);
  }

  #begin(begin: AttemptStart): void {
    if (this.#leaving) return this.#enqueue({ type: "unstarted", step: begin.step, kind: begin.kind });
    const { store, plan, path } = this.#options;
    const step = stepOf(plan, begin.step);
    const { uniqueKeys, startedAt } = this.#record;
    const attempt = new SagaAttempt(step, begin, {
      clock: store.clock,
      sagaName: path,
      classes: registryOf(store),
      input: this.#input(),
      id: this.id,
      // An encoded ID has no "@". An ID stays taken for over a minute, so its sagas have different start times.
      path: `${path}/${encodeURIComponent(this.id)}${uniqueKeys === true ? `@${startedAt}` : ""}`,
      fence: BigInt(this.#ownership.fence),
      outputs: this.#outputs.byStep(this.#record),
    });
    this.#attempts.set(attemptKey(begin.step, begin.kind), attempt);
    void attempt.ended.then((input) => this.#enqueue(input));
  }

  #scheduleRetry({ step, kind, attempt }: AttemptStart): void {
    const { store, plan } = this.#options;
    const { retry, compensateRetry } = stepOf(plan, step);
    const delayMs = retryDelayMs(kind === "run" ? retry : compensateRetry, attempt, store.random);
    const timer = store.clock.after(delayMs, () => this.#enqueue({ type: "due", step, kind }));
    this.#retryTimers.set(attemptKey(step, kind), timer);
  }

  /** Aborts the running steps and cancels their retries, because the saga has stopped moving forward. */
  #abortForwardSteps(): void {
    const reason = sagaCompensated(this.id, this.#record.reason ?? "");
    for (const attempt of this.#attempts.values()) if (attempt.begin.kind === "run") attempt.abort(reason);
    for (const [name, pause] of this.#retryTimers) {
      const { step, kind } = parseAttemptKey(name);
      if (kind !== "run") continue;
      pause.cancel();
      this.#enqueue({ type: "due", step, kind });
    }
  }
}

/** Returns true if the saga has had an owner before. */
function hadOwner({ steps, audit }: SagaRecord): boolean {
  return Object.keys(steps).length > 0 || audit.length > 0;
}

function stepOf({ stages }: SagaPlan<unknown, unknown>, name: string): Step {
  const step = stages.flatMap(({ steps }) => steps).find((candidate) => candidate.name === name);
  assert(step !== undefined, `a saga's record begins the step ${name}, which its plan does not have`);
  return step;
}

function attemptKey(step: string, kind: StepKind): string {
  return `${kind}/${step}`;
}

function parseAttemptKey(name: string): { readonly step: string; readonly kind: StepKind } {
  const at = name.indexOf("/");
  return { kind: name.slice(0, at) === "run" ? "run" : "compensate", step: name.slice(at + 1) };
}

function lostSaga(id: string, cause?: unknown): QuorateError {
  return new QuorateError(
    "FENCED",
    GrpcStatus.failedPrecondition,
    `this process no longer owns the saga ${id}, so nothing was written: stop working on it`,
    { cause },
  );
}
