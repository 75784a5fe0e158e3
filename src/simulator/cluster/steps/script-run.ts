/** The handler of the workload's tasks: interprets a script, and records what each instruction does and returns. */
import { hasCode } from "../../../client/context/operation-context.ts";
import { QuorateError } from "../../../errors.ts";
import { NonRetryableError } from "../../../work/handlers/non-retryable.ts";
import type { ChildTaskType } from "../../../work/tasks/run/context.ts";
import type { RunningTask } from "../../../work/tasks/run/workflow-context.ts";
import { attemptOf } from "../../../work/tasks/worker/attempt/handler-context.ts";
import type { StepsPlan } from "../plan/steps-plan.ts";
import type { ClientContext } from "../recipes/client-context.ts";
import type { FlowInput, FlowResult, HandlerRun, Seen } from "./history.ts";
import type {
  CallInstruction,
  Instruction,
  RaceInstruction,
  ReceiveInstruction,
  Script,
  SleepInstruction,
  StepInstruction,
  TryInstruction,
  TypeName,
} from "./script.ts";

export const LIMIT_KEY = "k";
/** The message of an injected error is this, followed by the index of its execution. */
const INJECTED = "injected failure ";

export type FlowTypes = { readonly [name in TypeName]: ChildTaskType<FlowInput, FlowResult> };

export function stepsPlanOf({ shared }: ClientContext): StepsPlan {
  const { steps } = shared.plan;
  if (steps === undefined) throw new Error("the plan includes workflows but has no settings for steps");
  return steps;
}

export class ScriptRun {
  readonly #ctx: ClientContext;
  readonly #types: FlowTypes;
  readonly #task: RunningTask;
  readonly #debounced: FlowInput["debounced"];
  #latest: HandlerRun;

  constructor(ctx: ClientContext, types: FlowTypes, type: TypeName, input: FlowInput, task: RunningTask) {
    const { root, site, debounced } = input;
    const { id, attempt } = task;
    this.#ctx = ctx;
    this.#types = types;
    this.#task = task;
    this.#debounced = debounced;
    const run = { type, id, root, site, program: ctx.incarnation.name, attempt };
    this.#latest = this.#begin({ ...run, reached: new Map(), observations: [] });
    // A run that has read its signal is cached at fewer suspensions.
    if (stepsPlanOf(ctx).runCache !== undefined && this.#latest.index % 3 !== 0) this.#watchSignal();
  }

  #begin(given: Omit<HandlerRun, "index" | "fence" | "began">): HandlerRun {
    const { shared, incarnation } = this.#ctx;
    const [{ id, attempt }, fence] = [this.#task, this.#fence];
    const run = { ...given, index: shared.steps.runs.length, fence: Number(fence), began: shared.steps.timestamp() };
    shared.steps.runs.push(run);
    shared.work.began(incarnation, run.type, { id, attempt, fence, state: null }, this.#debounced);
    return run;
  }

  /** A handler that reads `task.fence` outside steps is not cached. */
  get #fence(): bigint {
    return (attemptOf(this.#task) as RunningTask).fence;
  }

  #watchSignal(): void {
    const { signal } = this.#task;
    signal.addEventListener("abort", () => {
      if (String(signal.reason).includes("is suspended")) this.#run.suspended = this.#ctx.shared.steps.timestamp();
    });
  }

  /** A run that continues under a new claim is checked like a replay that has seen the same, so stale results show. */
  get #run(): HandlerRun {
    const last = this.#latest;
    if (Number(this.#fence) === last.fence) return last;
    const seen = { reached: new Map(last.reached), observations: [...last.observations] };
    return (this.#latest = this.#begin({ ...last, ...seen, continues: last }));
  }

  async finish(script: Script): Promise<FlowResult> {
    try {
      await this.#sequence(script);
    } catch (error) {
      const { shared, incarnation } = this.#ctx;
      if (failureOf(error) === null && !endsRun(this.#task, error))
        shared.reportUnexpected(incarnation, `the handler of ${this.#run.id}`, error);
      throw withoutPaths(error);
    }
    return this.#result(this.#run.index);
  }

  async #sequence(script: Script): Promise<void> {
    for (const instruction of script) await this.#perform(instruction);
  }

  async #perform(instruction: Instruction): Promise<unknown> {
    const { kind } = instruction;
    if (kind === "all") return await Promise.all(instruction.branches.map((one) => this.#sequence(one)));
    if (kind === "sleep") return await this.#task.sleep(instruction.name, instruction.ms ?? 0);
    if (kind === "step") return this.#observe(instruction, await this.#step(instruction));
    if (kind === "call") return this.#observe(instruction, await this.#call(instruction));
    if (kind === "receive") return this.#observeMessage(instruction, await this.#receive(instruction), "timeout");
    if (kind === "race") return await this.#timeLimit(instruction);
    if (kind === "try") return await this.#recovered(instruction);
    throw new Error(`this workload cannot run a ${kind}: remove it from the productions in workload-scripts.ts`);
  }

  #observe({ label }: Instruction, seen: Seen): void {
    this.#run.observations.push({ label, seen });
  }

  async #recovered({ body, recovery = [] }: TryInstruction): Promise<void> {
    const [tried] = body as [Instruction];
    try {
      await this.#perform(tried);
    } catch (error) {
      const failure = failureOf(error);
      if (failure === null || endsRun(this.#task, error)) throw error;
      await this.#sequence(recovery);
      this.#observe(tried, failure);
    }
  }

  async #step({ name, label }: StepInstruction): Promise<Seen> {
    const { shared, random, incarnation } = this.#ctx;
    const { executions, stoppedClocks, timestamp } = shared.steps;
    const result = await this.#task.step(name, async ({ key }) => {
      const index = executions.length;
      const clockStopped = stoppedClocks.has(incarnation.name);
      executions.push({ index, run: this.#run, label, key, began: timestamp(), clockStopped });
      if (random.bernoulli(0.7)) await this.#ctx.sleep(shared.plan.holdMs);
      if (shared.faultsEnded || !random.bernoulli(stepsPlanOf(this.#ctx).failing)) return this.#result(index);
      const error = new (random.bernoulli(0.4) ? NonRetryableError : Error)(`${INJECTED}${index}`);
      throw withoutPaths(error);
    });
    return { kind: "result", execution: result.index };
  }

  async #call({ name, label, type = "flow", script, isKeyed }: CallInstruction): Promise<Seen> {
    const { id, root } = this.#run;
    const input = { script, root, site: { id, label } };
    const result = await this.#task.call(name, this.#types[type], input, isKeyed ? { key: LIMIT_KEY } : {});
    return { kind: "child result", run: result.index };
  }

  #receive({ label, name, timeoutMs }: ReceiveInstruction): Promise<unknown> {
    this.#run.reached.set(label, this.#ctx.shared.steps.timestamp());
    return this.#task.receive(name, timeoutMs === undefined ? {} : { timeoutMs });
  }

  async #timeLimit({ branches, isImplicit }: RaceInstruction): Promise<void> {
    const [receive, { name, ms = 0 }] = branches.flat() as [ReceiveInstruction, SleepInstruction];
    const members = [this.#receive(receive), this.#task.sleep(name, ms)];
    this.#observeMessage(receive, await (isImplicit ? Promise.race(members) : this.#task.race(members)), "lost race");
  }

  #observeMessage(receive: ReceiveInstruction, message: unknown, otherwise: "timeout" | "lost race"): void {
    const { name } = receive;
    this.#observe(
      receive,
      typeof message === "number" ? { kind: "message", name, message } : { kind: otherwise, name },
    );
  }

  #result(index: number): FlowResult {
    return { index, ballast: this.#ctx.random.bernoulli(0.15) ? "x".repeat(stepsPlanOf(this.#ctx).ballast) : "" };
  }
}

/** Whether a call was rejected because the handler's run has ended. */
export function endsRun({ signal }: Pick<RunningTask, "signal">, error: unknown): boolean {
  if (!(error instanceof QuorateError) || hasCode(error, "INVALID_ARGUMENT", "MALFORMED")) return false;
  return error.code === "ABORTED" || (signal.reason instanceof QuorateError && signal.reason.code === error.code);
}

/** A stack is stored, and its paths would make a seed's run depend on the directory. */
function withoutPaths(error: unknown): unknown {
  return Object.assign(error as Error, { stack: (error as Error).message });
}

/** Returns null if no step or call of this workload may throw the error. */
function failureOf(error: unknown): Seen | null {
  if (error instanceof QuorateError && hasCode(error, "TASK_FAILED", "TASK_CANCELLED", "TASK_UNKNOWN")) {
    return { kind: "child error", code: error.code, text: error.message };
  }
  const { message = "" } = Object(error) as { readonly message?: string };
  return message.startsWith(INJECTED) ? { kind: "failure", execution: Number(message.slice(INJECTED.length)) } : null;
}
