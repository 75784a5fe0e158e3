/**
 * Tests that cancelling a task that is delayed or between attempts ends it immediately, and that cancellation does not
 * spread to other tasks.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import type { TxnRequest } from "../../src/shared/wire/kv.ts";
import type { TaskContext } from "../../src/work/tasks/store/task-context.ts";
import { addClient } from "./program.ts";

const HOUR_MS = 3_600_000;

/** A handler that blocks until its signal is aborted. */
const blockUntilAborted = (_: null, { signal }: TaskContext): Promise<never> =>
  new Promise((_done, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

test("cancelling a task that is delayed or waiting for a retry ends it immediately and leaves only its record and history", async () => {
  const world = new MemoryWorld();
  const { q, store } = addClient(world);
  const fail = (): never => {
    throw new Error("not today");
  };
  const type = q.tasks.define<null, null>("job", fail, { retry: { baseMs: HOUR_MS, maxMs: HOUR_MS } });
  const delayed = await world.runUntil(type.submit(null, { delayMs: HOUR_MS }));
  const worker = type.start();
  const failed = await world.runUntil(type.submit(null));
  await world.advance(1_000);
  assert.equal((await world.runUntil(failed.status())).state, "waiting");
  for (const task of [delayed, failed]) {
    assert.equal(await world.runUntil(task.cancel()), true);
    await assert.rejects(world.runUntil(task.result()), { code: "TASK_CANCELLED" });
  }
  assert.ok(store.clock.now() < 10_000);
  await world.runUntil(worker.drain());
  await world.advance(1_000);
  const remainingKinds: string[] = [];
  const scan = async (): Promise<void> => {
    for await (const { key } of q.kv.range({ prefix: "task/job//" })) remainingKinds.push(key.split("/")[3] ?? "");
  };
  await world.runUntil(scan());
  assert.deepEqual([...new Set(remainingKinds)].toSorted(), ["activity", "n", "o", "t", "w"]);
});

test("a task that is cancelled while its next attempt is being prepared does not start that attempt", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const attempts: number[] = [];
  const handler = (input: null, context: TaskContext): Promise<never> => {
    attempts.push(context.attempt);
    if (context.attempt === 1) throw new Error("again");
    return blockUntilAborted(input, context);
  };
  const worker = one.q.tasks.define("job", handler, { retry: { baseMs: 10 } }).start();
  const task = await world.runUntil(two.q.tasks.type<null, null>("job").submit(null));
  const range = one.store.range.bind(one.store);
  one.store.range = async (request, options) => {
    // Delay the read of the last checkpoint until after the cancellation.
    if (request.key.includes("//h/")) {
      await task.cancel();
      await one.sleep(100);
    }
    return await range(request, options);
  };
  await assert.rejects(world.runUntil(task.result()), { code: "TASK_CANCELLED" });
  assert.deepEqual(attempts, [1]);
  await world.runUntil(worker.drain());
});

test("a task that is cancelled just before its worker schedules a retry ends without waiting for the retry delay", async () => {
  const world = new MemoryWorld();
  const [one, two] = [addClient(world), addClient(world)];
  const fail = (): never => {
    throw new Error("not today");
  };
  const worker = one.q.tasks.define("job", fail, { retry: { baseMs: HOUR_MS, maxMs: HOUR_MS } }).start();
  const task = await world.runUntil(two.q.tasks.type<null, null>("job").submit(null));
  const txn = one.store.txn.bind(one.store);
  one.store.txn = async (request, options) => {
    if (putsUnder("task/job//d/", request)) await task.cancel();
    return await txn(request, options);
  };
  await assert.rejects(world.runUntil(task.result()), { code: "TASK_CANCELLED" });
  assert.ok(one.store.clock.now() < 10_000);
  await world.runUntil(worker.drain());
});

test("a task whose handler awaits a cancelled task ends as failed, not as cancelled", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const part = q.tasks.type<null, null>("part");
  const whole = q.tasks.define("whole", (id: string) => part.handle(id).result(), { attempts: 1 });
  const worker = whole.start();
  const first = await world.runUntil(part.submit(null));
  const second = await world.runUntil(whole.submit(first.id));
  await world.runUntil(first.cancel());
  await assert.rejects(world.runUntil(second.result()), { code: "TASK_FAILED", message: new RegExp(first.id) });
  await world.runUntil(worker.drain());
});

function putsUnder(prefix: string, { success }: TxnRequest): boolean {
  return success.some((op) => {
    if (op.type === "txn") return putsUnder(prefix, op.request);
    return op.type === "put" && op.request.key.startsWith(prefix);
  });
}
