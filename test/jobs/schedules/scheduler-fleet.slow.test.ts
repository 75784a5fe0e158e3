/** Several schedulers with many schedules that are due together, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";

const SCHEDULES = 120;
const ignore = () => undefined;
/** The types have no workers, which causes warnings. */
const QUIET = { logger: { debug: ignore, info: ignore, warn: ignore, error: ignore } };
const MINUTE_MS = 60_000;

async function fleet(count: number, options = {}, types = 1) {
  const world = new MemoryWorld(count);
  const q = new Quorate(world.client().store, QUIET);
  const clients = Array.from({ length: count }, () => world.client());
  const toNextMinute = () => MINUTE_MS - (q.store.clock.wallClock() % MINUTE_MS);
  await world.advance(toNextMinute() + 1_000);
  const put = (_, n) => q.schedules.put(`s${n}`, { everyMs: MINUTE_MS, task: `t${n % types}`, ...options });
  await world.runUntil(Promise.all(Array.from({ length: SCHEDULES }, put)));
  const seen = { requests: 0, onResponse: (_client) => undefined };
  for (const client of clients) {
    client.store.faults.latencyMs = () => 10;
    for (const method of ["txn", "range"]) {
      const send = client.store[method].bind(client.store);
      client.store[method] = (...args) => {
        seen.requests++;
        return send(...args).finally(() => seen.onResponse(client));
      };
    }
    void new Quorate(client.store, QUIET).schedules.run();
  }
  /** Returns the requests until 600 ms after the next due time, by which every schedule must have advanced. */
  const round = async () => {
    await world.advance(toNextMinute() - 1);
    seen.requests = 0;
    await world.advance(600);
    const late = (await world.runUntil(q.schedules.list())).filter(({ next }) => next <= q.store.clock.wallClock());
    assert.equal(late.length, 0);
    return seen.requests;
  };
  const submitted = async () => types * (await world.runUntil(q.tasks.type("t0").counts())).waiting;
  return { seen, round, submitted };
}

for (const [name, options, types, runs] of [
  ["one type", {}, 1, 2],
  ["20 types", {}, 20, 2],
  ["skipped runs", { overlap: "skip" }, 1, 1],
] as const) {
  test(`four schedulers cost little more than one: ${name}`, async (t) => {
    const [one, four] = [await fleet(1, options, types), await fleet(4, options, types)];
    const costs = [];
    for (let n = 0; n < 2; n++) costs.push(await one.round(), await four.round());
    t.diagnostic(costs.join());
    // At first they have yet to learn of each other, and each reads the types' settings.
    assert.ok(costs[1] <= 4 * costs[0] + 4, costs.join());
    assert.ok(costs[3] <= 1.5 * costs[2] + 4, costs.join());
    assert.equal(await four.submitted(), runs * SCHEDULES);
  });
}

test("another scheduler takes over from one that dies after its first run", async () => {
  const { seen, round, submitted } = await fleet(3, { missed: "skip" });
  await round();
  seen.onResponse = ({ process }) => {
    seen.onResponse = () => undefined;
    process.kill();
  };
  await round();
  assert.equal(await submitted(), 2 * SCHEDULES);
});
