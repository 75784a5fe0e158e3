import assert from "node:assert/strict";
import { test } from "node:test";
import { placeOrder, TransactionWorld } from "./world.ts";

/** What becomes of a promise. */
function trackOutcome(promise: Promise<unknown>): { state: string } {
  const outcome = { state: "pending" };
  promise.then(
    () => {
      outcome.state = "committed";
    },
    (error: Error & { code?: string }) => {
      outcome.state = error.code ?? String(error);
    },
  );
  return outcome;
}

test("a coordinator that dies at any moment leaves all or nothing, and nothing in doubt", async () => {
  const outcomes = new Set<string>();
  // Messages take half a millisecond, calls of participants one there and one back: a moment between any two of them.
  for (let afterMs = 0; afterMs < 30; afterMs += 0.5) {
    const world = new TransactionWorld();
    const [one, two] = [world.startProcess(), world.startProcess()];
    two.q.transactions.use(two.orders, two.stock);
    await world.advance(10);
    const outcome = trackOutcome(placeOrder(one, 1));
    await world.advance(afterMs);
    one.die();
    await world.advance(60_000);
    const isCommitted = world.assertAtomic(1);
    if (outcome.state === "committed") assert.ok(isCommitted);
    if (outcome.state === "TRANSACTION_ABORTED") assert.ok(!isCommitted);
    world.assertClean();
    outcomes.add(`${outcome.state} ${isCommitted}`);
  }
  assert.deepEqual([...outcomes].sort(), ["committed true", "pending false", "pending true"]);
});

test("a coordinator that stands still at any moment, and goes on when it was taken over, changes nothing any more", async () => {
  for (let afterMs = 0; afterMs < 30; afterMs += 1) {
    const world = new TransactionWorld();
    const [one, two] = [world.startProcess(), world.startProcess()];
    two.q.transactions.use(two.orders, two.stock);
    await world.advance(10);
    const outcome = trackOutcome(placeOrder(one, 1));
    await world.advance(afterMs);
    one.process.pause();
    await world.advance(60_000);
    one.process.resume();
    await world.advance(60_000);
    assert.notEqual(outcome.state, "pending");
    assert.notEqual(outcome.state, "OUTCOME_UNKNOWN");
    assert.equal(outcome.state === "committed", world.assertAtomic(1), `${afterMs}: ${outcome.state}`);
    world.assertClean();
  }
});
