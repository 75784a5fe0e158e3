/** Implements `step`, `sleep`, `receive` and `call` for one run of a handler. */
import { QuorateError } from "../../../../errors.ts";
import { badValue, checkOptions, invalidArgument, type Spec, STRICT } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { delay } from "../../../../shared/arguments/times.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { hasCode } from "../../../context/operation-context.ts";
import { isRefusal } from "../../../session/errors.ts";
import { StepTracer } from "../../../telemetry/step-tracer.ts";
import { checkStepKeys } from "../changes/key-check.ts";
import type { StepKind } from "../state/record.ts";
import { PATHS, type Step, stepName, totalsOf } from "../state/step-format.ts";
import { CHILD, type ChildType, childTypeOf, startChild } from "./children.ts";
import type { ChildOptions, TaskReceiveOptions, TaskStepContext } from "./context.ts";
import { suspensionDelayMs, watchSuspension } from "./late-work.ts";
import type { Call, StepHost, StepRunnerParts } from "./run-parts.ts";
import { Scheduler } from "./scheduler.ts";
import { StepFunctions } from "./step-functions.ts";
import { StepPromise } from "./step-promise.ts";
import { type Finish, StepResults } from "./step-results.ts";
import { warnNullMessage, warnOvertakenReceive, warnUncaughtCopy } from "./step-warnings.ts";
import { suspensionFor } from "./waits.ts";

/** Strict, because a receive whose timeout is ignored would wait for ever. */
const RECEIVE: Spec<TaskReceiveOptions> = { timeoutMs: is.orInfinity(delay), [STRICT]: true };

/** Other libraries take retries and timeouts here. */
const NO_STEP_OPTIONS = "a step has none; set attempts, retry and runMs in tasks.define(), or use task.call()";

/** What differs between the kinds of steps. */
interface Actions {
  check(): unknown;
  readonly decode?: Call["decode"];
  start(step: Step, call: Call): Promise<void>;
}

export class StepRunner {
  readonly scheduler: Scheduler;
  readonly functions: StepFunctions;
  readonly #parts: StepRunnerParts;
  readonly #host: StepHost;
  readonly #tracer = StepTracer.forActiveHandler();
  readonly #results: StepResults;
  readonly #stored: ReadonlyMap<ByteString, Step>;
  readonly #occurrences = new Map<string, number>();
  /** The receives of each name that the handler has called together, most recently. */
  readonly #lastReceives = new Map<string, Call[]>();
  /** The writes of failures, which must precede the side effects of later steps. */
  #storingFailures: Promise<unknown> | null = null;
  /** The submissions of children in flight. */
  readonly #submissions = new Set<Promise<unknown>>();
  #calls = 0;
  #onLateWork: (() => void) | null = null;
  /** After a return, the steps that the handler has called may still start. After a throw, they may only finish. */
  #state: "running" | "returned" | "thrown" | "closed" = "running";

  constructor(parts: StepRunnerParts, host: StepHost) {
    const { typeContext, log, resumedAt } = parts;
    this.#parts = parts;
    this.#host = host;
    this.#stored = new Map(log.loaded.map((step) => [PATHS.step(step), step]));
    this.scheduler = new Scheduler({
      clock: typeContext.store.clock,
      log,
      resumedAt,
      suspensionDelayMs: () => suspensionDelayMs(log, this.#calls),
      prepareSuspension: () =>
        this.#state === "running" && this.#results.hasCaughtFailure ? this.#results.storeFailures() : null,
      onSuspend: (waits, isCertain) => this.#suspend(waits, isCertain),
      onError: (error) => this.#onError(error),
    });
    this.#results = new StepResults(parts, this.scheduler);
    this.functions = new StepFunctions(typeContext.codec, host, this.#results);
  }

  readonly step = (name: string, run: (step: TaskStepContext) => unknown, options?: unknown): Promise<unknown> =>
    this.#call("step", name, {
      check: () => {
        is.callback(run, "task.step", "run");
        if (options !== undefined) throw badValue(options, "task.step", "options", NO_STEP_OPTIONS);
      },
      start: async (step, call) => {
        const outcome = await this.functions.run(step, run, this.#tracer);
        await this.scheduler.admit(() =>
          "thrown" in outcome ? this.#results.fail(step, call, outcome.thrown) : this.#finish(step, call, outcome),
        );
      },
    });

  readonly sleep = (name: string, ms: number): Promise<unknown> =>
    this.#call("sleep", name, {
      check: () => (ms = delay(ms, "task.sleep", "ms")),
      start: (step, call) => this.#storeWait({ ...step, dueAt: step.startedAt + ms }, call),
    });

  readonly receive = (name: string, options?: TaskReceiveOptions): Promise<unknown> =>
    this.#call("receive", name, {
      check: () => (options = checkOptions("task.receive", options, RECEIVE)),
      start: async (step, call) => {
        const { timeoutMs = Number.POSITIVE_INFINITY } = options ?? {};
        if (timeoutMs === Number.POSITIVE_INFINITY) return await this.#storeWait(step, call);
        // Otherwise a loop over a backlog would read all of it for each message.
        if (!this.scheduler.hasMessage(name)) await this.scheduler.readInbox();
        const seen = totalsOf(this.#parts.log.data.get(PATHS.totals)).messages;
        await this.#storeWait({ ...step, dueAt: step.startedAt + timeoutMs, seen }, call);
      },
    });

  readonly call = (name: string, given: unknown, input: unknown, options?: ChildOptions): Promise<unknown> => {
    let type: ChildType;
    const start = async (step: Step, call: Call): Promise<void> => {
      const starting = startChild(this.#parts, step, { type, input, options: options ?? {} });
      this.#submissions.add(starting);
      try {
        const { step: started, ending } = await starting;
        if (ending === null) this.#wait(started, call);
        else this.#finish(started, call, ending);
      } catch (error) {
        if (!isRefusal(error)) throw error;
        this.#results.fail(step, call, error);
      } finally {
        this.#submissions.delete(starting);
      }
    };
    return this.#call("call", name, {
      check: () => {
        type = childTypeOf(given);
        options = checkOptions("task.call", options, CHILD);
      },
      decode: (stored) => type.typeContext.codec.read(stored, `the result of the call ${JSON.stringify(name)}`),
      start,
    });
  };

  /**
   * Called when the handler has returned. Resolves when the steps that it has left running are stored, apart from those
   * that may have lost a race.
   */
  async onReturn(): Promise<void> {
    this.#onLateWork?.();
    if (this.#state !== "running") return;
    this.#state = "returned";
    await this.functions.settled(false);
    this.#results.recordReturn();
  }

  /** Like `onReturn`. It also waits for the other branches, so that the next attempt neither overlaps nor repeats them. */
  async onThrow(): Promise<void> {
    this.#onLateWork?.();
    if (this.#state === "closed") return;
    this.#state = "thrown";
    // An error that directly follows one of these is a timeout or a request to stop.
    const { lastKind } = this.#results;
    await this.functions.settled(lastKind !== "sleep" && lastKind !== "receive");
  }

  /** Stores no more steps, and resolves when no write is in flight. */
  async close(): Promise<void> {
    this.scheduler.stop();
    this.#state = "closed";
    await Promise.allSettled(this.#submissions);
    await this.#parts.log.flush();
  }

  /** Whether `thrown` is the error of a stored step, which every later attempt would throw again. */
  isStoredFailure(thrown: unknown): boolean {
    return this.#results.storedFailure(thrown) !== undefined;
  }

  /** Adds the failures to the archive of a task that `thrown` has failed. */
  recordFailure(thrown: unknown): void {
    const failed = this.#results.storedFailure(thrown);
    const wasSkipped = ({ kind, name, occurrence, state, started }: Step): boolean =>
      state !== "reset" &&
      started > (failed?.finished ?? 0) &&
      occurrence > (this.#occurrences.get(`${kind} ${name}`) ?? 0);
    const { log, typeContext } = this.#parts;
    if (failed?.kind === "step" && log.loaded.some(wasSkipped)) warnUncaughtCopy(typeContext.type, failed);
    this.#results.recordFailure(thrown);
  }

  /** Returns the promise of a call, after it has replayed, resumed or started its step. */
  #call(kind: StepKind, name: string, actions: Actions): Promise<unknown> {
    const promise: StepPromise<unknown> = new StepPromise(() => this.scheduler.onInterest(promise));
    try {
      const outer = this.functions.scope;
      if (outer !== undefined) throw nested(kind, outer.name);
      this.#onLateWork?.();
      if (this.#state === "running") this.#match(kind, stepName(name, `task.${kind}`, "name"), actions, promise);
    } catch (error) {
      this.#results.refuse(promise, error);
    }
    return promise;
  }

  #match(kind: StepKind, name: string, actions: Actions, promise: StepPromise<unknown>): void {
    const { typeContext, log } = this.#parts;
    const occurrence = (this.#occurrences.get(`${kind} ${name}`) ?? 0) + 1;
    this.#occurrences.set(`${kind} ${name}`, occurrence);
    this.#calls += 1;
    const identity = { run: log.run, kind, name, occurrence };
    const found = this.#stored.get(PATHS.step(identity));
    const stored = found?.state === "reset" ? undefined : found;
    // A stored wait ignores its duration, which is negative by now if the handler computes it from a deadline.
    if (stored === undefined || kind === "step" || kind === "call") actions.check();
    const { decode = (value) => typeContext.codec.revive(value, `the step ${JSON.stringify(name)}`) } = actions;
    const call = { promise, decode, round: this.scheduler.round, isOvertaken: false, isHanded: false };
    if (kind === "receive") this.#overtakeReceives(name, call);
    this.#host.heartbeat();
    if (stored === undefined) {
      const start = this.#results.begin(name);
      const step = { ...identity, state: "waiting", generation: found?.generation, ...start, value: "" } as const;
      this.#start(step, call, actions);
    } else if (stored.finished !== undefined) {
      if (stored.effects !== undefined) this.#host.effectList.restore(stored.effects);
      this.#results.replay(stored, stored.finished, call);
    } else if (stored.restoredFrom !== undefined) {
      this.#start(stored, call, actions);
    } else {
      this.#wait(stored, call);
    }
  }

  /** See `Call.isOvertaken`. */
  #overtakeReceives(name: string, call: Call): void {
    const earlier = this.#lastReceives.get(name) ?? [];
    if (earlier[0]?.round === call.round) return void earlier.push(call);
    this.#lastReceives.set(name, [call]);
    for (const other of earlier) other.isOvertaken = !other.isHanded && other.promise.isAwaited;
    if (earlier.some(({ isOvertaken }) => isOvertaken)) warnOvertakenReceive(this.#parts.typeContext.type, name);
  }

  #start(step: Step, call: Call, actions: Actions): void {
    const { typeContext, delivery } = this.#parts;
    const startIfHeld = async (): Promise<void> => {
      // The claim may have been lost while the event loop was blocked.
      if (delivery.held && this.#mayStart) await actions.start(step, call);
    };
    const start = (): Promise<void> => {
      if (this.#results.hasCaughtFailure || this.#results.followsFailure(step)) {
        this.#storingFailures = this.#storeFailures(this.#storingFailures, step);
      }
      return this.#storingFailures?.then(startIfHeld) ?? startIfHeld();
    };
    // A step whose key does not fit fails like one with an invalid name: its failure could not be stored either.
    const refuse = (error: unknown): void => {
      if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
      this.#results.refuse(call.promise, error);
    };
    const work = checkStepKeys(typeContext, delivery.value.id, step)?.then(start, refuse) ?? start();
    this.scheduler.perform(work);
    this.functions.track(step, call.promise, work);
  }

  get #mayStart(): boolean {
    return this.#state === "running" || this.#state === "returned";
  }

  async #storeFailures(previous: Promise<unknown> | null, next: Step): Promise<void> {
    // A concurrency limiter starts its next step before the error reaches the handler, which may not catch it.
    await new Promise<void>((resolve) => this.#parts.typeContext.store.clock.soon(resolve));
    await Promise.all([
      previous,
      ...(this.#mayStart ? [this.#results.storeFailures(), this.#results.storeStart(next)] : []),
    ]);
  }

  async #storeWait(step: Step, call: Call): Promise<void> {
    if (this.#state !== "running") return;
    await this.#parts.log.write({ step });
    this.#wait(step, call);
  }

  #wait(step: Step, call: Call): void {
    this.scheduler.addWait({ step, call, end: (ending) => this.#finish(step, call, ending) });
  }

  #finish(step: Step, call: Call, finish: Finish): void {
    if (this.#state === "closed") return;
    const { message, value } = finish.fields;
    if (message !== undefined && value === "null" && step.dueAt !== undefined) {
      warnNullMessage(this.#parts.typeContext.type, step.name);
    }
    this.#host.heartbeat();
    this.#results.finish(step, call, finish, step.kind === "step" ? null : this.#tracer);
  }

  #suspend(waits: readonly Step[], isCertain: boolean): void {
    if (this.#state !== "running") return;
    this.#onLateWork = watchSuspension(this.#parts, { calls: this.#calls, isCertain, timeoutMs: this.#host.timeoutMs });
    this.#tracer?.recordSuspension(waits);
    this.#host.suspend(suspensionFor(waits));
  }

  /** Ends the attempt, because a step cannot be stored or decoded. The handler must not be able to catch that. */
  #onError(error: unknown): void {
    const reason = error as QuorateError;
    // After an unknown outcome it is not known where the task's message is, so only the claim may be changed.
    if (isRefusal(error) || !(error instanceof QuorateError) || error.code === "MALFORMED") this.#host.abort(reason);
    else void this.#parts.delivery.handBack(reason);
  }
}

function nested(kind: StepKind, outer: string): QuorateError {
  return invalidArgument(
    `task.${kind} cannot be called inside the step ${JSON.stringify(outer)}, because later runs skip that step's function; call it from the handler, or from an ordinary async function`,
  );
}
