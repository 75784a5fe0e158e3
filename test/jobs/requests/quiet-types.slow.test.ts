/** A client with many task types spends little on each quiet one, and still takes over promptly. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { captureWarnings } from "../../manual/arguments/support.ts";
import { Fleet } from "../fleet.ts";
import { addClient } from "../program.ts";

const TYPES = 8;

function addProcesses(fleet: Fleet, count: number, concurrency = 10) {
  for (const { q } of fleet.addWorkers(count, { concurrency })) {
    for (let n = 1; n < TYPES; n++) q.tasks.type(`quiet-${n}`).work(() => null);
  }
  return fleet.advance(300);
}

async function fleetOf(count: number, concurrency?: number) {
  const fleet = new Fleet({ producers: 1 });
  await addProcesses(fleet, count, concurrency);
  return fleet;
}

async function assertStarts(fleet: Fleet, count: number, withinMs: number, runMs = 1) {
  for (let n = 0; n < count; n++) await Promise.all([fleet.submit({}, runMs), fleet.advance(260)]);
  const waits = fleet.starts.splice(0).map(({ waitedMs }) => waitedMs);
  assert.ok(waits.length === count && Math.max(...waits) <= withinMs, waits.join());
}

test("a quiet type costs a worker three watches, also when peers join and leave", async () => {
  const fleet = await fleetOf(4);
  await addProcesses(fleet, 1);
  assert.equal(fleet.cost.watches, 3 * 5 * TYPES);
  await fleet.runUntil(fleet.workers[0].q.close());
  await assertStarts(fleet, 12, 10);
  assert.equal(fleet.cost.watches, 3 * 5 * TYPES);
});

test("a type that becomes busy stops waking the workers that are off duty", async () => {
  const fleet = await fleetOf(6);
  await assertStarts(fleet, 32, 10);
  const { events } = fleet.cost;
  await assertStarts(fleet, 10, 10);
  assert.ok(fleet.cost.events - events <= 3 * 10, `${fleet.cost.events - events} events`);
});

test("workers that ignore a quiet type's wake-ups help when the others are busy", async () => {
  await assertStarts(await fleetOf(6, 1), 6, 75, 3_600_000);
});

test("a frozen worker delays a quiet type's task only by a grace period", async () => {
  const fleet = await fleetOf(4);
  fleet.workers[0].process.pause();
  await assertStarts(fleet, 16, 50);
});

test("a worker that has compared equal peers reports a later one that differs", async (t) => {
  const warnings = captureWarnings(t);
  const fleet = new Fleet({ producers: 0 });
  for (const attempts of [2, 2, 3]) {
    addClient(fleet)
      .q.tasks.type("job", { attempts })
      .work(() => null);
    await fleet.advance(100);
  }
  await fleet.advance(125_000);
  assert.match(warnings.join(), /attempts is 2 in this worker, but 3 in another/);
});

test("workers that take over a quiet type without a scan start its delayed and new tasks on time", async () => {
  const fleet = await fleetOf(6);
  await fleet.runUntil(fleet.submit({ delayMs: 16_000 }, 1));
  await fleet.advance(3_000);
  for (const { q } of fleet.workers.slice(0, 2)) await fleet.runUntil(q.close());
  await fleet.advance(13_200);
  assert.deepEqual(
    fleet.starts.splice(0).map(({ waitedMs }) => waitedMs >= 16_000 && waitedMs < 16_100),
    [true],
  );
  await fleet.runUntil(fleet.workers[2].q.close());
  await assertStarts(fleet, 8, 10);
});
