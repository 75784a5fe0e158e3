import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { OperationContext } from "../../client/context/operation-context.ts";
import { ManualClock } from "../../shared/grpc/testing/manual-clock.ts";
import { BranchQueue, type PoolState } from "./branch-queue.ts";

test("at twice the capacity, the admitted branches have time to finish", async () => {
  const clock = new ManualClock();
  const queue = new BranchQueue(clock);
  const run = async (): Promise<void> => {
    using ctx = new OperationContext(clock, { timeoutMs: 1_000 });
    const { promise: returned, resolve } = Promise.withResolvers<void>();
    await queue.borrow({ size: 2, isFull: true, maxWaitMs: Infinity }, ctx, async () => ({ returned }));
    await ctx.sleep(200).finally(resolve);
  };
  let committed = 0;
  for (let n = 0; n < 400; n++) {
    run().then(
      () => committed++,
      () => undefined,
    );
    await settle();
    clock.advance(50);
  }
  assert.ok(committed >= 190 && committed <= 200, `${committed} branches`);
});

/** Returns how many of five branches ask the pool at once. */
async function concurrentRequests(queue: BranchQueue, pool: PoolState | null): Promise<number> {
  using ctx = new OperationContext(new ManualClock());
  let requests = 0;
  const open = async () => {
    requests++;
    return { returned: Promise.resolve() };
  };
  const running = Array.from({ length: 5 }, () => queue.borrow(pool, ctx, open));
  const atOnce = requests;
  await Promise.all(running);
  return atOnce;
}

test("branches ask a wrapper one at a time only after it has starved recovery", async () => {
  const queue = new BranchQueue(new ManualClock());
  assert.equal(await concurrentRequests(queue, null), 5);
  queue.onWrapperResponse(false);
  assert.equal(await concurrentRequests(queue, null), 1);
  queue.onWrapperResponse(true);
  assert.equal(await concurrentRequests(queue, null), 5);
});

test("a pool that limits waiting itself gets every request", async () => {
  const queue = new BranchQueue(new ManualClock());
  assert.equal(await concurrentRequests(queue, { size: 2, isFull: true, maxWaitMs: 100 }), 5);
});
