/**
 * Wraps the handlers of one run: records their steps and side effects, and kills their worker at the chosen point. The
 * promises of steps are returned untouched, because subscribing to one tells the task that the handler awaits it.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import { StepPromise } from "../../work/tasks/run/guesses/step-promise.ts";
import { WRAPPED } from "../../work/tasks/run/steps/cleanup-pairs.ts";
import type { RunningStep, TaskGroup, TaskRequest } from "../../work/tasks/run/workflow-context.ts";
import type { TaskContext } from "../../work/tasks/store/task-context.ts";
import { EntityCalls } from "./entity-calls.ts";
import { Observations } from "./observations.ts";
import { type Execution, type Pins, pinnedOutcome, type Unreliability } from "./pins.ts";
import { type HandlerRun, type ReplayMode, Replays } from "./replays.ts";
import { numbered, type Scope, type TracedWorker, withNumber } from "./scopes.ts";
import type { RepeatedEffect } from "./types.ts";
import { shorten, show, snapshot } from "./values.ts";

const WAIT_METHODS = new Set(["sleep", "receive", "receiveRequest"]);
/** Their second argument is the function of a step. */
const FUNCTION_METHODS = new Set(["step", "group.add"]);
const STEP_METHODS = new Set([
  ...WAIT_METHODS,
  ...FUNCTION_METHODS,
  "call",
  "spawn",
  "group.settled",
  "group.cancel",
  "publish",
  "append",
  "request.reply",
  "request.refuse",
]);
/** A later start alone would not vary the time after a sleep until a fixed date. */
const VARIED_STEP_MS = 1_001;
const OUTPUT_METHODS = new Set(["effect", "publish", "append", "request.reply", "request.refuse"]);

type StepFunction = (step: RunningStep) => unknown;

export interface Plan {
  readonly crash: string | null;
  /** What the steps gave in the first run. It replaces what they give now, so that random results take the same path. */
  readonly pinned?: Pins | undefined;
  /** The steps that throw even without a crash. The error of any other is not replaced. Default: all are `lasting`. */
  readonly unreliable?: ReadonlyMap<string, Unreliability>;
  /** Default: handlers are replayed after waits, as in production. */
  readonly replays?: ReplayMode;
  /** Changes what a correct step may depend on: IDs, revisions, the time, the process and the attempt number. */
  readonly isVaried?: boolean;
  /** Changes only IDs and latencies. */
  readonly seed?: number;
  /** Ends the run as unfinished after this many strides of virtual time. */
  readonly maxStrides?: number;
  /** When the next version takes over, and what replaces `pinned` then. */
  readonly deploy?: { readonly at: "start" | "crash"; readonly pinned?: Pins };
  /** Replaces the results of `task.patched` and `task.hasStep`. */
  readonly patches?: ReadonlyMap<string, boolean>;
}

export class Trace implements Disposable {
  readonly steps: Set<string> = new Set();
  readonly points: Set<string> = new Set();
  /** The further points for a deploy, at which no handler runs. */
  readonly idlePoints: Set<string> = new Set();
  readonly patches: Map<string, boolean> = new Map();
  readonly observed: Observations = new Observations();
  readonly replays: Replays;
  readonly entityCalls: EntityCalls = new EntityCalls(() => this.#scopes.getStore());
  readonly executions: Map<string, Execution[]> = new Map();
  readonly repeated: RepeatedEffect[] = [];
  /** The workers of the step functions and hooks that are running. */
  readonly running: TracedWorker[] = [];
  /** Describes the first side effect that was repeated with another key. */
  changedEffect: string | null = null;
  /** Describes the first lock that was held around several steps. */
  sharedLock: string | undefined;
  hasRepeatedNames = false;
  /** Grows with each new step, task and continuation. */
  size = 0;
  /** The virtual time since the run began. */
  clock: () => number = () => 0;
  readonly plan: Plan;
  /** Keeps the time from being earlier than one that a pinned result holds. */
  #aheadMs = 0;
  readonly #maxSize: number;
  readonly #scopes = new AsyncLocalStorage<Scope>();
  readonly #identities = new Map<string, string[]>();
  /** The keys of the side effects of each scope. */
  readonly #effects = new Map<string, Map<string, string>>();

  constructor(plan: Plan, maxSize: number) {
    this.plan = plan;
    this.#maxSize = maxSize;
    this.replays = new Replays(plan.replays);
  }

  get elapsedMs(): number {
    return this.clock() + this.#aheadMs;
  }

  /** Reports that every task waits, and returns whether the worker survives that. */
  onIdle(worker: TracedWorker): boolean {
    return this.#survives(worker, `during the wait after it reached ${[...this.steps].at(-1)}`, this.idlePoints);
  }

  [Symbol.dispose](): void {
    this.#scopes.disable();
    this.replays.close();
    this.clock = () => 0;
  }

  record(name: string, key: unknown): void {
    const scope = this.#scopes.getStore();
    const subject = `the side effect ${JSON.stringify(name)}`;
    if (scope?.kind !== "inside") this.observed.add({ kind: "outside", subject }, key);
    if (scope === undefined) return;
    const effects = this.#effects.get(scope.label) ?? new Map<string, string>();
    const effect = numbered(scope, JSON.stringify(name));
    if (scope.kind === "inside")
      this.observed.add({ kind: "record", subject, step: scope.label, call: effect }, key, scope.key);
    const [before, now] = [effects.get(effect), show(key)];
    this.#effects.set(scope.label, effects.set(effect, now));
    if (before === undefined) return;
    this.repeated.push({ name, kind: scope.kind, crash: this.plan.crash });
    if (before !== now)
      this.changedEffect ??= `the side effect ${effect} in ${scope.label} ran with the key ${before}, and again with ${now}`;
  }

  wrap<In, Context extends TaskContext>(
    worker: TracedWorker,
    type: string,
    handler: (input: In, task: Context) => unknown,
    hasKeyLimit: boolean,
  ): (input: In, task: Context) => Promise<unknown> {
    return async (input, task) => {
      // IDs differ between runs, so a task is identified by its input.
      const label = this.#identify(`${type}(${shorten(show(input))})`, task.id);
      const scope: Scope = { label, kind: "outside", counts: new Map() };
      const run = this.replays.begin(label, task, hasKeyLimit);
      this.observed.discardEffects(label);
      const mayCall = (method: string, args: unknown[]): boolean => {
        if (STEP_METHODS.has(method) && this.#scopes.getStore()?.kind !== "inside") run.beforeCall();
        // The calls of a run that is unwinding start no step.
        const isUnwinding = task.signal.aborted && !worker.isDead;
        return isUnwinding || this.#intercept(worker, scope, run, method, args);
      };
      const afterCall = <T>(method: string, name: unknown, result: T): T => {
        run.afterCall();
        if (FUNCTION_METHODS.has(method) && result instanceof StepPromise)
          this.sharedLock ??= run.sharedLockOf(result, String(name));
        return result;
      };
      const traceGroup = (
        name: unknown,
        { add, settled, results, cancel }: TaskGroup<unknown>,
      ): TaskGroup<unknown> => ({
        results,
        cancel: () => (mayCall("group.cancel", [name]) ? afterCall("group.cancel", name, cancel()) : never()),
        add: (...args) => (mayCall("group.add", args) ? afterCall("group.add", args[0], add(...args)) : never()),
        settled: () => (mayCall("group.settled", [name]) ? afterCall("group.settled", name, settled()) : never()),
      });
      const get = (_: unknown, method: string | symbol): unknown => {
        const member: unknown = Reflect.get(task, method);
        if (method === "attempt" || method === "state") run.maySkipSteps = true;
        if (method === "attempt" && this.plan.isVaried && !worker.isNext) return task.attempt + 1;
        if (typeof member !== "function" || typeof method !== "string") return member;
        return (...args: unknown[]): unknown => {
          if (method === "group") return traceGroup(args[0], Reflect.apply(member, task, args));
          if (!mayCall(method, args)) return never();
          const caller = this.#scopes.getStore();
          if (caller?.kind === "inside") this.#observeOutput(caller, method, args);
          const successor = caller?.kind === "inside" ? run.successor : undefined;
          const forwarded: unknown = successor && Reflect.get(successor, method);
          const result: unknown = Reflect.apply(typeof forwarded === "function" ? forwarded : member, task, args);
          afterCall(method, args[0], result);
          if (method === "receiveRequest" && result instanceof StepPromise) {
            interceptAnswers(result, (answer, value) => mayCall(answer, [args[0], value]));
          }
          if (method !== "patched" && method !== "hasStep") return result;
          const patch = `${method} ${String(args[0])} of ${label}`;
          this.patches.set(patch, result === true);
          return this.plan.patches?.get(patch) ?? result;
        };
      };
      this.#add(`task ${label}`);
      try {
        const result = await this.#scopes.run(scope, handler, input, new Proxy<Context>(task, { get }));
        run.onReturn();
        return result;
      } catch (error) {
        scope.hasThrown = true;
        throw error;
      } finally {
        if (!this.#survives(worker, `before ${label} ends`)) await never();
      }
    };
  }

  /** Replaces the function among the arguments, and returns whether the call may proceed. */
  #intercept(worker: TracedWorker, scope: Scope, run: HandlerRun, method: string, args: unknown[]): boolean {
    if (worker.isDead || this.size > this.#maxSize) return false;
    if (this.#scopes.getStore()?.kind === "inside") return true;
    const [name, given] = args;
    const subject = `${method} ${typeof name === "string" ? JSON.stringify(name) : show(name)}`;
    const call = `${numbered(scope, subject)} of ${scope.label}`;
    const isStep = FUNCTION_METHODS.has(method);
    if ((isStep || method === "onCancel") && typeof given === "function") {
      const body = run.register(isStep ? "step" : "onCancel", call, given as StepFunction);
      args[1] = async (step: RunningStep) => {
        const label = `${this.#identify(subject, step.key, scope.label)} of ${scope.label}`;
        const inside: Scope = { label, kind: "inside", counts: new Map(), key: step.key };
        const result = await this.#execute(worker, String(name), inside, () => body(this.#observing(step, inside)));
        if (isStep) run.onResult(call);
        return result;
      };
      Object.assign(args[1] as StepFunction, { [WRAPPED]: given });
    }
    if (method === "effect")
      this.observed.add({ kind: "argument", subject: `${subject} of ${scope.label}`, pendingIn: scope.label }, given);
    if (method === "continueWith") {
      this.size += 1;
      this.#effects.delete(scope.label);
      this.entityCalls.forget(scope.label);
      this.replays.forget(scope.label);
      return this.#survives(worker, `before ${scope.label} continues`);
    }
    if (!STEP_METHODS.has(method)) return true;
    this.#add(call);
    if (!this.#survives(worker, `before ${call}`)) return false;
    if (WAIT_METHODS.has(method)) this.observed.addOnce("wait", call, given);
    else if (OUTPUT_METHODS.has(method)) this.observed.addOnce("argument", call, given);
    else this.observed.calls.add(call);
    return true;
  }

  /** Wraps the context of a step. */
  #observing(step: RunningStep, scope: Scope): RunningStep {
    // Only the whole text is compared, because its entries depend on timing.
    const pipe: RunningStep["pipe"] = async (name, parts) => {
      const text = await step.pipe(name, parts);
      this.#observeOutput(scope, "append", [name, text]);
      return text;
    };
    const get = (_: unknown, method: string | symbol): unknown => {
      const member: unknown = Reflect.get(step, method);
      if (typeof member !== "function" || typeof method !== "string") return member;
      if (method === "pipe") return pipe;
      return (...args: unknown[]): unknown => {
        this.#observeOutput(scope, method, args);
        return Reflect.apply(member, step, args);
      };
    };
    return new Proxy<RunningStep>(step, { get });
  }

  #observeOutput(scope: Scope, method: string, [name, value]: readonly unknown[]): void {
    if (!OUTPUT_METHODS.has(method)) return;
    const subject = `${method} ${JSON.stringify(name)}`;
    this.observed.add({ kind: "output", subject, step: scope.label, call: numbered(scope, subject) }, value, scope.key);
  }

  async #execute(worker: TracedWorker, name: string, scope: Scope, run: () => unknown): Promise<unknown> {
    const { label } = scope;
    this.#add(label);
    if (!this.#survives(worker, `before ${label}`)) return await never();
    let actual: Execution;
    this.running.push(worker);
    this.observed.order.push(label);
    try {
      actual = { value: snapshot(await this.#scopes.run(scope, run)), at: this.elapsedMs };
    } catch (thrown) {
      scope.hasThrown = true;
      actual = { thrown, at: this.elapsedMs };
    }
    this.observed.order.push(label);
    if ("value" in actual)
      this.observed.add({ kind: "result", subject: `the result of ${label}` }, actual.value, scope.key);
    this.running.splice(this.running.indexOf(worker), 1);
    const { crash, deploy, unreliable } = this.plan;
    const pinned = worker.isNext ? deploy?.pinned : this.plan.pinned;
    const earlier = this.executions.get(label) ?? [];
    this.executions.set(label, [...earlier, actual]);
    if (earlier.some((each) => "value" in each)) this.repeated.push({ name, kind: "step", crash });
    const pointAfter = (ending: string): string => `after ${label} ${ending}, before that was stored`;
    const outcome = pinnedOutcome(actual, pinned?.get(label) ?? [], {
      count: earlier.length,
      unreliability: unreliable === undefined ? "lasting" : unreliable.get(label),
      losesFailure: crash === pointAfter("threw"),
    });
    this.#aheadMs += Math.max(0, outcome.at - this.elapsedMs);
    const point = pointAfter("thrown" in outcome ? "threw" : "ran");
    if (!this.#survives(worker, point)) return await never();
    if ("thrown" in outcome) throw outcome.thrown;
    return outcome.value;
  }

  #add(step: string): void {
    if (this.steps.has(step)) return;
    this.size += 1;
    if (this.plan.isVaried) this.#aheadMs += VARIED_STEP_MS;
    this.steps.add(step);
  }

  #survives(worker: TracedWorker, point: string, points = this.points): boolean {
    if (worker.isDead) return false;
    const isCrash = point === this.plan.crash && !points.has(point);
    points.add(point);
    if (isCrash) worker.kill();
    return !isCrash;
  }

  /** Numbers the IDs that share a label, in the order in which they appear. */
  #identify(label: string, id: string, owner = ""): string {
    const ids = this.#identities.get(owner + label) ?? [];
    if (!ids.includes(id)) ids.push(id);
    this.#identities.set(owner + label, ids);
    this.hasRepeatedNames ||= ids.length > 1;
    return withNumber(label, ids.indexOf(id) + 1);
  }
}

/** Wraps the methods of the request that `promise` will give, without subscribing to it. */
function interceptAnswers(
  promise: StepPromise<TaskRequest | null>,
  mayCall: (method: string, value: unknown) => boolean,
): void {
  const fulfil = promise.fulfil.bind(promise);
  promise.fulfil = (request: TaskRequest | null) =>
    fulfil(
      request && {
        ...request,
        reply: (value: unknown) => (mayCall("request.reply", value) ? request.reply(value) : never()),
        refuse: (reason: string) => (mayCall("request.refuse", reason) ? request.refuse(reason) : never()),
      },
    );
}

/** A killed process runs no further code, not even `finally`. */
function never(): Promise<never> {
  return new Promise(() => undefined);
}
