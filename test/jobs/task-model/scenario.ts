/** Generates random combinations of task options, workers and operator actions, and runs them in virtual time. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { snooze } from "../../../src/client/context/snooze.ts";
import { addClient, type TestClient } from "../program.ts";

export const RETRY_MS = 400;
export const SNOOZE_MS = 900;
export const WINDOW_MS = 2_000;
const DEBOUNCE_MS = 700;
/** The input of submissions that are replaced or rolled back. */
const NEVER_RUNS = -1;

const optional = <T>(arbitrary: fc.Arbitrary<T>) => fc.option(arbitrary, { nil: undefined, freq: 2 });
const between = (min: number, max: number) => fc.integer({ min, max });

const task = fc.record({
  submitAt: fc.oneof(fc.constant(0), between(0, 8_000)),
  key: fc.constantFrom(undefined, "a", "a", "b/c"),
  priority: fc.constantFrom(0, 3, 5, 5, 9, 9),
  delayMs: optional(between(1, 6_000)),
  attempts: optional(between(1, 3)),
  /** Selects dependencies among the tasks that are submitted earlier. */
  after: fc.oneof(fc.constant<number[]>([]), fc.array(fc.nat(), { maxLength: 2 })),
  join: fc.constantFrom("all" as const, "settled" as const),
  /** The number of attempts that throw. */
  failures: fc.constantFrom(0, 0, 0, 1, 2, 3),
  /** The number of the attempt that snoozes once before it runs. */
  snoozesIn: fc.constantFrom(undefined, undefined, undefined, 1, 2),
  runMs: fc.constantFrom(20, 300, 1_200, 4_000),
  /** A debounced submission replaces two others, and a transaction follows one that rolls back. */
  via: fc.constantFrom("submit", "submit", "submit", "debounce", "transaction"),
  /** When it is purged if it is blocked or waiting, counted from the submission of its last dependent. */
  purgeAfterMs: fc.oneof({ arbitrary: fc.constant(undefined), weight: 4 }, between(1, 3_000)),
});

export const scenarios = fc.record({
  seed: fc.nat(),
  concurrency: optional(between(1, 3)),
  rate: optional(between(1, 3)),
  attempts: between(1, 3),
  /** The concurrency of each worker. */
  workers: fc.array(between(1, 3), { minLength: 1, maxLength: 3 }),
  tasks: fc.array(task, { minLength: 1, maxLength: 24, size: "max" }),
  /** A schedule with `overlap: "skip"`, for a second task type whose first attempts fail. */
  schedule: optional(
    fc.record({ runMs: between(20, 2_500), triggersAfterMs: fc.array(between(1, 2_000), { maxLength: 4 }) }),
  ),
  pause: optional(fc.record({ at: between(0, 8_000), forMs: between(100, 9_000) })),
  /** Each deploy drains a worker or closes its client, and starts its replacement after a while. */
  deploys: fc.array(
    fc.record({
      closes: fc.boolean(),
      afterMs: between(0, 6_000),
      timeoutMs: optional(between(1, 500)),
      downMs: between(0, 3_000),
    }),
    { maxLength: 3 },
  ),
});

export type Scenario = typeof scenarios extends fc.Arbitrary<infer T> ? T : never;

export interface Run {
  readonly attempt: number;
  readonly start: number;
  end: number;
  /** Whether its client was closed while it ran. */
  isClosed?: boolean;
  outcome: "done" | "threw" | "snoozed" | "aborted";
}

/** A time interval in virtual ms. */
export interface Span {
  readonly start: number;
  end: number;
}

export type History = Awaited<ReturnType<typeof runScenario>>;

export async function runScenario(scenario: Scenario) {
  const world = new MemoryWorld(scenario.seed);
  const now = (): number => world.timeline.now;
  const { q, sleep } = addClient(world);
  const tasks = scenario.tasks
    .toSorted((a, b) => a.submitAt - b.submitAt)
    .map((given, index) => ({
      ...given,
      id: `t${index}-`,
      delayMs: given.via === "debounce" ? Math.max(given.delayMs ?? 0, DEBOUNCE_MS) : given.delayMs,
      purge: null as (Span & { readonly count: number }) | null,
      after: index === 0 ? [] : [...new Set(given.after.map((n) => n % index))],
      submitted: { start: 0, end: 0 } as Span,
      finishedAt: 0,
      runs: [] as Run[],
    }));
  const { concurrency, rate, attempts } = scenario;
  const options = {
    attempts,
    retry: { baseMs: RETRY_MS, factor: 1 },
    perKey: {
      ...(concurrency === undefined ? {} : { concurrency }),
      ...(rate === undefined ? {} : { rate: { limit: rate, windowMs: WINDOW_MS } }),
    },
  };
  const workers: (Span & { readonly concurrency: number; readonly runs: Run[] })[] = [];
  /** The IDs of the tasks that ran with the input `NEVER_RUNS`. */
  const forbiddenRuns: string[] = [];
  // A simulated clock starts when its client is created, so all clients are created now.
  const clients = [...scenario.workers, ...scenario.deploys].map(() => addClient(world));
  const startWorker = (slots: number) => {
    const client = clients[workers.length] as TestClient;
    const record = { start: now(), end: Number.POSITIVE_INFINITY, concurrency: slots, runs: [] as Run[] };
    workers.push(record);
    const definition = client.q.tasks.define(
      "job",
      async (index: number, { id, attempt, signal }) => {
        if (index === NEVER_RUNS) return void forbiddenRuns.push(id);
        const { runs, runMs, failures, snoozesIn } = tasks[index] as (typeof tasks)[number];
        const run: Run = { attempt, start: now(), end: Number.POSITIVE_INFINITY, outcome: "aborted" };
        runs.push(run);
        record.runs.push(run);
        await Promise.race([client.sleep(runMs), new Promise((done) => signal.addEventListener("abort", done))]);
        run.end = now();
        run.isClosed = signal.reason?.code === "SESSION_CLOSED";
        signal.throwIfAborted();
        if (attempt === snoozesIn && !runs.some(({ outcome }) => outcome === "snoozed")) {
          run.outcome = "snoozed";
          snooze(SNOOZE_MS);
        }
        run.outcome = attempt <= failures ? "threw" : "done";
        if (run.outcome === "threw") throw new Error("injected failure");
      },
      options,
    );
    return { client, record, worker: definition.start({ concurrency: slots }).on("failed", () => undefined) };
  };
  const running = scenario.workers.map(startWorker);
  const type = q.tasks.type<number, void>("job", options);

  type Task = (typeof tasks)[number];
  let sharedKeyDueAt = 0;
  const submitOne = async (task: Task, index: number) => {
    const after = task.after.map((other) => type.handle((tasks[other] as Task).id));
    const { id, key, priority, delayMs, join, via } = task;
    const given = Object.entries({ key, priority, delayMs, attempts: task.attempts, after, join });
    const own = Object.fromEntries(given.filter(([, value]) => value !== undefined));
    task.submitted.start = now();
    if (via === "submit") return await type.submit(index, { ...own, id });
    if (via === "transaction") {
      const rolledBack = q.transaction(async (tx) => {
        for (const each of [id, `x${id}`]) await tx.on(type).submit(NEVER_RUNS, { ...own, id: each });
        throw new Error("injected failure");
      });
      await assert.rejects(rolledBack, { code: "TRANSACTION_ABORTED" });
      return await q.transaction((tx) => tx.on(type).submit(index, { ...own, id }));
    }
    // A debounce key whose task is due starts a new task.
    const debounce = { key: now() > sharedKeyDueAt ? "shared" : id, windowMs: DEBOUNCE_MS };
    const first = await type.submit(NEVER_RUNS, { debounce, key: "a", priority: 0 });
    await sleep(DEBOUNCE_MS / 4);
    await type.submit(NEVER_RUNS, { debounce, after, join: "settled" });
    task.submitted.start = now();
    const handle = await type.submit(index, { ...own, debounce });
    assert.deepEqual([first.duplicate, handle.duplicate, handle.id], [false, true, first.id]);
    if (debounce.key === "shared") sharedKeyDueAt = now() + (delayMs ?? 0);
    task.id = handle.id;
    return handle;
  };
  const purge = async (task: Task, afterMs: number): Promise<void> => {
    await sleep(afterMs);
    const start = now();
    const count = await type.purge({ state: ["blocked", "waiting"], prefix: task.id });
    task.purge = { start, end: now(), count };
  };
  const submit = async (): Promise<void> => {
    const finished: Promise<unknown>[] = [];
    for (const [index, task] of tasks.entries()) {
      if (task.submitAt > now()) await sleep(task.submitAt - now());
      const handle = await submitOne(task, index);
      task.submitted.end = now();
      const recordEnd = (): number => (task.finishedAt = now());
      finished.push(handle.result().then(recordEnd, recordEnd));
      // A dependency must exist when its dependent is submitted.
      for (const [at, other] of tasks.entries()) {
        const lastUse = Math.max(
          at,
          tasks.findLastIndex(({ after }) => after.includes(at)),
        );
        if (lastUse === index && other.purgeAfterMs !== undefined) finished.push(purge(other, other.purgeAfterMs));
      }
    }
    await Promise.all(finished);
  };
  const paused: Span[] = [];
  const pause = async (): Promise<void> => {
    if (scenario.pause === undefined) return;
    await sleep(scenario.pause.at);
    await type.pause();
    const start = now();
    await sleep(scenario.pause.forMs);
    paused.push({ start, end: now() });
    await type.resume();
  };
  const deploy = async (): Promise<void> => {
    for (const { afterMs, closes, timeoutMs, downMs } of scenario.deploys) {
      await sleep(afterMs);
      const { client, worker, record } = running.shift() as (typeof running)[number];
      record.end = now();
      await (closes ? client.q.close() : worker.drain(timeoutMs === undefined ? {} : { timeoutMs })).catch((error) => {
        if (error.code !== "TIMEOUT") throw error;
      });
      await sleep(downMs);
      running.push(startWorker(record.concurrency));
    }
  };
  const [scheduled] = await world.runUntil(Promise.all([runSchedule(world, scenario), submit(), pause(), deploy()]));
  await world.advance(2 * WINDOW_MS);
  const statusOf = ({ id }: Task) =>
    type
      .handle(id)
      .status()
      .catch((error) => ({ state: error.code }));
  const statuses = await world.runUntil(Promise.all(tasks.map(statusOf)));
  const counts = await world.runUntil(type.counts());
  await world.runUntil(Promise.all(running.map(({ worker }) => worker.drain())));
  const entries = await world.runUntil(Array.fromAsync(q.kv.range({ prefix: "task/job//" })));
  const keys = entries.map(({ key }) => key.slice("task/job//".length));
  return { scenario, tasks, workers, paused, statuses, counts, keys, forbiddenRuns, scheduled };
}

/** Runs two schedulers. Returns the interval from the first start to the last end of each of the schedule's tasks. */
async function runSchedule(world: MemoryWorld, { schedule }: Scenario): Promise<Span[]> {
  if (schedule === undefined) return [];
  const clients = [addClient(world), addClient(world)] as const;
  const [{ q, sleep }] = clients;
  const spans = new Map<string, Span>();
  const definition = q.tasks.define(
    "tick",
    async (_, { id, attempt }) => {
      const span = spans.get(id) ?? { start: world.timeline.now, end: 0 };
      spans.set(id, span);
      await sleep(schedule.runMs / 2);
      span.end = world.timeline.now;
      if (attempt === 1) throw new Error("injected failure");
    },
    { retry: { baseMs: RETRY_MS, factor: 1 } },
  );
  definition.start({ concurrency: 4 }).on("failed", () => undefined);
  const stop = new AbortController();
  const schedulers = clients.map((client) => client.q.schedules.run({ signal: stop.signal }));
  await q.schedules.put("single", { everyMs: 1_000, task: "tick", missed: "all", overlap: "skip" });
  const trigger = async (afterMs: number): Promise<void> => {
    await sleep(afterMs);
    await Promise.all(clients.map((client) => client.q.schedules.trigger("single")));
  };
  await Promise.all([sleep(7_000), ...schedule.triggersAfterMs.map(trigger)]);
  stop.abort();
  await Promise.all(schedulers);
  return [...spans.values()];
}
