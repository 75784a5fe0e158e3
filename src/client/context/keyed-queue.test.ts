import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyedQueue } from "./keyed-queue.ts";
import { OperationContext } from "./operation-context.ts";
import { virtualTime } from "./testing/virtual-time.ts";

test("the calls of a key run in order, a failure does not stop them, and an idle key is forgotten", async () => {
  const queue = new KeyedQueue();
  const first = Promise.withResolvers<void>();
  const started: string[] = [];
  const calls = [
    queue.run("a", () => (started.push("a1"), first.promise)),
    queue.run("a", () => started.push("a2")),
    queue.run("b", () => started.push("b1")),
    queue.run("a", () => started.push("a3")),
  ];
  await calls[2];
  assert.deepEqual([started, queue.lengthOf("a"), queue.size], [["a1", "b1"], 3, 1]);
  first.reject(new Error("failed"));
  const statuses = (await Promise.allSettled(calls)).map(({ status }) => status);
  assert.deepEqual(statuses, ["rejected", "fulfilled", "fulfilled", "fulfilled"]);
  assert.deepEqual([started, queue.size], [["a1", "b1", "a2", "a3"], 0]);
});

test("a call that gives up leaves the queue, and lets no later one overtake the running call", async () => {
  const queue = new KeyedQueue();
  const first = Promise.withResolvers<void>();
  const abort = new AbortController();
  using waiting = new OperationContext(virtualTime().clock, { signal: abort.signal });
  const events: string[] = [];
  const running = queue.run("a", () => first.promise.then(() => events.push("first ends")));
  const abandoned = queue.run("a", () => events.push("abandoned"), waiting);
  const last = queue.run("a", () => events.push("last"));
  abort.abort();
  await assert.rejects(abandoned, { code: "ABORTED" });
  assert.equal(queue.lengthOf("a"), 2);
  first.resolve();
  await Promise.all([running, last]);
  assert.deepEqual(events, ["first ends", "last"]);
});
