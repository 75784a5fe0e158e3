/** Runs a generated import on the store in memory, and checks what its handlers and its operator have seen. */
import assert from "node:assert/strict";
import { Quorate } from "../../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../../src/client/connection/testing/memory-world.ts";
import { DEFAULT_LIMITS, limitRunCache } from "../../../../src/work/tasks/worker/shared/run-cache.ts";
import { clientOf } from "../../groups/fixture.ts";
import { type GroupPlan, type GroupProgram, rowsOf } from "./program.ts";

/** Exceeds the latencies between an event and the handler that notes it. */
const MARGIN_MS = 50;
const SILENT = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/**
 * Returns the names of the situations that the run has reached.
 * @param release the client class of an earlier release, which every other worker of the parent then uses
 */
export async function runGroupProgram(program: GroupProgram, seed: number, release?): Promise<Set<string>> {
  const world = new MemoryWorld(seed);
  const run = (promise) => world.runUntil(promise);
  const reached = new Set<string>();
  const connect = (Client = Quorate) => {
    const { store, process } = clientOf(world);
    store.faults.latencyMs = () => 0.5 + 1.5 * world.random.fraction();
    const sleep = (ms) => new Promise((resolve) => store.clock.after(ms, resolve));
    return { q: new Client(store, { sessionTtlMs: 2_000, logger: SILENT }), store, process, sleep };
  };
  const operator = connect();
  const now = () => operator.store.clock.wallClock();
  /** By row: when its handler last ended, or null while it runs. */
  const ends = new Map<string, number | null>();
  const times = { retried: Number.NaN, abort: Number.NaN, raced: Number.NaN };
  let [isRepaired, isReadable, isSwapped, deploys] = [false, false, false, seed];

  const members = connect();
  const member = async (row: string, task) => {
    ends.set(row, null);
    if (program.spawns) await task.spawn("mail", members.q.tasks.type("mail"), row, { delayMs: 1e9 });
    await members.sleep(program.groups.find(({ name }) => row.startsWith(name)).memberMs);
    ends.set(row, now());
    assert.ok(isRepaired || !program.hasFailures || Number(row.split(" ")[1]) % 3 > 0, "the row is broken");
    return row;
  };
  members.q.tasks.define("row", member, { attempts: 1 }).start({ concurrency: 4 }).on("failed", ignore);

  const startParent = () => {
    const isRelease = release !== undefined && deploys++ % 2 === 0;
    const client = connect(isRelease ? release : Quorate);
    if (program.cachesRuns) limitRunCache(client.store, { ...DEFAULT_LIMITS, minSteps: 1, maxAgeMs: 60_000 });
    const order = isSwapped ? program.groups.toReversed() : program.groups;
    const handler = async (_, task) => {
      const groupOf = ({ name }: GroupPlan) => task.group(name, client.q.tasks.type("row"));
      const load = async (plan: GroupPlan) => {
        for (let page = 0; page < plan.pages; page++) {
          const read = async () => {
            await client.sleep(plan.readMs);
            assert.ok(isReadable || page !== plan.unreadable, "the page is unreadable");
            return rowsOf(plan, page).map((input) => ({ input }));
          };
          await groupOf(plan).add(plan.hasOneName ? "page" : `page ${page}`, read, { attempts: 1 });
        }
      };
      if (program.isParallel) {
        for (const end of await Promise.allSettled(order.map(load))) if (end.status === "rejected") throw end.reason;
      } else for (const plan of order) await load(plan);
      const first = groupOf(program.groups[0]);
      let winner: string | undefined;
      if (program.limitMs !== undefined) {
        times.raced ||= now();
        const late = task.sleep("limit", program.limitMs);
        ({ winner } = await task.race({ late, settled: first.settled(), abort: task.receive("abort") }));
        if (winner !== "settled") await first.cancel();
      }
      const counts = [];
      for (const plan of program.groups) counts.push(await groupOf(plan).settled());
      const results = await task.step("results", () => Array.fromAsync(first.results()));
      return { winner, counts, results };
    };
    const worker = client.q.tasks.define("import", handler, { attempts: 20 }).start().on("failed", ignore);
    return { kill: () => client.process.kill(), drain: () => run(worker.drain({ timeoutMs: 50 })).catch(ignore) };
  };

  let parent = startParent();
  const task = await run(operator.q.tasks.type("import").submit(null));
  let isCancelled = false;
  for (const { kind, afterMs, downMs } of program.incidents) {
    await world.advance(afterMs);
    if (kind === "cancel") isCancelled ||= await run(task.cancel({ keepSteps: true, allDescendants: true }));
    else if (kind === "abort") {
      const isSent = await run(task.send("abort", true)).catch(except("TASK_FINISHED"));
      if (isSent) times.abort ||= now();
    } else if (kind === "retry") {
      isRepaired = true;
      for (const { name } of program.groups) {
        if (await run(task.group(name).retryFailed()).catch(except("FAILED_PRECONDITION"))) times.retried = now();
      }
    } else {
      await parent[kind === "kill" ? "kill" : "drain"]();
      await world.advance(downMs);
      if (kind === "swap") isSwapped = !isSwapped;
      parent = startParent();
    }
  }

  // The operator follows the advice of each postponement and failure.
  let status = await run(task.status());
  for (let round = 0; status.state !== "done" && status.state !== "cancelled"; round++) {
    assert.ok(round < 12, `it is stuck: ${JSON.stringify(status)}`);
    if (status.state === "failed") {
      const hasOneName = program.groups.some(({ hasOneName }) => hasOneName);
      if (hasOneName && /after retry\(\)/.test(status.reason)) return reached.add("a refused retry");
      assert.ok(!isReadable && /the page is unreadable/.test(status.reason), status.reason);
      isReadable = true;
      const retrying = run(task.retry({ keepSteps: true }));
      if (!(await (hasOneName ? retrying.catch(except("FAILED_PRECONDITION")) : retrying)))
        return reached.add("a refused retry");
      if (program.isParallel && program.groups.length > 1) reached.add("a retry of parallel groups");
    } else if (status.postponed) {
      assert.ok(!program.isParallel && program.incidents.some(({ kind }) => kind === "swap"), status.postponed.message);
      reached.add("a postponed swap");
      await parent.drain();
      isSwapped = !isSwapped;
      parent = startParent();
    }
    await world.advance(16_000);
    status = await run(task.status());
  }
  await world.advance(20_000);

  for (const [at, plan] of program.groups.entries()) {
    const group = task.group(plan.name);
    const counts = await run(group.counts());
    const inputs = [];
    for (const { id } of await run(Array.fromAsync(group.list())))
      inputs.push((await run(operator.q.tasks.type("row").handle(id).status({ details: true }))).input);
    const rows = Array.from({ length: plan.pages }, (_, page) => rowsOf(plan, page)).flat();
    assert.deepEqual(inputs, isCancelled ? rows.slice(0, inputs.length) : rows, "each row is once in its own group");
    assert.equal(counts.unfinished, 0, "every member ends");
    if (status.state !== "done") continue;
    const { winner, results, counts: all } = status.result;
    assert.deepEqual([all[at].total, all[at].unfinished], [rows.length, 0], "settled() waits for all members");
    if (!times.retried) assert.deepEqual(all[at], counts, "settled() has the final counts");
    // The cancellation of a done parent reaches the members that were retried after it had counted them.
    const { cancelled } = times.retried && program.incidents.some(({ kind }) => kind === "cancel") ? all[at] : counts;
    if (at > 0 || (winner ?? "settled") === "settled") assert.equal(cancelled, 0, "no other group is cancelled");
    if (at > 0) continue;
    assert.ok(results.length >= all[0].done && results.every(({ result }) => rows.includes(result)));
    if (winner === undefined || times.retried) continue;
    reached.add(`a race that ${winner} wins`);
    if (counts.cancelled > 0) reached.add("a cancelled group");
    const settledAt = counts.cancelled > 0 ? Number.POSITIVE_INFINITY : Math.max(...rows.map((row) => ends.get(row)));
    const dueAt = times.raced + program.limitMs;
    if (settledAt + MARGIN_MS < dueAt) assert.notEqual(winner, "late", "a group that settled in time wins");
    if (times.abort + MARGIN_MS < Math.min(settledAt, dueAt)) assert.equal(winner, "abort", "an earlier message wins");
  }
  if (times.retried) reached.add("retried members");
  if (status.state === "cancelled") {
    const { waiting, cancelled } = await run(operator.q.tasks.type("mail").counts());
    assert.equal(waiting, 0, "a cancellation reaches the children of all members");
    if (cancelled > 0) reached.add("cancelled children of members");
  }
  return reached;
}

function ignore(): void {}

function except(code: string): (error) => undefined {
  return (error) => {
    if (error.code !== code) throw error;
  };
}

/** Runs a range of seeds, and returns the situations that they have reached. An error names its seed and its program. */
export async function runGroupSeeds(count: number, draw: (seed: number) => GroupProgram, release?) {
  const reached = new Set<string>();
  for (let seed = 0; seed < count; seed++) {
    const program = draw(seed);
    const found = await runGroupProgram(program, seed, release).catch((cause) => {
      throw new Error(`seed ${seed}: ${cause.message}\n${JSON.stringify(program)}`, { cause });
    });
    for (const each of found) reached.add(each);
  }
  return reached;
}
