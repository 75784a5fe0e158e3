/** Runs the compiled program of each family, with the features that the grammar lacks. */
import { runInThisContext } from "node:vm";
import type {
  BatchContext,
  ChildOptions,
  RunningStep,
  RunningTask,
  TaskInBatch,
  TaskStepOptions,
} from "../../../../src/index.ts";
import { CHILD } from "../../../../src/work/tasks/run/steps/children.ts";
import { defineErrors, type Errors } from "../errors.ts";
import { type Host, Probe } from "../probe.ts";
import type { Program } from "../program.ts";
import { sourceOf } from "../source.ts";
import { CALL_OPTIONS, INTERRUPTIONS, PRELUDES, STEP_PRELUDES, type Workflow } from "./features.ts";
import type { Limits, Slots } from "./limits.ts";
import { drawnFrom, MANY, randomFor } from "./plan.ts";
import type { Client, Family, FamilyInput, Trial } from "./trial.ts";

type Compiled = (input: FamilyInput, task: RunningTask, probe: Probe) => Promise<string>;

export class Handlers {
  readonly #trial: Trial;
  readonly #limits: Limits;
  readonly #errors: Errors;
  readonly #compiled = new Map<Program, Compiled>();
  readonly #seen = new Map<string, Set<string>>();
  readonly #childOptions = new Map<string | undefined, ChildOptions>();
  readonly #preludes;
  readonly #stepPreludes;
  readonly #interruptions;
  readonly #callOptions;

  constructor(trial: Trial, limits: Limits) {
    this.#trial = trial;
    this.#limits = limits;
    this.#errors = defineErrors(trial.library.core.NonRetryableError);
    this.#preludes = drawnFrom(trial.plan, PRELUDES);
    this.#stepPreludes = drawnFrom(trial.plan, STEP_PRELUDES);
    this.#interruptions = drawnFrom(trial.plan, INTERRUPTIONS);
    this.#callOptions = drawnFrom(trial.plan, CALL_OPTIONS);
  }

  async run(client: Client, worker: Slots, input: FamilyInput, task: RunningTask): Promise<string> {
    const family = this.#trial.families[input.family] as Family;
    const { program } = family.history;
    if (!this.#compiled.has(program)) this.#compiled.set(program, runInThisContext(sourceOf(program)));
    const end = this.#limits.start(worker, task, family);
    try {
      const probe = this.#probe(client, input, task);
      await this.#prelude(input, task);
      // Otherwise each of many children would cause a replay of all calls.
      if (input.round === 0 && family.history.runs.length > MANY && family.history.runs.at(-2)?.taskId !== task.id)
        await client.sleep(400);
      const result = await (this.#compiled.get(program) as Compiled)(
        input,
        this.#withOptions(client, input, task),
        probe,
      );
      if (input.site?.endsWith(".1") && this.#trial.has("child fails late"))
        this.#failUntilRepaired(input, "child fails late");
      if (input.round !== 0 || !this.#trial.use("RunningTask.continueWith")) return result;
      return await task.continueWith({ family: input.family, child: (program as Workflow).short, site: "next" });
    } finally {
      end();
    }
  }

  async runBatch(
    client: Client,
    worker: Slots,
    items: readonly TaskInBatch<FamilyInput, string>[],
    batch: BatchContext,
  ): Promise<void> {
    const trial = this.#trial;
    const ends = items.map((item) => this.#limits.start(worker, item, trial.families[item.input.family] as Family));
    for (const name of Object.keys(trial.settings.batch)) trial.use(`BatchOptions.${name}`);
    try {
      await client.sleep(20);
      if (trial.has("RunningTask.heartbeat")) batch.heartbeat();
      for (const [index, item] of items.entries()) {
        const task = item as unknown as RunningTask;
        const probe = this.#probe(client, item.input, task);
        await this.#prelude(item.input, task);
        if (trial.has("RunningTask.effect")) item.effect(...probe.effect("item"));
        if (this.#isRare("TaskInBatch.snooze", item.id)) item.snooze(300);
        else if (this.#isRare("TaskInBatch.fail", item.id)) item.fail(new Error("injected <item>"));
        else item.complete(probe.result());
        // A settled item frees its slots before its batch ends.
        ends[index]?.();
      }
    } finally {
      for (const end of ends) end();
    }
  }

  #probe(client: Client, input: FamilyInput, task: RunningTask): Probe {
    const { history } = this.#trial.families[input.family] as Family;
    const { features } = history.program as Workflow;
    this.#trial.note(`${task.id} runs, attempt ${task.attempt}, ${JSON.stringify(input)}`);
    const host: Host = {
      history,
      errors: this.#errors,
      type: { name: `effects/${input.family}` },
      sleep: client.sleep,
      onFirstCall: (at) => this.#trial.use(features.get(history.instructionAt(at)?.label ?? -1) ?? ""),
    };
    return new Probe(host, input, task);
  }

  async #prelude(input: FamilyInput, task: RunningTask): Promise<void> {
    const trial = this.#trial;
    trial.failed.delete(task.id);
    for (const [name, run] of this.#preludes) {
      trial.use(name);
      await run(task, this.#isFirst(name, task.id));
    }
    for (const [name, create] of this.#interruptions) if (this.#isRare(name, task.id)) throw create(trial.library);
    if (input.site === "short") this.#failUntilRepaired(input);
    if (input.site?.endsWith(".0") && trial.has("child fails at once"))
      this.#failUntilRepaired(input, "child fails at once");
  }

  #failUntilRepaired({ family, site }: FamilyInput, dimension = ""): void {
    if (this.#trial.families[family]?.history.retries.length !== 0) return;
    this.#trial.use(dimension);
    throw this.#errors.create("nonRetryable", `injected <${site}>`);
  }

  #isFirst(dimension: string, id: string): boolean {
    const seen = this.#seen.get(dimension) ?? new Set();
    this.#seen.set(dimension, seen);
    return seen.size < seen.add(id).size;
  }

  /** Holds once for the first task, and then for ever fewer tasks. */
  #isRare(dimension: string, id: string): boolean {
    return (
      this.#isFirst(dimension, id) &&
      Number.isInteger(Math.cbrt(this.#seen.get(dimension)?.size ?? 0)) &&
      this.#trial.use(dimension)
    );
  }

  /** The members of a race must be the library's own promises, so only `spawn` wraps one. */
  #withOptions({ types }: Client, { family }: FamilyInput, task: RunningTask): RunningTask {
    const trial = this.#trial;
    const added = (method: "step" | "wait", given: object | undefined): object =>
      Object.assign(
        { ...given },
        ...this.#callOptions.map(([name, each]) => each[method] && trial.use(name) && each[method]),
      );
    const childOptions = ({ site }: FamilyInput): ChildOptions => {
      if (!this.#childOptions.has(site)) {
        const drawn = Object.entries(trial.submitOptions(randomFor(trial.plan.seed, `child at ${site}`)));
        this.#childOptions.set(site, Object.fromEntries(drawn.filter(([name]) => name in CHILD)));
      }
      return this.#childOptions.get(site) ?? {};
    };
    const methods = {
      step: (name: string, run: (step: RunningStep) => unknown, options?: TaskStepOptions) =>
        task.step(
          name,
          async (step) => {
            for (const [dimension, prelude] of this.#stepPreludes) if (trial.use(dimension)) await prelude(step);
            if (step.attempt > (options?.attempts ?? this.#limits.stepAttempts(task)))
              trial.report("limits: the attempts of a step", `${name} of ${task.id}`);
            return this.#limits.inStep(task, step, run);
          },
          added("step", options),
        ),
      effect: (key: string, value: string) => trial.use("RunningTask.effect") && task.effect(key, value),
      sleep: (name: string, ms: number) => task.sleep(name, ms, added("wait", {})),
      receive: (name: string, options?: object) => task.receive(name, added("wait", options)),
      call: (name: string, _: unknown, input: FamilyInput) =>
        task.call(
          `${name} ${input.site}`,
          name === "item" ? types.item : types.child,
          { ...input, family },
          childOptions(input),
        ),
      spawn: async (name: string, _: unknown, input: FamilyInput) => {
        const child = await task.spawn(name, types.child, { ...input, family }, childOptions(input));
        if (!name.startsWith("ChildHandle.send")) return child;
        await child.send("note", "from the parent").catch((error) => {
          if (!["TASK_FINISHED", "TASK_UNKNOWN"].includes(error.code)) throw error;
        });
        return child;
      },
    };
    return new Proxy(task, { get: (_, name) => Reflect.get(methods, name) ?? Reflect.get(task, name) });
  }
}
