/** Checks in virtual time that a fleet, most of which a task does not wake, still starts tasks promptly and in order. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../../src/client/connection/errors.ts";
import { Fleet } from "./fleet.ts";

const HOUR_MS = 3_600_000;
/** The longest interval between polls, and the grace period of a worker that is off duty. */
const POLL_MS = 1_450;
const CALL_ENDED_MS = 12_000;

async function fleetOf(workers, concurrency = 1) {
  const fleet = new Fleet({ producers: 1 });
  fleet.addWorkers(workers, { concurrency });
  await fleet.advance(2_000);
  return fleet;
}

async function assertStarts(t, fleet, count, withinMs) {
  await fleet.timeline.run(20_000, () => fleet.starts.length >= count);
  const waits = fleet.starts.splice(0).map(({ waitedMs }) => waitedMs);
  t.diagnostic(`the longest of ${count} waits took ${Math.max(...waits).toFixed()} ms`);
  assert.equal(waits.length, count);
  assert.ok(Math.max(...waits) <= withinMs, waits.join());
  return waits;
}

/** Submits a short task to each partition. */
async function visitPartitions(fleet, gapMs = 260) {
  for (let n = 0; n < 16; n++) await Promise.all([fleet.submit({}, 1), fleet.advance(gapMs)]);
}

const occupy = (fleet, count) => fleet.flow(count, 5, () => fleet.submit({}, HOUR_MS));

test("the last idle worker starts tasks promptly, also long after the others became busy", async (t) => {
  const fleet = await fleetOf(20);
  await occupy(fleet, 19);
  await assertStarts(t, fleet, 19, 75);
  await fleet.advance(CALL_ENDED_MS);
  await visitPartitions(fleet);
  await assertStarts(t, fleet, 16, 75);
  await fleet.runUntil(fleet.submit({ delayMs: 15_000 }));
  await assertStarts(t, fleet, 1, 15_140);
});

test("a burst spreads over workers that own no partition", async (t) => {
  const fleet = await fleetOf(40, 2);
  for (let n = 0; n < 80; n++) void fleet.submit({}, HOUR_MS);
  await assertStarts(t, fleet, 80, 100);
});

test("any one frozen worker delays a task only by a grace period", async (t) => {
  const fleet = await fleetOf(5, 10);
  const late = [];
  for (const { process } of fleet.workers) {
    process.pause();
    await visitPartitions(fleet, 70);
    late.push(...(await assertStarts(t, fleet, 16, 110)).filter((ms) => ms > 50));
    process.resume();
    await fleet.advance(CALL_ENDED_MS);
  }
  // If the first deputy owns a partition, its first task waits for the longer grace period of the second.
  assert.ok(late.length <= 1, late.join());
});

for (const fault of ["pause", "kill"]) {
  test(`after a ${fault} of most workers, the first task starts within a poll and later ones promptly`, async (t) => {
    const fleet = await fleetOf(20, 10);
    for (const { process } of fleet.workers.slice(4)) process[fault]();
    await visitPartitions(fleet, 2);
    await assertStarts(t, fleet, 16, POLL_MS);
    await visitPartitions(fleet);
    await assertStarts(t, fleet, 16, 75);
  });
}

test("workers that join busy ones start tasks promptly", async (t) => {
  const fleet = await fleetOf(3);
  await occupy(fleet, 3);
  await assertStarts(t, fleet, 3, 75);
  fleet.addWorkers(5, { concurrency: 1 });
  await fleet.advance(2_000);
  await occupy(fleet, 5);
  await assertStarts(t, fleet, 5, 75);
});

test("a fleet does not rely on workers that are not enrolled, like those of earlier releases", async (t) => {
  const fleet = new Fleet({ producers: 1 });
  for (const { store } of fleet.addWorkers(8, { concurrency: 1 })) {
    const txn = store.txn.bind(store);
    const isRoster = ({ type, request }) =>
      type === "txn" ? request.success.some(isRoster) : type === "put" && request.key.includes("//w/ff/");
    store.txn = (request, call) =>
      request.success.some(isRoster) ? Promise.reject(storeErrors.invalidArgument("refused")) : txn(request, call);
  }
  await fleet.advance(2_000);
  await occupy(fleet, 8);
  await assertStarts(t, fleet, 8, 75);
  fleet.addWorkers(4, { concurrency: 1 });
  await fleet.advance(2_000);
  await occupy(fleet, 4);
  await assertStarts(t, fleet, 4, 75);
});

test("the new owners start tasks at once after drains, pauses and lost watches", async (t) => {
  const fleet = await fleetOf(12);
  const workers = fleet.workers.map(({ worker }) => worker);
  const { type } = fleet.producers[0];
  for (const change of [
    () => Promise.all(workers.slice(0, 4).map((worker) => worker.drain())),
    () => Promise.all(workers.slice(4, 10).map((worker) => worker.pause())),
    () => Promise.all(workers.slice(4, 10).map((worker) => worker.resume())),
    () => type.pause().then(() => type.resume()),
    () => {
      for (const { store } of fleet.workers) store.faults.cutWatches();
      return fleet.producers[0].sleep(1_000);
    },
  ]) {
    await fleet.runUntil(change());
    await visitPartitions(fleet);
    await assertStarts(t, fleet, 16, 10);
  }
});

test("the next free worker of a busy fleet takes an urgent task from any partition", async () => {
  const fleet = await fleetOf(12);
  for (let n = 0; n < 200; n++) void fleet.submit({}, 2_000 + 4_000 * fleet.fraction());
  for (let round = 0; round < 4; round++) {
    await fleet.advance(7_000);
    await fleet.runUntil(fleet.submit({ priority: 0 }, 1_000, "urgent"));
    fleet.starts.length = 0;
    await fleet.advance(5_000);
    assert.equal(fleet.starts[0].label, "urgent");
  }
});

test("a task that was announced to a busy worker does not overtake a later, more urgent one", async () => {
  const fleet = await fleetOf(1);
  for (const [label, options] of [
    ["first", { delayMs: 1 }],
    ["last", { priority: 9 }],
    ["urgent", { priority: 3 }],
  ] as const) {
    await Promise.all([fleet.submit(options, 500, label), fleet.advance(100)]);
  }
  await fleet.advance(2_000);
  assert.deepEqual(
    fleet.starts.map(({ label }) => label),
    ["first", "urgent", "last"],
  );
});

test("any worker releases a blocked task while all others are frozen", async (t) => {
  for (let survivor = 0; survivor < 5; survivor++) {
    const fleet = await fleetOf(5);
    const dependency = await fleet.runUntil(fleet.submit({ delayMs: HOUR_MS }));
    for (const { process } of fleet.workers.toSpliced(survivor, 1)) process.pause();
    await fleet.runUntil(fleet.submit({ after: [dependency], join: "settled" }));
    await fleet.runUntil(dependency.cancel());
    await assertStarts(t, fleet, 1, 500 + POLL_MS);
  }
});

test("a dependency that is removed after it has succeeded does not fail its dependent", async () => {
  const fleet = await fleetOf(6);
  const after = await fleet.runUntil(Promise.all([fleet.submit({}, 50), fleet.submit({}, 4_000)]));
  const dependent = await fleet.runUntil(fleet.submit({ after }));
  await fleet.advance(150);
  await fleet.runUntil(after[0].remove());
  await fleet.advance(6_000);
  assert.equal((await fleet.runUntil(dependent.status())).state, "done");
});
