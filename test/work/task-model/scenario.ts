/** Generates random combinations of task options, workers and operator actions, and runs them in virtual time. */
import fc from "fast-check";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { snooze } from "../../../src/client/context/snooze.ts";
import { addClient, type TestClient } from "../program.ts";

export const RETRY_MS = 400;
export const SNOOZE_MS = 900;
export const WINDOW_MS = 2_000;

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
});

export const scenarios = fc.record({
  seed: fc.nat(),
  concurrency: optional(between(1, 3)),
  rate: optional(between(1, 3)),
  attempts: between(1, 3),
  /** The concurrency of each worker. */
  workers: fc.array(between(1, 3), { minLength: 1, maxLength: 3 }),
  tasks: fc.array(task, { minLength: 1, maxLength: 24, size: "max" }),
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
      id: `t${index}`,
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
  // A simulated clock starts when its client is created, so all clients are created now.
  const clients = [...scenario.workers, ...scenario.deploys].map(() => addClient(world));
  const startWorker = (slots: number) => {
    const client = clients[workers.length] as TestClient;
    const record = { start: now(), end: Number.POSITIVE_INFINITY, concurrency: slots, runs: [] as Run[] };
    workers.push(record);
    const definition = client.q.tasks.define(
      "job",
      async (index: number, { attempt, signal }) => {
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

  const submit = async (): Promise<void> => {
    const finished: Promise<unknown>[] = [];
    for (const [index, task] of tasks.entries()) {
      if (task.submitAt > now()) await sleep(task.submitAt - now());
      const after = task.after.map((other) => type.handle(`t${other}`));
      const { id, key, priority, delayMs, join } = task;
      const given = Object.entries({ id, key, priority, delayMs, attempts: task.attempts, after, join });
      task.submitted.start = now();
      const handle = await type.submit(index, Object.fromEntries(given.filter(([, value]) => value !== undefined)));
      task.submitted.end = now();
      const recordEnd = (): number => (task.finishedAt = now());
      finished.push(handle.result().then(recordEnd, recordEnd));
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
  await world.runUntil(Promise.all([submit(), pause(), deploy()]));
  await world.advance(2 * WINDOW_MS);
  const statuses = await world.runUntil(Promise.all(tasks.map(({ id }) => type.handle(id).status())));
  const counts = await world.runUntil(type.counts());
  await world.runUntil(Promise.all(running.map(({ worker }) => worker.drain())));
  const entries = await world.runUntil(Array.fromAsync(q.kv.range({ prefix: "task/job//" })));
  const keys = entries.map(({ key }) => key.slice("task/job//".length));
  return { scenario, tasks, workers, paused, statuses, counts, keys };
}
