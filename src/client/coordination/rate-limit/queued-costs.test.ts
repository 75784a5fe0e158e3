import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../../../server/consensus/random.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { costsOf, encodeCosts, totalCost } from "./queued-costs.ts";

function waiter(value: string): KeyValue {
  return { value, modRevision: 100_000 } as KeyValue;
}

test("the list of 5,000 calls is short, and never understates the cost before a ticket", () => {
  const random = new SeededRandom(1);
  const calls = Array.from({ length: 5_000 }, (_, at) => ({ ticket: at + 7, cost: 1 + random.below(20) }));
  const costs = encodeCosts(calls, 1e9);
  assert.ok(costs.length < 500, `${costs.length} bytes`);
  const listed = costsOf([waiter(costs)]);
  assert.equal(totalCost(listed), totalCost(calls));
  for (let ticket = 7; ticket < 5_007; ticket += 97) {
    const before = (all: typeof listed) => totalCost(all.filter((call) => call.ticket < ticket));
    assert.ok(before(listed) >= before(calls));
  }
});

test("a call without a ticket has the key's revision, and a client of 0.14 cannot be passed", () => {
  const clients = [encodeCosts([{ ticket: null, cost: 3 }], 10), "7"].map(waiter);
  assert.deepEqual(costsOf(clients), [
    { ticket: 7, cost: Infinity },
    { ticket: 100_000, cost: 3 },
  ]);
});
