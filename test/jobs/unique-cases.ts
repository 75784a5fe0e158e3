/** What the tests of unique keys share: every way in which a task ends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient, type TestClient } from "./program.ts";

export const STARTED = { unique: { key: "doc/ü 1", until: "started" } } as const;
export const FINISHED = { unique: { key: "doc/ü 1", until: "finished" } } as const;

export const markers = (q) => q.kv.count({ prefix: "task/t//unique/" });
export const hang = () => new Promise(() => undefined);
export const fail = () => Promise.reject(new Error("no"));
export const work = (type, handler, options = {}) => type.work(handler, options).on("failed", () => undefined);

export function scenario(name: string, body: (client: TestClient, world: MemoryWorld) => Promise<void>, options = {}) {
  test(name, options, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world), world));
  });
}

const cancel = (type, id) => type.handle(id).cancel();

export const ENDINGS = {
  "a result": { state: "done", handler: () => 1 },
  "a result after a key's backlog": { state: "done", handler: () => 1, submit: { key: "k", delayMs: 100 } },
  "a result after a sleep and a continuation": {
    state: "done",
    handler: (input, task) => input === 2 || task.sleep("nap", 5_000).then(() => task.continueWith(2)),
  },
  "the last attempt": { state: "failed", handler: fail, define: { attempts: 2 } },
  runMs: { state: "failed", handler: hang, define: { attempts: 1, runMs: 100 } },
  deadlineMs: { state: "failed", handler: (_, task) => task.receive("never"), define: { deadlineMs: 5_000 } },
  queueMs: { state: "failed", handler: () => 1, submit: { queueMs: 1_000 } },
  "a failed dependency": { state: "failed", handler: () => 1, submit: { after: [{ type: "t", id: "none" }] } },
  "a cancellation while waiting": { state: "cancelled", end: cancel },
  "a cancellation with a large input": { state: "cancelled", end: cancel, input: "x".repeat(100_000) },
  "a cancellation while running": { state: "cancelled", handler: hang, end: cancel },
  "a cancellation while suspended": { state: "cancelled", handler: (_, task) => task.receive("never"), end: cancel },
  cancelAll: { state: "cancelled", end: (type) => type.cancelAll(), submit: { key: "k" } },
  "a purge": { state: "TASK_UNKNOWN", end: (type) => type.purge({ state: "waiting" }) },
  "a purge during a backoff": {
    state: "TASK_UNKNOWN",
    handler: fail,
    define: { retry: () => 60_000 },
    end: (type) => type.purge({ state: "waiting" }),
  },
} as const;

/** Submits a task, lets the client `ender` end it, and checks that its key is free. Returns the entries that it left. */
export async function checkEnding({ q, sleep }: TestClient, ender, options, ending) {
  const { state, handler, define = {}, submit, end, input = 1 } = ending;
  const [type, other] = [q.tasks.type("t", define), ender.tasks.type("t", define)];
  const first = await type.submit(input, { ...options, ...submit });
  const second = await type.submit("dropped", options);
  assert.deepEqual([first.duplicate, second.duplicate, second.id], [false, true, first.id]);
  await sleep(6_000);
  if (handler !== undefined) work(other, handler);
  await sleep(8_000);
  await end?.(other, first.id);
  await sleep(1_000);
  assert.equal(
    await first.status().then(
      (status) => status.state,
      ({ code }) => code,
    ),
    state,
  );
  const entries = await Array.fromAsync(q.kv.range({ prefix: "task/t//unique/" }));
  const left = entries.map(({ key, lease }) => ({ kind: key.split("/")[4], expires: lease !== undefined }));
  assert.equal((await type.submit(2, options)).duplicate, false);
  return left;
}
