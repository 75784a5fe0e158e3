/** Submits the tasks of a trial, sends the messages that they wait for, and finds tasks for each call to act on. */
import type {
  QuorateError,
  SubmitOptions,
  TaskCountOptions,
  TaskHandle,
  TaskReference,
  TaskSubmission,
  TaskSummary,
} from "../../../../src/index.ts";
import type { SeededRandom } from "../../../../src/server/consensus/random.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { CURRENT } from "../../../upgrades/releases.ts";
import { History } from "../history.ts";
import { type Workflow, workflowOf } from "./features.ts";
import type { Fleet } from "./fleet.ts";
import { FEW, MANY, randomFor } from "./plan.ts";
import { type Client, type Family, type FamilyInput, type Trial, TYPES, type TypeName } from "./trial.ts";

export interface Kind {
  /** It fails until the operator retries or rewinds it. */
  readonly isBroken?: boolean;
  /** It runs only the script of a child. */
  readonly isShort?: boolean;
  /** They replace the drawn options. */
  readonly options?: SubmitOptions;
}

export const UNFINISHED = ["blocked", "waiting", "running"] as const;

/** Returns a handler for the documented rejections of a call. */
export function except(...codes: string[]): (error: QuorateError) => undefined {
  return (error) => {
    if (!codes.includes(error.code)) throw error;
  };
}

export class Operator {
  readonly trial: Trial;
  readonly fleet: Fleet;
  readonly client: Client;
  /** Reads without latency. */
  readonly observer: Client;
  /** Each call gets its own. */
  random: SeededRandom;
  /** The calls that are waiting for a task. */
  readonly waiters: Set<string> = new Set();
  readonly #narrow: Workflow;
  #workflows = 0;

  constructor(trial: Trial, fleet: Fleet) {
    this.trial = trial;
    this.fleet = fleet;
    this.random = randomFor(trial.plan.seed, "operator");
    this.client = trial.connect("operator", pick(this.random, [0, 0, 2, 10]));
    this.observer = trial.connect("observer", 0);
    this.#narrow = workflowOf(trial.plan, FEW);
  }

  /** Registers a family, and returns what to submit for it. */
  prepare({ isBroken, isShort, options: given }: Kind): TaskSubmission<FamilyInput> {
    const { trial } = this;
    const isWide = !isShort && this.#workflows++ === 0 && trial.has("many children");
    const history = new History(isWide ? workflowOf(trial.plan, MANY) : this.#narrow);
    if (!isBroken) history.retries.push({ time: 0, from: undefined });
    const options =
      given ??
      trial.submitOptions(
        this.random,
        trial.families.flatMap(({ task }) => task ?? []),
      );
    const family = trial.families.push({ history, options, submittedAt: trial.now, repeatsFrom: [] }) - 1;
    return {
      ...options,
      input: { family, ...(isShort ? { child: this.#narrow.short, site: "short" } : { round: 0 }) },
    };
  }

  /** Records that a prepared submission has succeeded. */
  accept({ input, ...options }: TaskSubmission<FamilyInput>, { type, id }: TaskReference): void {
    (this.trial.families[input.family] as Family).task = { type, id };
    this.trial.note(`submitted ${type} ${id}, family ${input.family}, ${JSON.stringify(options)}`);
    for (const name of Object.keys(options)) this.trial.use(`SubmitOptions.${name}`);
  }

  /** A worker's client submits, so that `eagerStart` applies. */
  async submit(kind: Kind, type: TypeName = "flow"): Promise<TaskHandle<string> | undefined> {
    const submission = this.prepare(kind);
    const { input, ...options } = submission;
    const handle = await this.fleet.oldest.client.types[type]
      .submit(input, options)
      .catch(except("QUEUE_FULL", "TASK_UNKNOWN"));
    if (handle) this.accept(submission, handle);
    return handle && this.handle(handle);
  }

  async submitAll(type: TypeName, count: number, kind: Kind): Promise<boolean> {
    const submissions = Array.from({ length: count }, () => this.prepare({ ...kind, isShort: true }));
    const handles = await this.client.types[type].submitAll(submissions).catch(except("QUEUE_FULL", "TASK_UNKNOWN"));
    for (const [index, each] of submissions.entries()) if (handles) this.accept(each, handles[index] as TaskReference);
    return handles !== undefined;
  }

  handle({ type, id }: TaskReference): TaskHandle<string> {
    return this.client.types[type as TypeName].handle(id);
  }

  async list(filter: TaskCountOptions, types: readonly TypeName[] = TYPES): Promise<TaskSummary[]> {
    return (await Promise.all(types.map((type) => Array.fromAsync(this.observer.types[type].list(filter))))).flat();
  }

  /** Returns a task that matches, usually a workflow. If there is none, it submits one and waits for that. */
  async find(filter: TaskCountOptions, kind: Kind = {}): Promise<TaskHandle<string> | undefined> {
    const types = this.random.bernoulli(0.7) ? (["flow"] as const) : TYPES;
    let found = await this.list(filter, types);
    if (found.length === 0) {
      await this.submit({ options: this.plainOptions(), ...kind });
      await this.until(async () => (found = await this.list(filter, types)).length > 0, 40_000);
    }
    const parents = found.filter(({ waitingFor }) => waitingFor?.some(({ child }) => child));
    return found.length === 0
      ? undefined
      : this.handle(pick(this.random, parents.length > 0 && this.random.bernoulli(0.6) ? parents : found));
  }

  /** Draws options with which a task is due at once, cannot expire, and is no duplicate. */
  plainOptions(): SubmitOptions {
    const {
      unique: _unique,
      debounce: _debounce,
      after: _after,
      join: _join,
      queueMs: _queueMs,
      delayMs: _delayMs,
      ...options
    } = this.trial.submitOptions(this.random);
    return options;
  }

  /** Returns the families in which the task has run. */
  familiesOf({ id }: TaskReference): Family[] {
    return this.trial.families.filter(({ history }) => history.runs.some(({ taskId }) => taskId === id));
  }

  /** Removes the cause of a task's failure, before it is retried. */
  repair(task: TaskReference): void {
    this.trial.hastened.add(task.id);
    this.trial.failed.delete(task.id);
    for (const { history } of this.familiesOf(task))
      history.retries.push({ time: history.note("REPAIR"), from: undefined });
  }

  /** Releases before 0.13 refuse the option. */
  checkpointChoice(): { readonly keepCheckpoint?: boolean } {
    return this.trial.library.checkout === CURRENT ? { keepCheckpoint: this.random.bernoulli(0.5) } : {};
  }

  /** Passes time and sends the awaited messages, until the condition holds or the time is up. */
  async until(condition: () => Promise<boolean>, maxMs: number): Promise<boolean> {
    const start = this.trial.now;
    while (!(await condition())) {
      if (this.trial.now - start > maxMs) return false;
      for (const task of await this.list({ stage: "suspended" }, ["flow"])) {
        for (const { kind, name } of task.waitingFor ?? []) {
          if (kind === "receive")
            await this.handle(task).send(name, "awaited").catch(except("TASK_FINISHED", "TASK_UNKNOWN"));
        }
      }
      await this.observer.sleep(Math.min(2_000, 400 + (this.trial.now - start) / 4));
    }
    return true;
  }
}
