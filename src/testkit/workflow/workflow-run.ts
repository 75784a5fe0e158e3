/**
 * Runs a workflow once on a cluster of its own, and replaces its worker if that is killed. While every task waits, the
 * clients' wall clocks jump to the next due time, so a month costs no more than a second.
 */

import type { Quorate } from "../../api/quorate.ts";
import * as is from "../../shared/arguments/rules.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { TaskDetails } from "../../work/tasks/admin/listing/status.ts";
import { isAmbiguity } from "../../work/tasks/format/ambiguity.ts";
import { childTypeOf } from "../../work/tasks/run/steps/children.ts";
import type { RunningTaskHandler } from "../../work/tasks/run/workflow-context.ts";
import type { TaskType } from "../../work/tasks/task-type.ts";
import type { TaskDefinition, TaskOptions } from "../../work/tasks/tasks.ts";
import { invalid } from "../options.ts";
import type { TestCluster } from "../test-cluster.ts";
import type { VirtualDate } from "../virtual-date.ts";
import { retryRefusalOf, watchOwners } from "./ambiguities.ts";
import { OutsideSubmissions } from "./submissions.ts";
import type { Plan, Trace } from "./trace.ts";
import { tracedHooks } from "./traced-hooks.ts";
import type { DefineWorkflow, WorkflowCheckOptions, WorkflowOutcome } from "./types.ts";
import { differs, type Unfinished } from "./verdicts.ts";

const SESSION_TTL_MS = 2_000;
const CONCURRENCY = 16;
const MIN_JUMP_MS = 1_000;
/** How long the store must be unchanged before a jump, so that no notification is in flight. */
const SETTLE_MS = 300;
const MIN_STRIDE_MS = 50;
const MAX_STRIDE_MS = 10_000;
/** How long nothing must have been due or running before a workflow counts as stuck, in virtual ms. */
const STUCK_MS = 300_000;
/** Virtual time follows real time for this long in a step's function, which may be waiting for real IO. */
const REAL_TIME_MS = 2_000;
const TICK_MS = 5;
/** A running worker notices a jump within this time. */
const NOTICE_MS = 61_000;
/** Handlers that wait in their worker each need a slot. */
const WAITING_CONCURRENCY = 256;
const VARIED_SHIFT_MS = 61_001;

/** By task type. A run throws the first run's errors again, whose classes `define` may since have created anew. */
const errorKeys = new Map<string, WeakMap<object, readonly string[]>>();

type Task = TaskDetails<unknown> & { readonly id: string; readonly type: string };

export interface Ending<Out> {
  readonly outcome: WorkflowOutcome<Out> | Unfinished;
  /** The type of a task whose last attempt the crash has used. */
  readonly exhausted?: string | undefined;
  /** Why each task has failed, including children. */
  readonly failures: readonly string[];
  /** Why a plain retry of the failed workflow would be refused. */
  readonly retryRefusal?: string | undefined;
  readonly strides: number;
}

export interface Run<Out = unknown> extends Ending<Out> {
  readonly trace: Trace;
}

export type Runner = (plan: Plan) => Promise<Run>;

export interface RunSettings<In, Out>
  extends Required<
    Pick<WorkflowCheckOptions<In, Out>, "input" | "drive" | "maxSteps" | "timeoutMs" | "deploy" | "classes" | "hooks">
  > {
  readonly define: DefineWorkflow<In, Out>;
}

export class WorkflowRun<In, Out> {
  readonly #cluster: TestCluster;
  readonly #trace: Trace;
  readonly #settings: RunSettings<In, Out>;
  readonly #date: VirtualDate | null;
  readonly #clients: Quorate[] = [];
  readonly #sleeps = new Set<{ readonly dueAt: number; readonly wake: () => void }>();
  readonly #submissions = new OutsideSubmissions();
  #ambiguity: string | undefined;
  #shiftMs = 0;

  constructor(cluster: TestCluster, trace: Trace, settings: RunSettings<In, Out>, date: VirtualDate | null) {
    this.#cluster = cluster;
    this.#trace = trace;
    this.#settings = settings;
    this.#date = date;
    trace.clock = () => Math.floor(cluster.now + this.#shiftMs);
  }

  async run(): Promise<Ending<Out>> {
    const { input, drive, maxSteps, timeoutMs } = this.#settings;
    const { isVaried, deploy, replays, maxStrides = Number.POSITIVE_INFINITY } = this.#trace.plan;
    const [cluster, trace, endAt] = [this.#cluster, this.#trace, nodeClock.now() + timeoutMs];
    using submissions = this.#submissions;
    const startsNext = deploy?.at === "start";
    if (isVaried) await this.#vary(startsNext);
    const { q, workflow, types } = await this.#connect("client", startsNext);
    if (deploy?.at === "crash") {
      const next = await this.#connect("client", true);
      types.push(...next.types.filter(({ name }) => !types.some((type) => type.name === name)));
    }
    const now = (): number => q.store.clock.wallClock();
    const sleep = (ms: number): Promise<void> =>
      new Promise((wake) => this.#sleeps.add({ dueAt: now() + is.duration(ms, "sleep", "ms"), wake }));
    const handle = await cluster.play(workflow.submit(input));
    const driver: { isDone: boolean; failure?: string } = { isDone: false };
    void (async () => await drive(handle, sleep))()
      .catch((error: unknown) => (driver.failure = `drive() threw ${String(error)}`))
      .finally(() => (driver.isDone = true));
    let { worker } = await this.#connect("worker", startsNext);
    let [seenRevision, changedAt, busyAt] = [0, cluster.now, cluster.now];
    for (let strides = 0; ; strides++) {
      if (worker.isDead) ({ worker } = await this.#connect("worker", deploy !== undefined));
      const tasks = await cluster.play(tasksOf(types));
      submissions.requireNone(handle.id);
      const stopped = tasks.find((task) => task.postponed?.code === "CHANGED_PATH");
      if (stopped !== undefined) {
        const when = deploy === undefined ? "in a replay" : "after a deploy";
        throw differs(
          when,
          `a task of ${JSON.stringify(stopped.type)} waits on a changed path`,
          `Reason: ${stopped.postponed?.message}`,
        );
      }
      const exhausted = tasks.find(
        (task) => task.state === "failed" && task.reason.startsWith("its worker crashed"),
      )?.type;
      const failures = tasks.flatMap((task) => (task.state === "failed" ? [`${task.type}: ${task.reason}`] : []));
      const ambiguity = this.#ambiguity ?? failures.find(isAmbiguity);
      if (ambiguity !== undefined) throw differs("with its timing", "a worker can refuse one of its calls", ambiguity);
      const ending = { exhausted, failures, strides };
      const unfinished = (reason: string): Ending<Out> => ({ outcome: { state: "unfinished", reason }, ...ending });
      const dueTimes = tasks.map((task) => trace.replays.waitsUntil(task.id) ?? dueTimeOf(task));
      const dueAt = Math.min(...dueTimes, ...[...this.#sleeps].map((each) => each.dueAt));
      // The tasks were read one by one, so they count only if nothing has changed meanwhile.
      const { revision } = cluster;
      const isQuiet = revision === seenRevision;
      if (!isQuiet) [seenRevision, changedAt] = [revision, cluster.now];
      if (!isQuiet || Number.isFinite(dueAt)) busyAt = cluster.now;
      else if (driver.isDone && driver.failure === undefined) {
        const outcome = outcomeOf(await cluster.play(handle.status({ details: true })));
        if (outcome?.state === "failed") {
          const retryRefusal = await cluster.play(retryRefusalOf(childTypeOf(workflow).typeContext, handle.id));
          return { outcome, retryRefusal, ...ending };
        }
        if (outcome !== null) return { outcome, ...ending };
      }
      if (driver.failure !== undefined) return unfinished(driver.failure);
      if (strides > maxStrides) return unfinished(describe(tasks));
      if (trace.size > maxSteps)
        return unfinished(
          `it exceeded maxSteps (${maxSteps}) at ${[...trace.steps].at(-1)}; end it in drive(), or raise the limit`,
        );
      if (nodeClock.now() > endAt)
        return unfinished(
          `${describe(tasks)} after timeoutMs (${timeoutMs}) of real time; its last step was ${[...trace.steps].at(-1)}`,
        );
      if (cluster.now - busyAt > STUCK_MS)
        return unfinished(`${describe(tasks)}; send each message in drive(), and define each child type`);
      const isIdle = isQuiet && dueAt > now() && tasks.some(({ state }) => state === "waiting");
      if (isIdle && !trace.onIdle(worker)) continue;
      // Replacing a worker makes it notice a jump at once, but would interrupt the handlers that wait in it.
      const queued = replays === "never" ? tasks.filter(({ state }) => state !== "running") : [];
      const jumpMs = Math.min(dueAt, ...queued.map((task) => dueTimeOf(task) - NOTICE_MS)) - now();
      if (isQuiet && Number.isFinite(dueAt) && jumpMs > MIN_JUMP_MS && cluster.now - changedAt > SETTLE_MS) {
        this.#jump(jumpMs);
        changedAt = cluster.now;
        if (replays === "never") trace.replays.onJump();
        else for (const start of worker.starts) start();
      }
      for (const each of this.#sleeps) {
        if (each.dueAt > now()) continue;
        this.#sleeps.delete(each);
        trace.observed.order.push("drive");
        each.wake();
      }
      const strideMs = Math.min(
        MAX_STRIDE_MS,
        (cluster.now - changedAt) / 2,
        dueAt === 0 ? MAX_STRIDE_MS : dueAt - now(),
      );
      await cluster.advance(Math.max(MIN_STRIDE_MS, strideMs));
      while (trace.running.includes(worker) && !worker.isDead && cluster.now - changedAt < REAL_TIME_MS) {
        await new Promise<void>((resolve) => nodeClock.after(TICK_MS, resolve, true));
        await cluster.advance(TICK_MS);
      }
    }
  }

  /** Moves the time, and uses up a process and a revision. */
  async #vary(isNext: boolean): Promise<void> {
    this.#jump(VARIED_SHIFT_MS);
    const { q } = await this.#connect("client", isNext);
    await this.#cluster.play(q.kv.put("checkWorkflow", ""));
    await this.#cluster.play(q.kv.delete("checkWorkflow"));
  }

  #jump(ms: number): void {
    this.#shiftMs += ms;
    for (const q of this.#clients) this.#cluster.program(q).shiftWallClock(this.#shiftMs);
  }

  /** Starts a process, and lets the application define its task types there. */
  async #connect(role: "client" | "worker", isNext: boolean) {
    const q = await this.#cluster.connect({ sessionTtlMs: SESSION_TTL_MS, classes: this.#settings.classes });
    const date = this.#date;
    if (date !== null) q.store.clock.runHandler = (run) => date.run(run);
    this.#clients.push(q);
    this.#jump(0);
    const killed = Promise.withResolvers<void>();
    const worker = {
      isDead: false,
      isNext,
      starts: [] as (() => void)[],
      kill: (): void => {
        worker.isDead = true;
        this.#cluster.program(q).kill();
        killed.resolve();
      },
    };
    q.tasks.setHooks(tracedHooks(this.#settings.hooks, this.#trace, worker, killed.promise));
    this.#trace.entityCalls.watch(q, worker);
    const types: TaskDefinition<unknown, unknown>[] = [];
    const define = q.tasks.define.bind(q.tasks);
    const typeOf = q.tasks.type.bind(q.tasks) as (...args: unknown[]) => TaskType<unknown, unknown>;
    const defineTraced = (
      name: string,
      handler: RunningTaskHandler<unknown, unknown>,
      options?: TaskOptions,
    ): unknown => {
      const report = (message: string): void => void (this.#ambiguity ??= `${name}: ${message}`);
      const watched: typeof handler = (input, task) => handler(input, watchOwners(task, report));
      const traced = this.#submissions.wrap(
        name,
        this.#trace.wrap(worker, name, watched, options?.perKey !== undefined),
      );
      const concurrency = this.#trace.plan.replays === "never" ? WAITING_CONCURRENCY : CONCURRENCY;
      const type = define(name, traced, options);
      const keys = errorKeys.get(name) ?? new WeakMap();
      errorKeys.set(name, keys);
      type.childType.typeContext.errors.shareKeys(keys);
      const work = type.work.bind(type);
      const start = (): void => void work(traced, { concurrency, replace: true }).on("failed", () => undefined);
      worker.starts.push(start);
      types.push(type);
      if (role === "worker") start();
      type.start = type.work = (): never => {
        throw invalid(`checkWorkflow starts the workers of ${JSON.stringify(name)} itself; only define the type`);
      };
      return this.#submissions.watch(type);
    };
    Object.assign(q.tasks, {
      define: defineTraced,
      type: (...args: unknown[]) => this.#submissions.watch(typeOf(...args)),
    });
    const version = isNext ? "deploy" : "define";
    const workflow = (this.#settings[version] as DefineWorkflow<In, Out>)(q, (name, key) => {
      if (!worker.isDead) this.#trace.record(name, key);
    });
    if (!types.some((type) => Object.is(type, workflow))) {
      throw invalid(
        `checkWorkflow: ${version} must return the result of q.tasks.define(), on the client that it is given`,
      );
    }
    return { q, workflow, types, worker };
  }
}

async function tasksOf(types: readonly TaskDefinition<unknown, unknown>[]): Promise<Task[]> {
  const tasks: Task[] = [];
  for (const type of types) {
    for await (const { id, state } of type.list()) {
      if (state === "done") continue;
      const details: TaskDetails<unknown> = await type.handle(id).status({ details: true });
      tasks.push(Object.assign(details, { id, type: type.name }));
    }
  }
  return tasks;
}

/** Returns 0 for a task that needs no time to pass, and `Infinity` for one that time does not affect. */
function dueTimeOf(task: Task): number {
  if (task.state === "running" || task.stage === "ready") return 0;
  return task.dueAt ?? Number.POSITIVE_INFINITY;
}

function outcomeOf<Out>(task: TaskDetails<Out>): WorkflowOutcome<Out> | null {
  if (task.state === "done") return { state: "done", result: task.result };
  if (task.state === "failed") return { state: "failed", reason: task.reason };
  return task.state === "cancelled" ? { state: "cancelled" } : null;
}

function describe(tasks: readonly Task[]): string {
  const open = tasks
    .filter((task) => outcomeOf(task) === null)
    .map((task) => {
      const waits =
        task.state === "waiting"
          ? task.waitingFor?.map(({ kind, name }) => `${kind} ${JSON.stringify(name)}`)
          : undefined;
      return `${task.type} is ${task.state}${waits === undefined ? "" : ` for ${waits.join(" and ")}`}`;
    });
  return [...new Set(open)].join(", ") || "drive() has not returned";
}
