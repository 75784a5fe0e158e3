/**
 * Twenty workers run a task graph while workers and members are repeatedly killed and paused. The tests check that
 * every result is correct, every effect is applied exactly once, no checkpoint regresses, and no queue state is left
 * behind.
 *
 * QUORATE_TASKS (default 1000) sets the number of tasks, and QUORATE_CHAOS_SEED sets the random seed. Faults continue
 * until all tasks have finished. A long run exceeds the per-file time limit of `npm test`, so start it directly:
 *
 *     QUORATE_TASKS=100000 node --test test/server/chaos/tasks.extended.test.ts
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/api/connect.ts";
import type { Quorate } from "../../../src/api/quorate.ts";
import { hasCode, isRetryable } from "../../../src/client/context/operation-context.ts";
import type { TaskHandle } from "../../../src/work/tasks/handle.ts";
import type { SubmitOptions, TaskType } from "../../../src/work/tasks/tasks.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { seeded } from "../../support/seeded.ts";
import { missingTarget } from "../../support/target.ts";
import { FAULTS } from "./nemesis.ts";
import { AttemptLog } from "./tasks/attempt-log.ts";
import { Fleet } from "./tasks/fleet.ts";
import { GROUP_SIZE } from "./tasks/messages.ts";

const TASKS = Number(process.env["QUORATE_TASKS"] ?? 1_000);
const PROCESSES = 4;
const WORKERS_PER_PROCESS = 5;
const CONCURRENCY = 8;
const TTL_MS = 3_000;
/** The number of task groups that are in flight concurrently. */
const CONCURRENT_GROUPS = 40;
/**
 * The minimum delay between two worker faults, and between the cluster's recovery and the next member fault. Each
 * process start takes seconds of CPU time, so a long run uses a longer delay to leave most of the CPU to the tasks.
 */
const FAULT_INTERVAL_MS = TASKS < 10_000 ? 1_500 : 6_000;
/**
 * The time limit, on a busy machine, for the sessions of killed workers to expire and for other workers to finish their
 * tasks.
 */
const CLEANUP_WITHIN_MS = 180_000;

const skip = missingTarget();

describe(`${TASKS} tasks under kill -9 and SIGSTOP of workers and members`, {
  skip,
  timeout: 600_000 + 100 * TASKS,
}, () => {
  const random = seeded();
  const attemptLog = new AttemptLog();
  const results: (number | null)[] = Array.from({ length: TASKS }, () => null);
  const totals = new Map<number, number>();
  let memberFaults = 0;
  let cluster: ClusterUnderTest;
  let fleet: Fleet;
  let q: Quorate;

  before(async () => {
    assert.ok(TASKS >= GROUP_SIZE, `QUORATE_TASKS is ${TASKS}: use a number of at least ${GROUP_SIZE}`);
    console.log(`chaos seed ${random.seed}`);
    cluster = await ClusterUnderTest.start();
    q = await connect(cluster.endpoints);
    const { endpoints } = cluster;
    const settings = { endpoints, workers: WORKERS_PER_PROCESS, capacity: CONCURRENCY, ttlMs: TTL_MS };
    const checkpointed = Promise.withResolvers<void>();
    fleet = new Fleet(settings, (message) => {
      attemptLog.record(message);
      if (message.type === "checkpoint") checkpointed.resolve();
    });
    // Random kills might never interrupt a running task. The first process therefore blocks after its first checkpoint,
    // so that killing it interrupts a task at any machine speed.
    fleet.add({ stall: true });
    await fleet.ready();
    assert.deepEqual(fleet.unexpectedExits, []);
    const finished = new AbortController();
    const startedAt = performance.now();
    const work = runAllTasks().finally(() => finished.abort());
    await Promise.race([checkpointed.promise, work]);
    await fleet.replace(0);
    for (let index = 1; index < PROCESSES; index++) fleet.add();
    await Promise.all([work, injectMemberFaults(finished.signal), injectWorkerFaults(finished.signal)]);
    console.log(`${TASKS} tasks in ${((performance.now() - startedAt) / 1_000).toFixed(1)} s`);
    await cluster.ready();
  });

  after(async () => {
    fleet?.kill();
    await q?.close({ timeoutMs: 5_000 });
    await cluster?.stop();
  });

  /**
   * Runs all tasks in concurrent groups. Submits each group's tasks and a dependent task that sums them, and waits for
   * the results.
   */
  async function runAllTasks(): Promise<void> {
    const square = q.tasks.type<number, number>("chaos/square");
    const total = q.tasks.type<null, number>("chaos/total");
    let next = 0;
    const run = async (): Promise<void> => {
      while (next < TASKS) {
        const first = next;
        next += GROUP_SIZE;
        const numbers = Array.from({ length: Math.min(GROUP_SIZE, TASKS - first) }, (_, index) => first + index);
        const parts = await Promise.all(numbers.map((n) => submitWithRetry(square, n, { id: `n${n}` })));
        const sum = await submitWithRetry(total, null, { id: `sum${first}`, after: parts });
        for (const [index, part] of parts.entries()) results[first + index] = await part.result();
        totals.set(first, await sum.result());
      }
    };
    await Promise.all(Array.from({ length: CONCURRENT_GROUPS }, run));
  }

  /**
   * Submits a task, retrying after a retryable error, an unknown outcome or a lost session. This is safe because there
   * is at most one task per ID.
   */
  async function submitWithRetry<In>(
    type: TaskType<In, number>,
    input: In,
    options: SubmitOptions,
  ): Promise<TaskHandle<number>> {
    for (;;) {
      try {
        return await type.submit(input, options);
      } catch (error) {
        if (!isRetryable(error) && !hasCode(error, "OUTCOME_UNKNOWN", "SESSION_LOST")) throw error;
        await delay(50);
      }
    }
  }

  async function injectMemberFaults(signal: AbortSignal): Promise<void> {
    for (let round = random.below(FAULTS.length); !signal.aborted; round++) {
      const fault = FAULTS[round % FAULTS.length];
      assert.ok(fault !== undefined);
      console.log(`${fault.name}: ${await fault.inject(cluster, random)}`);
      memberFaults += 1;
      await cluster.ready();
      await delay(FAULT_INTERVAL_MS + random.below(FAULT_INTERVAL_MS), undefined, { signal }).catch(() => undefined);
    }
  }

  async function injectWorkerFaults(signal: AbortSignal): Promise<void> {
    for (let round = 0; !signal.aborted; round++) {
      await fleet.ready();
      await delay(FAULT_INTERVAL_MS + random.below(FAULT_INTERVAL_MS), undefined, { signal }).catch(() => undefined);
      assert.deepEqual(fleet.unexpectedExits, []);
      const index = random.below(PROCESSES);
      if (round % 3 === 2) {
        const resume = fleet.pause(index);
        await delay(TTL_MS / 2 + random.below(2 * TTL_MS));
        resume();
      } else {
        await fleet.replace(index);
      }
    }
  }

  test("every task returns the correct result, including the dependent tasks that sum a group", () => {
    const wrong = results.flatMap((result, n) => (result === n * n ? [] : [`${n}: ${result}`]));
    assert.deepEqual(wrong.slice(0, 10), [], `${wrong.length} wrong`);
    assert.equal(totals.size, Math.ceil(TASKS / GROUP_SIZE));
    for (const [first, total] of totals) {
      const numbers = Array.from({ length: Math.min(GROUP_SIZE, TASKS - first) }, (_, index) => first + index);
      assert.equal(
        total,
        numbers.reduce((sum, n) => sum + n * n, 0),
      );
    }
  });

  test("every effect was applied exactly once", async () => {
    let count = 0;
    for await (const { key, value, version } of q.kv.range({ prefix: "chaos/effect/" })) {
      const n = Number(key.split("/").at(-1));
      assert.deepEqual([value, version], [String(n * n), 1], key);
      count += 1;
    }
    assert.equal(count, TASKS);
  });

  test("no checkpoint regressed", () => {
    const faults = attemptLog.violations();
    assert.deepEqual(faults.slice(0, 10), [], `${faults.length} faults`);
  });

  test("tasks of killed workers were retried and resumed from their checkpoints", (t) => {
    const { retries, resumed } = attemptLog;
    t.diagnostic(JSON.stringify({ tasks: TASKS, kills: fleet.kills, memberFaults, again: retries, wentOn: resumed }));
    assert.ok(fleet.kills > 1 && memberFaults > 0);
    // One task in 50 fails its first attempt by design, and the stalled process adds at least one retry.
    assert.ok(retries > TASKS / 50, `only ${retries} retries`);
    assert.ok(resumed > 0, "no task resumed from a checkpoint");
  });

  test("workers exit cleanly when drained, and no queue state is left behind", async () => {
    assert.deepEqual(fleet.unexpectedExits, []);
    const exits = await fleet.drain();
    assert.deepEqual([...new Set(exits)], ["exit code 0"]);
    for (const type of ["chaos/square", "chaos/total"]) {
      await eventually(
        `nothing is left of ${type}`,
        async () => {
          assert.deepEqual(await q.tasks.type(type).length(), { blocked: 0, waiting: 0, running: 0 });
          for (const kind of ["a/", "b/", "c/", "d/", "e/", "g/", "h/", "j/", "p/", "v/", "x/"]) {
            assert.equal(await q.kv.count({ prefix: `task/${type}//${kind}` }), 0, `${kind} of ${type}`);
          }
        },
        { withinMs: CLEANUP_WITHIN_MS },
      );
    }
  });
});
