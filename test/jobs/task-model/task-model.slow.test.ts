/**
 * A model-based test of task options in random combinations. The model predicts each task's attempts and outcome, and
 * when it may and must start. Each check compares it with the recorded handler runs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import {
  type History,
  RETRY_MS,
  type Run,
  runScenario,
  SNOOZE_MS,
  type Span,
  scenarios,
  WINDOW_MS,
} from "./scenario.ts";

type Task = History["tasks"][number];

/** The time that a change takes to reach the workers: a few round trips, a reused listing and a standby resolver. */
const PROPAGATION_MS = 600;
/** The time from a claim to the start of its handler. */
const START_MS = 50;

test("every option holds in random combinations of key, priority, delay, rate, attempts, dependencies, debounce, transactions, purge, pause and drain", async () => {
  const property = fc.property(scenarios, async (scenario) => {
    const history = await runScenario(scenario);
    checkOutcomes(history);
    assert.deepEqual(history.forbiddenRuns, [], "no replaced or rolled-back input runs");
    checkPurges(history);
    checkNoOverlap(history);
    checkEarliestStarts(history);
    checkKeyLimits(history);
    checkPriorities(history);
    checkNoIdleWorker(history);
    const isKeptForRetry = (key) =>
      key.startsWith("outcomes/") && history.keys.includes(`n/failed/${key.split("/")[1]}`);
    assert.deepEqual(
      history.keys.filter((key) => !/^(?:[tnwo]\/|debounce\/|activity$|g\/d$)/.test(key) && !isKeptForRetry(key)),
      [],
      "only outcomes and markers remain",
    );
  });
  await fc.assert(property, { numRuns: Number(process.env["QUORATE_TASK_SCENARIOS"] ?? 40), endOnFailure: true });
});

/** Only attempts that threw and last ones that `close()` ended are counted, and a task runs only if its dependencies allow it. */
function checkOutcomes({ scenario, tasks, statuses, counts }: History): void {
  const states: string[] = [];
  for (const [index, { id, after, join, failures, attempts = scenario.attempts, runs, purge }] of tasks.entries()) {
    const mayStart = join === "settled" || after.every((other) => states[other] === "done");
    if (purge?.count === 1) {
      assert.deepEqual(statuses[index], { state: "TASK_UNKNOWN" }, id);
      assert.ok(mayStart || runs.length === 0, `${id} ran although a dependency did not succeed`);
      states.push("purged");
      continue;
    }
    const isCut = ({ attempt, isClosed }: Run): boolean => attempt === attempts && isClosed === true;
    const expected = {
      state: mayStart && failures < attempts && !runs.some(isCut) ? "done" : "failed",
      attempts: mayStart ? Math.min(failures + 1, attempts) : 0,
    };
    states.push(expected.state);
    assert.partialDeepStrictEqual(statuses[index], expected, `${id}: ${JSON.stringify([statuses[index], runs])}`);
    let attempt = 1;
    for (const run of runs) {
      assert.equal(run.attempt, attempt, `${id}: ${JSON.stringify(runs)}`);
      if (run.outcome === "done" || run.outcome === "threw" || isCut(run)) attempt += 1;
    }
    assert.equal(attempt - 1, expected.attempts, id);
  }
  const [done, failed] = ["done", "failed"].map((wanted) => states.filter((state) => state === wanted).length);
  assert.deepEqual(counts, { blocked: 0, waiting: 0, running: 0, done, failed, cancelled: 0 });
}

/** A purge deletes a task unless it is running or has finished. The task then does not run, and leaves no key. */
function checkPurges({ tasks, keys }: History): void {
  for (const { id, purge, runs, finishedAt } of tasks) {
    if (purge === null) continue;
    if (purge.count === 0) {
      const wasHeld = runs.some(({ start, end }) => start < purge.end + START_MS && purge.start < end + START_MS);
      assert.ok(wasHeld || finishedAt < purge.end + START_MS, `${id} was not purged at ${purge.start}`);
      continue;
    }
    assert.equal(purge.count, 1, id);
    assert.ok(
      runs.every(({ end, outcome }) => end <= purge.end && outcome !== "done"),
      `${id} ran during or after its purge`,
    );
    assert.deepEqual(
      keys.filter((key) => key.split("/").includes(id)),
      [],
      `${id} was purged`,
    );
  }
}

function checkNoOverlap({ scenario, scheduled }: History): void {
  if (scenario.schedule === undefined) return;
  assert.ok(scheduled.length >= 2, "the schedule continues after a task has finished");
  for (const [at, { start }] of scheduled.entries()) {
    assert.ok(start >= (scheduled[at - 1]?.end ?? 0), `scheduled tasks overlap: ${JSON.stringify(scheduled)}`);
  }
}

function checkEarliestStarts({ tasks, paused }: History): void {
  for (const { id, submitted, delayMs = 0, after, runs } of tasks) {
    for (const [index, { start }] of runs.entries()) {
      // Wall clocks count whole milliseconds.
      assert.ok(start + 1 >= submitted.start + delayMs, `${id} started before its delay ended`);
      for (const other of after) {
        assert.ok(start >= (tasks[other]?.runs.at(-1)?.end ?? 0), `${id} started before t${other} finished`);
      }
      const previous = runs[index - 1];
      const backoffMs = { threw: RETRY_MS / 2, snoozed: SNOOZE_MS, done: 0, aborted: 0 }[previous?.outcome ?? "done"];
      assert.ok(start + 1 >= (previous?.end ?? 0) + backoffMs, `${id} started again too early`);
      assert.ok(!paused.some((span) => start > span.start + START_MS && start < span.end), `${id} started in a pause`);
    }
  }
}

function checkKeyLimits({ scenario, tasks }: History): void {
  const { concurrency = Number.POSITIVE_INFINITY, rate } = scenario;
  for (const [key, group = []] of Map.groupBy(tasks, (task) => task.key)) {
    if (key === undefined) continue;
    const runs = group.flatMap((task) => task.runs).sort((a, b) => a.start - b.start);
    for (const [first, { start }] of runs.entries()) {
      assert.ok(runningAt(start, runs) <= concurrency, `too many tasks of ${key} ran at ${start}`);
      if (rate === undefined) continue;
      for (let last = first; last < runs.length; last++) {
        // The first and the last window may be partly outside the span.
        const wholeWindows = Math.floor((last - first) / rate) - 1;
        const spanMs = (runs[last] as Run).start - start;
        assert.ok(
          spanMs + START_MS >= wholeWindows * WINDOW_MS,
          `${last - first + 1} starts of ${key} in ${spanMs} ms`,
        );
      }
    }
  }
}

/** No task starts while a more urgent one is ready and could have started instead. */
function checkPriorities(history: History): void {
  const { tasks, scenario } = history;
  const hasLimits = scenario.concurrency !== undefined || scenario.rate !== undefined;
  for (const task of tasks) {
    for (const [index, { start }] of task.runs.entries()) {
      for (const urgent of tasks.filter(({ priority }) => priority < task.priority)) {
        // A task that has started before keeps its key's concurrency slot.
        const competes = urgent.key === undefined || !hasLimits || (urgent.key === task.key && index === 0);
        // A retry that finds the rate window full is admitted anew, and a task admitted before it may start meanwhile.
        const isReadmitted = urgent.key !== undefined && scenario.rate !== undefined;
        const waits = readySpans(history, urgent)
          .slice(0, isReadmitted ? 1 : undefined)
          .some((span) => span.start + PROPAGATION_MS < start && start + START_MS < span.end);
        assert.ok(!(competes && waits), `${task.id} started at ${start} while ${urgent.id} was ready`);
      }
    }
  }
}

/** A ready task starts soon if a worker has capacity and its key's limits allow it. */
function checkNoIdleWorker(history: History): void {
  const { tasks, workers, paused, scenario } = history;
  const { concurrency = Number.POSITIVE_INFINITY, rate } = scenario;
  for (const task of tasks) {
    const sameKey = task.key === undefined ? [] : tasks.filter((other) => other !== task && other.key === task.key);
    const canStart = (at: number): boolean =>
      runningAt(at, paused) === 0 &&
      workers.some((worker) => runningAt(at, [worker]) === 1 && runningAt(at, worker.runs) < worker.concurrency) &&
      sameKey.filter(({ runs, finishedAt }) => (runs[0]?.start ?? at) < at && at < finishedAt).length < concurrency;
    // A rate window can end as late as a second after its length, because leases expire periodically.
    const allowedMs = 2 * PROPAGATION_MS + (task.key !== undefined && rate !== undefined ? WINDOW_MS + 1_000 : 0);
    const starts = sameKey.flatMap(({ runs }) => runs.map(({ start }) => start));
    for (const { start, end } of readySpans(history, task)) {
      for (let at = start, since = start; at < end; at += 10) {
        const usedRate = rate !== undefined && starts.some((other) => other >= at && other < at + 10);
        if (usedRate || !canStart(at)) since = at;
        assert.ok(at - since <= allowedMs, `${task.id} could have started between ${since} and ${at}`);
      }
    }
  }
}

/** Returns the intervals in which a task waited for nothing but a worker and its key's limits. */
function readySpans({ tasks, workers, paused }: History, { submitted, delayMs = 0, after, runs }: Task): Span[] {
  let readyAt = Math.max(submitted.end + delayMs, ...after.map((other) => tasks[other]?.finishedAt ?? 0));
  return runs.map((run) => {
    // Only workers move a task towards the queue, and they do not promote delayed tasks during a pause.
    const resumed = [...paused.map(({ end }) => end), ...workers.map(({ start }) => start)].filter(
      (at) => at <= run.start && (runningAt(at - 1, paused) > 0 || runningAt(at - 1, workers) === 0),
    );
    const span = { start: Math.max(readyAt, ...resumed), end: run.start };
    readyAt = run.end + { threw: RETRY_MS, snoozed: SNOOZE_MS, done: 0, aborted: 0 }[run.outcome];
    return span;
  });
}

function runningAt(at: number, spans: readonly Span[]): number {
  return spans.filter(({ start, end }) => start <= at && at < end).length;
}
