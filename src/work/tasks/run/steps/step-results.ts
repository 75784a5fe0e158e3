/**
 * Numbers, stores and decodes the outcomes of the steps in one run of a handler.
 *
 * A step that throws is not stored at once, so that the next attempt repeats it. If the handler catches the error and
 * continues with another step or a wait, the failure is stored first, so that every later run takes the same path.
 */

import type { StepTracer } from "../../../../client/telemetry/step-tracer.ts";
import { MAX_PAYLOAD_BYTES } from "../../../storage/chunks.ts";
import {
  chunkedBytesOf,
  decodeItem,
  MAX_CHUNKED_BYTES,
  MAX_STEP_BYTES,
  PATHS,
  type PlainStep,
  type Step,
  valueOf,
} from "../../format/steps/step-format.ts";
import { checkSize, encodeJson, MAX_VALUE_BYTES, type StepKind } from "../../format/task/record.ts";
import { isMissingResult, placeholderFor } from "../../store/placeholder.ts";
import type { LostReads } from "../divergence/lost-reads.ts";
import type { PacedReplay } from "../divergence/paced-replay.ts";
import { CopiedErrors } from "../errors/copied-errors.ts";
import { failureOf } from "../errors/error-copy.ts";
import { afterReactions } from "../guesses/race-inference.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import type { Call, Finish, StepRunnerParts } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";
import { warnLargeResults, warnLostRead } from "../step-warnings.ts";
import { checkBytes, checkCapacity } from "./step-limits.ts";

/** A result up to this size is stored even if steps that ran beside it have used up the task's limit. */
const ALWAYS_STORED_BYTES = 1_024;

type Result = Pick<Step, "value" | "effects">;

export interface StepResultsParts {
  readonly parts: StepRunnerParts;
  readonly scheduler: Pick<Scheduler, "deliver" | "takeReserved">;
  readonly paced: Pick<PacedReplay, "delayOf">;
  readonly lostReads: Pick<LostReads, "onRead"> | null;
  /** Called before a new outcome is written or handed over. */
  readonly onOutcome: (call: Call) => void;
  /** Called just before the handler gets a result. */
  readonly onResult: (step: Step, call: Call) => void;
  readonly onError: (error: unknown) => void;
}

export class StepResults {
  /** The kind of the step whose result the handler got last. */
  lastKind: StepKind | null = null;
  readonly copies: CopiedErrors;
  readonly #parts: StepRunnerParts;
  readonly #scheduler: StepResultsParts["scheduler"];
  readonly #paced: StepResultsParts["paced"];
  readonly #onOutcome: (call: Call) => void;
  readonly #onError: (error: unknown) => void;
  readonly #onResult: (step: Step, call: Call) => void;
  /** The failures that are not stored. */
  readonly #unstored = new Map<Step, { readonly call: Call; readonly thrown: unknown }>();
  /** The stored failures, by the error that the handler received. */
  readonly #storedFailures = new Map<unknown, Step>();
  /** The steps that have used their attempts, in this run or an earlier one. */
  readonly #finalFailures = new Map<Step, Call>();
  /** The steps whose function has been called, and of which nothing is stored. */
  readonly #unrecorded = new Map<Step["started"], Step>();
  /** The errors of the calls that could not start. */
  readonly #refusals = new Map<StepPromise<unknown>, unknown>();
  /** The final failures that nothing had handled when the handler returned. */
  #unhandled: readonly Step[] = [];
  #position = 0;
  /** The positions of the last failure that the handler has got, and of the last start that is known to be stored. */
  #lastFailure = 0;
  #lastStoredStart = 0;
  #count = 0;
  #bytes = 0;
  #chunkedBytes = 0;

  constructor({ parts, scheduler, paced, lostReads, onOutcome, onResult, onError }: StepResultsParts) {
    const { typeContext } = parts;
    this.#onResult = onResult;
    this.#onOutcome = onOutcome;
    this.#onError = onError;
    this.#parts = parts;
    this.copies = new CopiedErrors({
      typeContext,
      onError,
      onLostRead: (step, part) => {
        lostReads?.onRead(step, part);
        warnLostRead(typeContext, step, part);
      },
    });
    this.#paced = paced;
    this.#scheduler = scheduler;
    for (const step of parts.log.loaded) {
      this.#position = Math.max(this.#position, step.finished ?? 0, step.started);
      if (!step.isLateStart) this.#lastStoredStart = Math.max(this.#lastStoredStart, step.started);
      if (step.state !== "reset") this.#count += 1;
      this.#addBytes(step);
    }
  }

  /** How many steps the task has. */
  get count(): number {
    return this.#count;
  }

  /** Whether the store has the outcome of every step that has run. */
  get isStored(): boolean {
    return this.#unstored.size + this.#unrecorded.size === 0;
  }

  get position(): number {
    return this.#position;
  }

  /**
   * Counts a new step, and returns the fields of its start.
   * @throws QuorateError `INVALID_ARGUMENT` if the task has reached a limit
   */
  begin(name: string): Pick<Step, "started" | "startedAt"> {
    checkCapacity(name, this.#count, this.#bytes, this.#chunkedBytes);
    this.#count += 1;
    return { started: ++this.#position, startedAt: this.#now };
  }

  /**
   * Counts the result of a step's function. It checks the limit again, because concurrent steps all pass it at their start.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  reserve(name: string, result: Result): void {
    const subject = `the step ${JSON.stringify(name)}`;
    const chunkedBytes = needsChunks(result) ? result.value.length : 0;
    const bytes = bytesOf(result) - chunkedBytes;
    checkSize(chunkedBytes, `the result of ${subject}`, MAX_PAYLOAD_BYTES);
    checkSize(bytes, `the set of effects of ${subject}`);
    if (bytes > ALWAYS_STORED_BYTES) checkBytes(`${subject} cannot be stored`, this.#bytes);
    if (chunkedBytes > 0) checkBytes(`${subject} cannot be stored`, this.#chunkedBytes, MAX_CHUNKED_BYTES);
    this.#addChunkedBytes(chunkedBytes);
    this.#bytes += bytes;
  }

  replay(step: Step, position: number, call: Call): void {
    if (step.kind === "step" && step.state === "failed") this.#finalFailures.set(step, call);
    const delayed = this.#paced.delayOf(step)?.then(() => this.#prepare(step, call));
    this.#scheduler.deliver(position, delayed ?? this.#prepare(step, call));
  }

  /** Stores a step, and then hands its result to the handler. */
  finish(
    started: Step,
    call: Call,
    { fields, consumed, writes, isRepeatable }: Finish,
    tracer: StepTracer | null,
  ): void {
    this.#onOutcome(call);
    const { log, delivery } = this.#parts;
    const attempt = fields.state === "failed" || call.resetsAttempts === false ? undefined : delivery.attempt;
    const step = { ...started, ...fields, ...this.#finishTimes(started, call), attempt, restoredFrom: undefined };
    if (step.state === "failed") step.unlistedClasses = this.copies.unlistedClassesOf(step);
    if (step.kind !== "step") this.#addBytes(step);
    else if (needsChunks(step)) {
      const split = log.split(step.value);
      log.putAhead(split.writes);
      step.value = split.head;
    }
    this.#unrecorded.delete(step.started);
    const prepare = (): Promise<() => void> => {
      tracer?.recordWait(step);
      return this.#prepare(step, call);
    };
    const change = { step, consumed, writes };
    if (isRepeatable === true) log.writeWithNext(change);
    this.#scheduler.deliver(step.finished, isRepeatable === true ? prepare() : log.write(change).then(prepare));
  }

  /** Hands an error to the handler without storing it. */
  fail(started: Step, call: Call, original: unknown): void {
    const step = this.#failed(started, call, original);
    const thrown = this.copies.replace(step, original);
    // An earlier step may have thrown the same object.
    this.#storedFailures.delete(thrown);
    this.#unstored.set(step, { call, thrown });
    const hand = this.#hand(step, call, () => reject(step, call, thrown));
    this.#scheduler.deliver(step.finished, Promise.resolve(hand));
  }

  /** Stores the error of a step that has used its own attempts, and then hands it to the handler. */
  failFinally(started: Step, call: Call, original: unknown): void {
    const step = this.#failed(started, call, original);
    const thrown = this.copies.replace(step, original);
    this.#storedFailures.set(thrown, step);
    this.#finalFailures.set(step, call);
    const hand = this.#hand(step, call, () => reject(step, call, thrown));
    this.#scheduler.deliver(
      step.finished,
      this.#storeFailure(step).then(() => hand),
    );
  }

  /** Rejects a call that could not start, and so has no step. */
  refuse(promise: StepPromise<unknown>, error: unknown): void {
    this.#refusals.set(promise, error);
    promise.fail(error);
  }

  /** Whether the handler has got the error of a step or a child in this run. */
  get hasHandedFailure(): boolean {
    return this.#lastFailure > 0;
  }

  /** Whether the handler has awaited a failure that is not stored. */
  get hasCaughtFailure(): boolean {
    for (const { call } of this.#unstored.values()) if (wasSeen(call)) return true;
    return false;
  }

  /** Whether the handler has awaited the failure of this step, which `storeFailures` has then stored or will store. */
  wasCaught({ started }: Step): boolean {
    for (const [step, { call }] of this.#unstored) if (step.started === started) return wasSeen(call);
    return [...this.#storedFailures.values()].some((step) => step.started === started);
  }

  /** Stores the failures that the handler has awaited. */
  storeFailures(): Promise<unknown> {
    const caught = [...this.#unstored].filter(([, { call }]) => wasSeen(call));
    const writes = caught.map(([step, { call, thrown }]) => {
      this.#unstored.delete(step);
      if (step.kind === "step") this.#finalFailures.set(step, call);
      this.#storedFailures.set(thrown, step);
      return this.#storeFailure(step);
    });
    return Promise.all(writes);
  }

  /** Stores the caught failures, and that the handler has made every call to which they lead. Returns null if that is done. */
  prepareSuspension(lastResult: number): Promise<unknown> | null {
    const { log } = this.#parts;
    if (!this.hasCaughtFailure && this.#lastFailure <= Number(log.data.get(PATHS.suspendedAt) ?? 0)) return null;
    const position = String(Math.max(lastResult, this.#lastFailure));
    return Promise.all([this.storeFailures(), log.put(new Map([[PATHS.suspendedAt, position]]))]);
  }

  /** Whether nothing in the store would show that the handler has continued past a failure, if `step` never finished. */
  followsFailure({ kind, failures }: Step): boolean {
    return kind === "step" && failures === undefined && this.#lastFailure > this.#lastStoredStart;
  }

  /** Stores the start of a step that follows a failure. It may compensate, so `retry()` must then keep that failure. */
  async storeStart(step: Step): Promise<void> {
    if (this.followsFailure(step)) await this.recordStart(step);
  }

  /** Stores that a step may have had its effect. Later runs repeat it with the same key. */
  recordStart(step: Step): Promise<void> {
    this.#lastStoredStart = Math.max(this.#lastStoredStart, step.started);
    return this.#parts.log.write({ step: { ...step, state: "reset" } });
  }

  /** Called before the function of a step whose start may not be stored. */
  onUnrecordedStart(step: Step): void {
    this.#unrecorded.set(step.started, step);
  }

  /** Stores the starts of the steps that this run leaves without an outcome. Returns null if there are none. */
  recordInterrupted(): Promise<unknown> | null {
    if (this.#unrecorded.size === 0 || !this.#parts.delivery.held) return null;
    const writes = Array.from(this.#unrecorded.values(), (step) => {
      const path = PATHS.step(step);
      const stored = this.#parts.log.data.get(path);
      return this.recordStart({
        ...step,
        isLateStart: stored === undefined || decodeItem<Step>(path, stored).isLateStart,
      });
    });
    this.#unrecorded.clear();
    return Promise.all(writes);
  }

  /** Stores a step that waits for its next attempt. */
  storeBackoff(step: Step): Promise<void> {
    this.#unrecorded.delete(step.started);
    return this.#parts.log.write({ step });
  }

  /** Returns the stored step whose error `thrown` is. Every later attempt would throw it again. */
  storedFailure(thrown: unknown): Step | undefined {
    return this.#storedFailures.get(this.copies.asHanded(thrown));
  }

  /** Adds the failures that `retry()` must repeat to the archive of a failed task. */
  recordFailure(fatal: Step | undefined): void {
    for (const step of [...this.#unstored.keys(), ...this.#unhandled, ...(fatal === undefined ? [] : [fatal])]) {
      this.#parts.log.annotate({ ...step, isFatal: true });
    }
  }

  /** Resolves when the callbacks of the failed steps have got their errors. Returns null if no step has a callback that counts. */
  failuresHanded(): Promise<void> | null {
    if (this.#finalFailures.size + this.#unstored.size === 0 || this.#parts.dryRun !== undefined) return null;
    const handing = [...this.#finalFailures.values(), ...Array.from(this.#unstored.values(), ({ call }) => call)]
      .filter(({ promise }) => promise.wasAwaited && !promise.hasLost)
      .map(({ promise }) => new Promise<void>((resolve) => promise.whenSettled(resolve)));
    return handing.length === 0 ? null : Promise.all(handing).then(afterReactions);
  }

  /**
   * Adds the failures to the archive of a task whose handler has returned.
   * @throws the error of a call whose promise nothing has handled, as if the handler had awaited it
   */
  recordReturn(): void {
    const { log, dryRun } = this.#parts;
    this.#unhandled = [...this.#finalFailures].filter(([, { promise }]) => !promise.isHandled).map(([step]) => step);
    const errors = this.#unhandled.slice(0, 1).map((step) => this.#errorOf(step));
    for (const [promise, error] of this.#refusals) if (!promise.isHandled) errors.push(error);
    for (const { call, thrown } of this.#unstored.values()) if (!call.promise.isHandled) errors.push(thrown);
    if (errors.length > 0 && dryRun === undefined) throw this.copies.onThrow(errors[0]);
    this.#unrecorded.clear();
    for (const step of this.#unstored.keys()) log.annotate(step);
  }

  /** A paced replay may not have prepared the error yet. */
  #errorOf(failed: Step): unknown {
    for (const [error, step] of this.#storedFailures) if (step === failed) return error;
    const error = this.copies.errorOf(failed);
    this.#storedFailures.set(error, failed);
    return error;
  }

  #failed(started: Step, call: Call, thrown: unknown): Step & { readonly finished: number } {
    this.#onOutcome(call);
    // Many large errors must not use up the task's limit.
    const extent = this.#bytes < MAX_STEP_BYTES / 8 ? "large" : "full";
    const { errors, codec } = this.#parts.typeContext;
    const failure = failureOf(thrown, extent, [errors], codec.classes);
    const plain = { ...started, ...failure, ...this.#finishTimes(started, call) };
    const step = codec.cipher.storeStep(plain);
    return { ...step, finished: plain.finished };
  }

  #addBytes(step: PlainStep): void {
    this.#bytes += bytesOf(step);
    this.#addChunkedBytes(chunkedBytesOf(step.value));
  }

  #addChunkedBytes(bytes: number): void {
    this.#chunkedBytes += bytes;
    if (this.#chunkedBytes >= MAX_STEP_BYTES) warnLargeResults(this.#parts.typeContext, this.#chunkedBytes);
  }

  #storeFailure(step: Step): Promise<void> {
    const { typeContext, log } = this.#parts;
    this.#addBytes(typeContext.codec.cipher.readStep(step));
    this.#unrecorded.delete(step.started);
    return log.write({ step });
  }

  get #now(): number {
    return this.#parts.typeContext.store.clock.wallClock();
  }

  #finishTimes({ started }: Step, call: Call): Pick<Step, "finishedAt" | "hidesOverlap"> & { finished: number } {
    const finished = this.#scheduler.takeReserved(call) ?? ++this.#position;
    const others = this.#unrecorded.size - Number(this.#unrecorded.has(started));
    return { finished, finishedAt: this.#now, hidesOverlap: (others > 0 && finished === started + 1) || undefined };
  }

  /** Returns the function that hands the result of a stored step to the handler. */
  async #prepare(step: Step, call: Call): Promise<() => void> {
    if (step.state !== "failed") {
      let value: unknown;
      try {
        value = await call.decode(valueOf({ value: this.#parts.log.wholeValue(step) }), step, this.#onError);
      } catch (error) {
        if (!isMissingResult(error)) throw error;
        value = placeholderFor(error, () => this.#onError(error));
      }
      return this.#hand(step, call, () => call.promise.fulfil(call.present ? call.present(value, step) : value));
    }
    const error = this.copies.errorOf(step);
    this.#storedFailures.set(error, step);
    return this.#hand(step, call, () => reject(step, call, error));
  }

  #hand(step: Step, call: Call, settle: () => void): () => void {
    const { kind, state, finished = 0 } = step;
    return () => {
      this.#onResult(step, call);
      this.lastKind = kind;
      if (state === "failed") this.#lastFailure = finished;
      call.isHanded = true;
      settle();
    };
  }
}

function reject({ kind }: Step, { promise }: Call, error: unknown): void {
  if (kind === "step") promise.failStep(error);
  else promise.fail(error);
}

function wasSeen({ isHanded, promise }: Call): boolean {
  return isHanded && promise.wasAwaited;
}

/** A committed completion may have a head already. */
function needsChunks(result: Result): boolean {
  return result.value !== "" && chunkedBytesOf(result.value) === 0 && bytesOf(result) > MAX_VALUE_BYTES;
}

/** Returns what a step counts toward `MAX_STEP_BYTES`. */
function bytesOf({
  value,
  parsed = "",
  effects,
  sharedEffects,
  error,
  thrownCause,
  thrown = thrownCause,
}: Pick<PlainStep, "value" | "parsed" | "effects" | "sharedEffects" | "error" | "thrown" | "thrownCause">): number {
  return (
    value.length +
    parsed.length +
    (sharedEffects === undefined ? 0 : encodeJson(sharedEffects).length) +
    (effects === undefined && error === undefined ? 0 : encodeJson([effects, error, thrown]).length)
  );
}
