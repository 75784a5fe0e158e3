/**
 * Transactions over services with one to three instances, behind a faulty proxy. To run other seeds:
 *
 *     QUORATE_SEEDS=1000:5000 node --test test/transactions/instances/swarm.slow.test.ts
 */
// Needs its own process: it replaces the global timers before the library loads.
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { CURRENT, checkOut, importEntryPoint, LATEST, missingHistory, V0_9 } from "../../upgrades/releases.ts";
import { FAULTS, type Library } from "./plan.ts";
import { runSeed, type Setup } from "./run.ts";

const RELEASE = "80ea05e7";
const GATE_SEEDS = 30;
const [first = 1, count = GATE_SEEDS] = process.env.QUORATE_SEEDS?.split(":").map(Number) ?? [];
const library = await importEntryPoint<Library>(CURRENT, "./core");
const [OVERLAP, NOT_UNDONE] = ["abandoned call with overlap", "abandoned call without overlap"];
const current = { coordinator: library, handlers: library };

/** Fails at the first violation, with the requests of its transaction. */
async function search(setup: Setup, start: number, seeds: number) {
  const outcomes: string[] = [];
  const faults = new Set<string>();
  let requests = 0;
  for (let seed = start; seed < start + seeds; seed++) {
    const run = await runSeed(seed, setup);
    for (const violation of run.violations) {
      const related = new RegExp(`${/quorate-\S+/.exec(violation)?.[0]}\\b|crashes|closes`);
      assert.fail([`seed ${seed}: ${violation}`, ...run.trace.filter((line) => related.test(line))].join("\n"));
    }
    outcomes.push(...run.results.map(({ outcome }) => outcome));
    for (const fault of run.injected) faults.add(fault);
    requests += run.requests;
  }
  const share = (outcome: string) => outcomes.filter((other) => other === outcome).length / outcomes.length;
  return { committed: share("committed"), unknown: share("OUTCOME_UNKNOWN"), faults, requests };
}

test(`transactions are whole, report their true outcome and end, for seeds ${first} to ${first + count - 1}`, async () => {
  assert.ok(Number.isInteger(first) && count > 0, "QUORATE_SEEDS must have the form start:count");
  const { committed, unknown, faults } = await search(current, first, count);
  // In a single seed, every transaction may abort.
  if (count < GATE_SEEDS) return;
  assert.deepEqual(faults, new Set(FAULTS));
  assert.ok(committed > 0.35, `only ${committed} of the transactions committed`);
  assert.ok(unknown < 0.15, `${unknown} of the transactions have an unknown outcome`);
});

test("the same seed produces the same run", async () => {
  assert.deepEqual(await runSeed(7, current), await runSeed(7, current));
});

describe("on 0.7", { skip: missingHistory(RELEASE) }, () => {
  let released: Setup;
  before(async () => {
    const old = await importEntryPoint<Library>(checkOut(RELEASE, ["src", "package.json"]), "./core");
    const faults = FAULTS.filter((name) => name !== "slowCall" && name !== "silentCall");
    released = { coordinator: old, handlers: old, faults, tolerated: [OVERLAP, NOT_UNDONE] };
  });

  test("the same search finds a transaction of 0.7 that reports a commit and stores only a part", async () => {
    for (let seed = 1; seed <= GATE_SEEDS; seed++) {
      const { violations } = await runSeed(seed, released);
      if (violations.some((violation) => /^half commit: .* reported committed/.test(violation))) return;
    }
    assert.fail(`no half commit in ${GATE_SEEDS} seeds`);
  });
});

test("the same search finds the failed calls and late commits of 0.8", {
  skip: missingHistory("b6b928be"),
}, async () => {
  const old = await importEntryPoint<Library>(checkOut("b6b928be", ["src", "package.json"]), "./core");
  const missed = new Set(["failed call", "late commit"]);
  for (let seed = 1; seed <= GATE_SEEDS && missed.size > 0; seed++) {
    const { violations } = await runSeed(seed, { coordinator: old, handlers: old });
    for (const violation of violations) missed.delete(violation.split(":")[0]);
  }
  assert.deepEqual([...missed], []);
});

test("the same search finds a call of 0.9 that commits beside its fallback", {
  skip: missingHistory(V0_9[0]),
}, async () => {
  const old = await importEntryPoint<Library>(checkOut(V0_9[0], ["src", "package.json"]), "./core");
  const participantHandler = (participant, options) =>
    old.participantHandler(participant, { ...options, atomicCalls: true });
  const setup = { coordinator: old, handlers: { ...old, participantHandler }, tolerated: [OVERLAP] };
  await assert.rejects(search(setup, 1, GATE_SEEDS), new RegExp(NOT_UNDONE));
});

describe("beside the latest release", { skip: missingHistory(LATEST) }, () => {
  let released: Setup;
  before(async () => {
    const old = await importEntryPoint<Library>(checkOut(LATEST, ["src", "package.json"]), "./core");
    released = { coordinator: old, handlers: old };
  });

  test("without faults, every transaction commits, with no more requests than before", async () => {
    const limit = (await search({ ...released, faults: [] }, 1, 2)).requests;
    for (const setup of [current, { ...released, coordinator: library }, { ...released, handlers: library }]) {
      const { committed, requests } = await search({ ...setup, faults: [] }, 1, 2);
      assert.equal(committed, 1);
      assert.ok(requests <= limit, `${requests} requests, and ${limit} on the latest release`);
    }
  });

  for (const side of ["coordinator", "handlers"]) {
    test(`after upgrading only the ${side}, transactions stay whole`, async () => {
      assert.ok((await search({ ...released, [side]: library }, first, 10)).committed > 0.2);
    });
  }
});
