/** Runs generated programs on workers with `eagerStart`, whose clients also submit bursts of other tasks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixRange } from "../../../src/client/kv/requests.ts";
import { eagerStartsIn } from "../../../src/simulator/cluster/work/eager-starts.ts";
import { ROOT_ID } from "./history.ts";
import { loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";
import { variantOf } from "./variants.ts";

process.removeAllListeners("warning");

const SEEDS = 20;

/** Returns the history of a program, and the events of each revision. */
async function run(library, seed) {
  const events = [];
  const testCluster = async (options) => {
    const cluster = await library.testCluster(options);
    const { store } = await cluster.connect();
    const request = { ...prefixRange("task/"), startRevision: 1, prevKv: false, without: [], progress: false };
    void (async () => {
      for await (const response of store.watch(request)) events.push(...response.events);
    })();
    return cluster;
  };
  const [history] = await runPrograms({ ...library, testCluster }, [variantOf(seed)], { eagerStart: true });
  const revisions = Map.groupBy(events, ({ kv }) => kv.modRevision);
  return { history, changes: Array.from(revisions.values(), (each) => ({ events: each })) };
}

test("generated programs keep the rules beside eager starts that are concurrent, have priorities and meet a backlog", async () => {
  const library = inMemory(await loadMemoryLibrary());
  const reached = new Map();
  const count = (name, times) => reached.set(name, (reached.get(name) ?? 0) + times);
  for (let seed = 0; seed < SEEDS; seed++) {
    const { history, changes } = await run(library, seed);
    assert.deepEqual(violationsOf(history), [], `seed ${seed}`);
    for (const [name, times] of eagerStartsIn(changes)) count(name, times);
    const submission = changes.find(({ events }) => events.some(({ kv }) => kv.key.endsWith(`//t/${ROOT_ID}`)));
    count("program started eagerly", Number(submission.events.some(({ kv }) => kv.key.includes("//c/"))));
  }
  for (const [name, times] of reached) assert.ok(times >= 5, `${name}: ${times}`);
});
