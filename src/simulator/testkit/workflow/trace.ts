/**
 * Wraps the handlers of one run: records their steps and side effects, and kills their worker at the chosen point. The
 * promises of steps are returned untouched, because subscribing to one tells the task that the handler awaits it.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { createHash } from "node:crypto";
import { inspect, isDeepStrictEqual } from "node:util";
import type { TaskContext } from "../../../client/work/tasks/steps/attempt-context.ts";
import type { TaskStepContext } from "../../../client/work/tasks/steps/context.ts";
import type { RepeatedEffect } from "./types.ts";

const STEP_METHODS = new Set(["step", "sleep", "receive", "call", "spawn", "publish", "append"]);
const MAX_LABEL_LENGTH = 60;

type Execution = { readonly value: unknown } | { readonly thrown: unknown };
type StepFunction = (step: TaskStepContext) => unknown;

export interface TracedWorker {
  readonly isDead: boolean;
  kill(): void;
}

export interface Plan {
  readonly crash: string | null;
  /** What the steps gave in the first run. It replaces what they give now, so that random results take the same path. */
  readonly pinned?: ReadonlyMap<string, readonly Execution[]>;
  /** The steps that throw even without a crash. The error of any other is not replaced. Default: all. */
  readonly unreliable?: ReadonlySet<string>;
}

/** One call of a handler or of a step's function. */
interface Scope {
  readonly label: string;
  readonly kind: "inside" | "outside";
  readonly counts: Map<string, number>;
}

export class Trace implements Disposable {
  readonly steps: Set<string> = new Set();
  readonly points: Set<string> = new Set();
  readonly executions: Map<string, Execution[]> = new Map();
  readonly repeated: RepeatedEffect[] = [];
  /** The workers of the step functions that are running. */
  readonly running: TracedWorker[] = [];
  /** Describes the first side effect that was repeated with another key. */
  changedEffect: string | null = null;
  hasRepeatedNames = false;
  /** Grows with each new step, task and continuation. */
  size = 0;
  readonly #plan: Plan;
  readonly #maxSize: number;
  readonly #scopes = new AsyncLocalStorage<Scope>();
  readonly #identities = new Map<string, string[]>();
  /** The keys of the side effects of each scope. */
  readonly #effects = new Map<string, Map<string, string>>();

  constructor(plan: Plan, maxSize: number) {
    this.#plan = plan;
    this.#maxSize = maxSize;
  }

  [Symbol.dispose](): void {
    this.#scopes.disable();
  }

  record(name: string, key: unknown): void {
    const scope = this.#scopes.getStore();
    if (scope === undefined) return;
    const effects = this.#effects.get(scope.label) ?? new Map<string, string>();
    const effect = numbered(scope, JSON.stringify(name));
    const [before, now] = [effects.get(effect), show(key)];
    this.#effects.set(scope.label, effects.set(effect, now));
    if (before === undefined) return;
    this.repeated.push({ name, kind: scope.kind, crash: this.#plan.crash });
    if (before !== now)
      this.changedEffect ??= `the side effect ${effect} in ${scope.label} ran with the key ${before}, and again with ${now}`;
  }

  wrap<In, Context extends TaskContext>(
    worker: TracedWorker,
    type: string,
    handler: (input: In, task: Context) => unknown,
  ): (input: In, task: Context) => Promise<unknown> {
    return async (input, task) => {
      // IDs differ between runs, so a task is identified by its input.
      const label = this.#identify(`${type}(${shorten(show(input))})`, task.id);
      const scope: Scope = { label, kind: "outside", counts: new Map() };
      const get = (_: unknown, method: string | symbol): unknown => {
        const member: unknown = Reflect.get(task, method);
        if (typeof member !== "function" || typeof method !== "string") return member;
        // The calls of a run that is unwinding start no step.
        return (...args: unknown[]): unknown =>
          (task.signal.aborted && !worker.isDead) || this.#intercept(worker, scope, method, args)
            ? Reflect.apply(member, task, args)
            : never();
      };
      this.#add(`task ${label}`);
      try {
        return await this.#scopes.run(scope, handler, input, new Proxy<Context>(task, { get }));
      } finally {
        if (!this.#survives(worker, `before ${label} ends`)) await never();
      }
    };
  }

  /** Replaces the function among the arguments, and returns whether the call may proceed. */
  #intercept(worker: TracedWorker, scope: Scope, method: string, args: unknown[]): boolean {
    if (worker.isDead || this.size > this.#maxSize) return false;
    if (this.#scopes.getStore()?.kind === "inside") return true;
    const [name, run] = args;
    if ((method === "step" || method === "onCancel") && typeof run === "function") {
      args[1] = (step: TaskStepContext) => {
        const label = `${this.#identify(`${method} ${JSON.stringify(name)}`, step.key, scope.label)} of ${scope.label}`;
        return this.#execute(worker, String(name), label, () => (run as StepFunction)(step));
      };
    }
    if (method === "continueWith") {
      this.size += 1;
      this.#effects.delete(scope.label);
      return this.#survives(worker, `before ${scope.label} continues`);
    }
    if (!STEP_METHODS.has(method)) return true;
    const label = `${numbered(scope, `${method} ${JSON.stringify(name)}`)} of ${scope.label}`;
    this.#add(label);
    return this.#survives(worker, `before ${label}`);
  }

  async #execute(worker: TracedWorker, name: string, label: string, run: () => unknown): Promise<unknown> {
    this.#add(label);
    if (!this.#survives(worker, `before ${label}`)) return await never();
    let actual: Execution;
    this.running.push(worker);
    try {
      actual = { value: snapshot(await this.#scopes.run({ label, kind: "inside", counts: new Map() }, run)) };
    } catch (thrown) {
      actual = { thrown };
    }
    this.running.splice(this.running.indexOf(worker), 1);
    const { crash, pinned, unreliable } = this.#plan;
    const earlier = this.executions.get(label) ?? [];
    this.executions.set(label, [...earlier, actual]);
    if (earlier.some((each) => "value" in each)) this.repeated.push({ name, kind: "step", crash });
    const isNewError = "thrown" in actual && unreliable?.has(label) === false;
    const first = isNewError ? undefined : pinned?.get(label);
    const outcome = first?.[earlier.length] ?? first?.at(-1) ?? actual;
    const point = `after ${label} ${"thrown" in outcome ? "threw" : "ran"}, before that was stored`;
    if (!this.#survives(worker, point)) return await never();
    if ("thrown" in outcome) throw outcome.thrown;
    return outcome.value;
  }

  #add(step: string): void {
    if (!this.steps.has(step)) this.size += 1;
    this.steps.add(step);
  }

  #survives(worker: TracedWorker, point: string): boolean {
    if (worker.isDead) return false;
    const isCrash = point === this.#plan.crash && !this.points.has(point);
    this.points.add(point);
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

export function show(value: unknown): string {
  const limits = { depth: null, maxArrayLength: null, maxStringLength: null, breakLength: Number.POSITIVE_INFINITY };
  return inspect(value, { ...limits, compact: true, sorted: true });
}

function shorten(text: string): string {
  if (text.length <= MAX_LABEL_LENGTH) return text;
  return `${text.slice(0, MAX_LABEL_LENGTH)}… ${createHash("sha256").update(text).digest("hex").slice(0, 8)}`;
}

function numbered({ counts }: Scope, label: string): string {
  const count = (counts.get(label) ?? 0) + 1;
  counts.set(label, count);
  return withNumber(label, count);
}

function withNumber(label: string, count: number): string {
  return count === 1 ? label : `${label} #${count}`;
}

/** Copies plain data, because a fake service may change an object after it has returned it. */
function snapshot(value: unknown): unknown {
  try {
    const copy = structuredClone(value);
    return isDeepStrictEqual(copy, value) ? copy : value;
  } catch {
    return value;
  }
}

/** A killed process runs no further code, not even `finally`. */
function never(): Promise<never> {
  return new Promise(() => undefined);
}
