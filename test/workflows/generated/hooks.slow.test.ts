/** Runs generated programs with hooks that keep a ledger, as transactions would, and compares them with runs without hooks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { HookedRun, HookedStep, TaskHooks } from "../../../src/index.ts";
import { withCleanups } from "./cancellations.ts";
import { compare } from "./compare.ts";
import type { History } from "./history.ts";
import { type Library, loadMemoryLibrary } from "./library.ts";
import { inMemory } from "./memory-cluster.ts";
import { type Program, programOf } from "./program.ts";
import { rewoundProgramOf } from "./rewinds.ts";
import { violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";
import { explain } from "./seeds.ts";
import { variantOf, withCache } from "./variants.ts";

process.removeAllListeners("warning");

const FIRST = Number(process.env["FIRST_SEED"] ?? 20);
const SEEDS = Number(process.env["SEEDS"] ?? 15);
const plain = inMemory(await loadMemoryLibrary());
const outcomes = new Set<string>();

/** @param delayMs how long each hook takes before and after `next()` */
function withHooks(cacheRuns: boolean, delayMs: number) {
  const [runs, steps]: [HookedRun[], HookedStep[]] = [[], []];
  const hooksFor = (pause: () => Promise<void> | undefined): TaskHooks => {
    const around = (calls: HookedRun[]) => async (call, next) => {
      await pause();
      calls.push(call);
      try {
        await next();
      } finally {
        await pause();
      }
    };
    return { run: around(runs), step: around(steps), cacheRuns };
  };
  const testCluster: Library["testCluster"] = async (options) => {
    const cluster = await plain.testCluster(options);
    const connect = async (given) => {
      const pause = () => (delayMs === 0 ? undefined : new Promise<void>((wake) => q.store.clock.after(delayMs, wake)));
      const q = await cluster.connect({ ...given, hooks: hooksFor(pause) });
      return q;
    };
    return { ...cluster, connect };
  };
  return { library: { ...plain, testCluster }, runs, steps };
}

/** A result that a handler has seen must be one whose hook could commit. */
function assertCommitted({ results, executions }: History, steps: readonly HookedStep[], context: string): void {
  const seen = new Set(results.map(({ value }) => value));
  for (const { id, key, attempt } of executions.filter((each) => seen.has(each.id))) {
    const isCommitted = steps.some((step) => step.key === key && step.attempt === attempt && step.outcome === "done");
    assert.ok(isCommitted, `${context}: the handler got ${id}, whose hook did not succeed`);
  }
}

const KINDS: Record<string, (seed: number) => Program> = {
  rewinds: (seed) => variantOf(seed, rewoundProgramOf),
  cleanups: (seed) => {
    const program = variantOf(seed, (each) => withCleanups(each, programOf));
    return seed % 2 === 0 ? program : { ...program, faults: [{ kind: "cancel", atCall: 3, delayMs: 1 }] };
  },
  "cached runs": (seed) => withCache(seed, variantOf(seed)),
};

for (const [kind, draw] of Object.entries(KINDS)) {
  test(`generated programs with ${kind} have the same results with hooks`, async () => {
    let same = 0;
    for (let seed = FIRST; seed < FIRST + SEEDS; seed++) {
      const program = draw(seed);
      const { library, runs, steps } = withHooks(seed % 2 === 0, seed % 3 === 0 ? 3 : 0);
      const [[before], [history]] = [await runPrograms(plain, [program]), await runPrograms(library, [program])];
      const context = `seed ${seed}\n${explain(history)}`;
      assert.deepEqual(violationsOf(history), [], context);
      assertCommitted(history, steps, context);
      assert.ok(runs.length >= history.runs.length && steps.length >= history.executions.length, context);
      for (const { outcome } of [...runs, ...steps]) outcomes.add(String(outcome));
      const { verdict, differences } = await compare({ library: plain, history: before }, { library, history });
      assert.notEqual(verdict, "different", [...differences, context].join("\n"));
      if (verdict === "same") same++;
    }
    assert.ok(same >= 0.7 * SEEDS, `only ${same} of ${SEEDS} programs needed no excuse`);
  });
}

test("those programs have reached every outcome", () => {
  const all = ["done", "suspended", "continued", "failed", "snoozed", "cancelled", "interrupted"];
  assert.deepEqual(
    all.filter((outcome) => !outcomes.has(outcome)),
    [],
  );
});
