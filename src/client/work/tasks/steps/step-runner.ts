/**
 * Implements `step`, `sleep`, `receive` and `call` for one run of a handler.
 *
 * A step that throws is not stored at once, so that the next attempt repeats it. If the handler catches the error and
 * continues with another step or a wait, the failure is stored first, so that every later run takes the same path.
 */
import { QuorateError } from "../../../../errors.ts";
import { checkOptions, type Spec } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { delay } from "../../../../shared/arguments/times.ts";
import { warnOnce } from "../../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { hasCode } from "../../../context/operation-context.ts";
import { snoozeDelayOf } from "../../../context/snooze.ts";
import { isRefusal } from "../../../session/errors.ts";
import { StepTracer } from "../../../telemetry/step-tracer.ts";
import type { Delivery } from "../../queue/delivery.ts";
import type { Job, StepKind, Suspension } from "../record.ts";
import { toTaskError } from "../task-error.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { CHILD, type ChildType, childTypeOf, isRejection, startChild } from "./children.ts";
import type { ChildOptions, TaskReceiveOptions, TaskStepContext } from "./context.ts";
import { idempotencyKey, PATHS, type Step, stepName, totalsOf, valueOf } from "./format.ts";
import { checkStepKeys } from "./key-check.ts";
import { Scheduler } from "./scheduler.ts";
import { checkCapacity, errorOf } from "./step-errors.ts";
import type { StepLog } from "./step-log.ts";
import { StepPromise } from "./step-promise.ts";
import type { Ending } from "./waits.ts";

const RECEIVE: Spec<TaskReceiveOptions> = { timeoutMs: is.orInfinity(delay) };

/** What the steps need of their attempt. */
export interface StepHost {
  readonly signal: AbortSignal;
  heartbeat(): void;
  abort(reason: QuorateError): void;
  suspend(suspension: Suspension): void;
}

export interface StepRunnerParts {
  readonly typeContext: TaskTypeContext;
  readonly delivery: Delivery<Job>;
  readonly log: StepLog;
  /** See `SchedulerParts`. */
  readonly resumedAt: number;
}

/** One call of the handler. */
interface Call {
  readonly promise: StepPromise<unknown>;
  readonly decode: (stored: unknown) => unknown;
}

export class StepRunner {
  readonly scheduler: Scheduler;
  readonly #parts: StepRunnerParts;
  readonly #host: StepHost;
  readonly #tracer = StepTracer.forActiveHandler();
  readonly #stored: ReadonlyMap<ByteString, Step>;
  readonly #occurrences = new Map<string, number>();
  /** The failures that were handed to the handler, but are not stored. */
  readonly #unstored = new Map<Step, StepPromise<unknown>>();
  /** The stored failures, by the error that the handler received. */
  readonly #storedFailures = new Map<unknown, Step>();
  readonly #thrown = new WeakMap<Step, unknown>();
  /** The writes of failures, which must precede the side effects of later steps. */
  #storingFailures: Promise<unknown> | null = null;
  /** The submissions of children in flight. */
  readonly #submissions = new Set<Promise<unknown>>();
  #position = 0;
  #count = 0;
  #bytes = 0;
  #state: "running" | "stopping" | "suspended" | "closed" = "running";

  constructor(parts: StepRunnerParts, host: StepHost) {
    const { typeContext, log, resumedAt } = parts;
    this.#parts = parts;
    this.#host = host;
    this.#stored = new Map(log.loaded.map((step) => [PATHS.step(step), step]));
    for (const { started, finished = started, state, value } of log.loaded) {
      this.#position = Math.max(this.#position, finished);
      if (state !== "reset") this.#count += 1;
      this.#bytes += value.length;
    }
    this.scheduler = new Scheduler({
      clock: typeContext.store.clock,
      log,
      resumedAt,
      prepareSuspension: () => this.#storeFailures(),
      onSuspend: (suspension, waits) => {
        this.#state = "suspended";
        this.#tracer?.recordSuspension(waits);
        host.suspend(suspension);
      },
      onError: (error) => this.#onError(error),
    });
  }

  readonly step = (name: string, run: (step: TaskStepContext) => unknown): Promise<unknown> =>
    this.#call("step", name, {
      check: () => is.callback(run, "task.step", "run"),
      start: (step, call) =>
        this.#run(step, call, (context) => this.#tracer?.run(step, () => run(context)) ?? run(context)),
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
        const { log } = this.#parts;
        const { timeoutMs = Number.POSITIVE_INFINITY } = options ?? {};
        if (timeoutMs === Number.POSITIVE_INFINITY) return await this.#storeWait(step, call);
        await this.scheduler.readInbox();
        const seen = totalsOf(log.data.get(PATHS.totals)).messages;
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
        if (!isRejection(error)) throw error;
        this.#fail(step, call, error);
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

  /** Called when the handler has returned. */
  onReturn(): void {
    if (this.#state === "suspended") this.#warnAboutLateWork();
  }

  /** Starts no more steps, and resolves when the running ones are stored. */
  async drain(): Promise<void> {
    this.scheduler.stop();
    if (this.#state === "running") this.#state = "stopping";
    await this.scheduler.idle();
  }

  /** Stores no more steps, and resolves when no write is in flight. */
  async close(): Promise<void> {
    this.scheduler.stop();
    if (this.#state !== "suspended") this.#state = "closed";
    await Promise.allSettled(this.#submissions);
    await this.#parts.log.flush();
  }

  /** Whether `thrown` is the error of a stored step, which every later attempt would throw again. */
  isStoredFailure(thrown: unknown): boolean {
    return this.#storedFailures.has(thrown);
  }

  /** Adds the failures to the archive of a task that `thrown` has failed. */
  recordFailure(thrown: unknown): void {
    const fatal = this.#storedFailures.get(thrown);
    for (const step of [...this.#unstored.keys(), ...(fatal === undefined ? [] : [fatal])]) {
      this.#parts.log.annotate({ ...step, isFatal: true });
    }
  }

  /** Returns the promise of a call, after it has replayed, resumed or started its step. */
  #call(
    kind: StepKind,
    name: string,
    actions: { check(): unknown; decode?: Call["decode"]; start(step: Step, call: Call): Promise<void> },
  ): Promise<unknown> {
    const { typeContext, log } = this.#parts;
    const promise = new StepPromise<unknown>(this.scheduler.schedule);
    if (this.#state === "suspended") this.#warnAboutLateWork();
    if (this.#state !== "running") return promise;
    try {
      stepName(name, `task.${kind}`, "name");
      actions.check();
      const { decode = (stored) => typeContext.codec.revive(stored, `the step ${JSON.stringify(name)}`) } = actions;
      const call = { promise, decode };
      const occurrence = (this.#occurrences.get(`${kind} ${name}`) ?? 0) + 1;
      this.#occurrences.set(`${kind} ${name}`, occurrence);
      const identity = { run: log.run, kind, name, occurrence };
      const stored = this.#stored.get(PATHS.step(identity));
      this.#host.heartbeat();
      if (stored === undefined || stored.state === "reset") {
        checkCapacity(name, this.#count, this.#bytes);
        this.#count += 1;
        const times = { started: ++this.#position, startedAt: typeContext.store.clock.wallClock() };
        const step = { ...identity, state: "waiting", generation: stored?.generation, ...times, value: "" } as const;
        this.#startIfKeysFit(step, call, () => actions.start(step, call));
      } else if (stored.finished !== undefined) {
        this.scheduler.deliver(stored.finished, this.#prepare(stored, call));
      } else if (stored.restoredFrom !== undefined) {
        this.#start(() => actions.start(stored, call));
      } else {
        this.#wait(stored, call);
      }
    } catch (error) {
      promise.fail(error);
    }
    return promise;
  }

  /** A step whose key does not fit fails like one with an invalid name: its failure could not be stored either. */
  #startIfKeysFit(step: Step, { promise }: Call, start: () => Promise<void>): void {
    const checking = checkStepKeys(this.#parts.typeContext, this.#parts.delivery.value.id, step);
    if (checking === undefined) return this.#start(start);
    const refuse = (error: unknown): void => {
      if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
      promise.fail(error);
    };
    this.scheduler.perform(checking.then(() => this.#start(start), refuse));
  }

  #start(start: () => Promise<void>): void {
    const startIfHeld = async (): Promise<void> => {
      // The claim may have been lost while the event loop was blocked.
      if (this.#parts.delivery.held && this.#state === "running") await start();
    };
    const storing = this.#storeFailures() ?? this.#storingFailures;
    this.scheduler.perform(storing === null ? startIfHeld() : storing.then(startIfHeld));
  }

  async #run(step: Step, call: Call, run: (step: TaskStepContext) => unknown): Promise<void> {
    const host = this.#host;
    let value: ByteString;
    try {
      const result = await run({
        key: idempotencyKey(step),
        get signal() {
          return host.signal;
        },
      });
      if (snoozeDelayOf(result) !== undefined) throw result;
      value = this.#parts.typeContext.codec.encodeStep(result, `the result of the step ${JSON.stringify(step.name)}`);
    } catch (error) {
      return this.#fail(step, call, error);
    }
    this.#finish(step, call, { fields: { state: "done", value }, consumed: [] });
  }

  async #storeWait(step: Step, call: Call): Promise<void> {
    if (this.#state !== "running") return;
    await this.#parts.log.write({ step });
    this.#wait(step, call);
  }

  #wait(step: Step, call: Call): void {
    this.scheduler.addWait({ step, promise: call.promise, end: (ending) => this.#finish(step, call, ending) });
  }

  #finish(started: Step, call: Call, { fields, consumed }: Omit<Ending, "at">): void {
    if (this.#state === "closed") return;
    const { log, delivery } = this.#parts;
    const attempt = fields.state === "failed" ? undefined : delivery.attempt;
    const step = { ...started, ...fields, ...this.#finishTimes(), attempt, restoredFrom: undefined };
    this.#bytes += step.value.length;
    this.#host.heartbeat();
    this.scheduler.deliver(
      step.finished,
      log.write({ step, consumed }).then(() => {
        if (step.kind !== "step") this.#tracer?.recordWait(step);
        return this.#prepare(step, call);
      }),
    );
  }

  #fail(started: Step, { promise }: Call, thrown: unknown): void {
    const step: Step = { ...started, state: "failed", error: toTaskError(thrown), ...this.#finishTimes() };
    const hand = (): void => {
      if (snoozeDelayOf(thrown) === undefined) this.#unstored.set(step, promise);
      this.#thrown.set(step, thrown);
      promise.fail(thrown);
    };
    this.scheduler.deliver(this.#position, Promise.resolve(hand));
  }

  #finishTimes(): { readonly finished: number; readonly finishedAt: number } {
    return { finished: ++this.#position, finishedAt: this.#parts.typeContext.store.clock.wallClock() };
  }

  /** Returns the function that hands the result of a stored step to the handler. */
  async #prepare(step: Step, { promise, decode }: Call): Promise<() => void> {
    if (step.state !== "failed") {
      const value = await decode(valueOf(step));
      return () => promise.fulfil(value);
    }
    const error = errorOf(step);
    this.#storedFailures.set(error, step);
    return () => promise.fail(error);
  }

  /** Stores the failures that the handler has caught. Returns null if there are none. */
  #storeFailures(): Promise<unknown> | null {
    const caught = [...this.#unstored].filter(([, promise]) => promise.wasAwaited).map(([step]) => step);
    if (caught.length === 0) return null;
    const writes = caught.map((step) => {
      this.#unstored.delete(step);
      this.#storedFailures.set(this.#thrown.get(step), step);
      return this.#parts.log.write({ step });
    });
    this.#storingFailures = Promise.all(writes);
    return this.#storingFailures;
  }

  /** Ends the attempt, because a step cannot be stored or decoded. The handler must not be able to catch that. */
  #onError(error: unknown): void {
    const reason = error as QuorateError;
    // After an unknown outcome it is not known where the task's message is, so only the claim may be changed.
    if (isRefusal(error) || !(error instanceof QuorateError) || error.code === "MALFORMED") this.#host.abort(reason);
    else void this.#parts.delivery.handBack(reason);
  }

  #warnAboutLateWork(): void {
    warnOnce(
      `task ${JSON.stringify(this.#parts.typeContext.type)}: its handler continued after the task was suspended, so that work is ignored and runs again after the wait; put all work that overlaps a wait into task.step()`,
      "QUORATE_WORK_OUTSIDE_STEP",
    );
  }
}
