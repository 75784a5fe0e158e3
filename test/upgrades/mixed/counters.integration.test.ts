/** Released and current clients share a counter while its layout changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import { importLatest, LATEST, missingHistory } from "../releases.ts";

test(`${LATEST} shares a per-writer counter, which either version converts back`, {
  skip: missingHistory(LATEST),
}, async () => {
  const api = await importLatest("./core");
  const world = new MemoryWorld();
  const clients = [new api.Quorate(world.client().store), new Quorate(world.client().store)];
  for (const [index, converter] of clients.entries()) {
    const counters = clients.map((q) => q.counter(`c${index}`, { layout: "per-writer" }));
    await world.runUntil(Promise.all(counters.flatMap((counter) => [counter.add(1), counter.add(10)])));
    for (const counter of counters) assert.equal(await world.runUntil(counter.get()), 22n);
    assert.equal(await world.runUntil(converter.counter(`c${index}`, { layout: "single" }).add(1)), 23n);
    for (const q of clients) assert.equal(await world.runUntil(q.counter(`c${index}`).get()), 23n);
  }
});

/**
 * Every addition is 1, so its result is its position in the only possible order. That order must be complete, and must
 * agree with real time, as must the reads.
 */
function assertLinearizable(calls: readonly Call[], label: string): void {
  const added = calls.filter(({ isAddition }) => isAddition).map(({ value }) => value);
  assert.deepEqual(
    added.toSorted((a, b) => a - b),
    added.map((_, at) => at + 1),
    label,
  );
  for (const earlier of calls)
    for (const later of calls) {
      if (earlier.returned > later.invoked) continue;
      const least = earlier.value + (later.isAddition ? 1 : 0);
      if (later.value < least) assert.fail(`${label}: ${JSON.stringify(later)} follows ${JSON.stringify(earlier)}`);
    }
}

interface Call {
  readonly isAddition: boolean;
  readonly invoked: number;
  readonly returned: number;
  readonly value: number;
}

test(`a counter is linearizable while it converts itself, with lost responses and clients of ${LATEST}`, {
  skip: missingHistory(LATEST),
}, async () => {
  const api = await importLatest("./core");
  for (let seed = 1; seed <= 8; seed++) {
    const world = new MemoryWorld(seed);
    const calls: Call[] = [];
    let [order, compacted, hasConverted] = [0, 0, false];
    const callers = [api.Quorate, api.Quorate, Quorate, Quorate, Quorate].flatMap((Client) => {
      const { store } = world.client();
      store.faults.latencyMs = () => 1 + world.random.below(20);
      const q = new Client(store);
      const counter = q.counter("c");
      return [1, 2].map(async () => {
        for (let n = 0; n < 15; n++) {
          const fault = (["applied", "applied", "lost", { lateMs: 30 }] as const)[world.random.below(10)];
          if (fault !== undefined) store.faults.nextWrites(fault);
          const [isAddition, invoked] = [world.random.below(5) > 0, order++];
          // Converting back makes the automatic conversion happen several times.
          const adder = world.random.below(25) === 0 ? q.counter("c", { layout: "single" }) : counter;
          const value = Number(await (isAddition ? adder.add() : counter.get()));
          calls.push({ isAddition, invoked, returned: order++, value });
          const { kvs } = world.server.keyspace.range(rangeRequest("counter/c//value"));
          hasConverted ||= kvs[0]?.value.startsWith("per-writer") === true;
          if (world.server.keyspace.revision > compacted) world.server.compact();
          compacted = world.server.keyspace.revision;
        }
      });
    });
    await world.runUntil(Promise.all(callers));
    assert.ok(hasConverted, `seed ${seed} did not convert the counter`);
    assertLinearizable(calls, `seed ${seed}`);
    const total = await world.runUntil(new api.Quorate(world.client().store).counter("c").get());
    assert.equal(Number(total), calls.filter(({ isAddition }) => isAddition).length);
  }
});
