/** Workers on a virtual clock whose handler first stores enough steps for its run to be cached. */
import assert from "node:assert/strict";
import { Quorate } from "../../src/api/quorate.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { DEFAULT_LIMITS, limitRunCache } from "../../src/work/tasks/worker/shared/run-cache.ts";

export function cachingFleet(handler, { options = {}, limits = {}, steps = 32 } = {}) {
  const world = new MemoryWorld();
  const run = <T>(promise: Promise<T>): Promise<T> => world.runUntil(promise);
  /** One for each call of the handler. */
  const runs = [];
  const connect = (Client = Quorate) => {
    const client = world.client();
    limitRunCache(client.store, { ...DEFAULT_LIMITS, ...limits });
    return { ...client, q: new Client(client.store, { sessionTtlMs: 4_000 }) };
  };
  const start = ({ Client = Quorate, client = connect(Client), work = {} } = {}) => {
    const { q, store } = client;
    const child = q.tasks.type("child");
    const pause = (ms: number) => new Promise((resolve) => store.clock.after(ms, resolve));
    const whole = async (input, task) => {
      const record = { id: task.id, task, client, hasUnwound: false };
      runs.push(record);
      for (let n = 0; n < steps; n++) await task.step("fill", () => n);
      try {
        return await handler(input, task, { q, child, pause });
      } finally {
        record.hasUnwound = true;
      }
    };
    const worker = q.tasks.type("w", options).work(whole, work);
    worker.on("failed", () => undefined);
    return { ...client, worker };
  };
  const operator = connect();
  operator.q.tasks.type("child").work((n) => n);
  const type = operator.q.tasks.type("w");
  const settle = () => world.advance(1_000);
  const submit = async (input = null, submitOptions = {}) => {
    const task = await run(type.submit(input, submitOptions));
    await settle();
    return task;
  };
  const send = async (task, value) => {
    await run(task.send("m", value));
    await settle();
  };
  const assertEvicted = ({ task, hasUnwound }) => {
    assert.match(String(task.signal.reason), /is suspended/);
    assert.equal(hasUnwound, false);
  };
  return { world, run, runs, connect, start, type, settle, submit, send, assertEvicted };
}

/** Returns its first `count` messages. */
export async function collect(count, task) {
  const messages = [];
  while (messages.length < count) messages.push(await task.receive("m"));
  return messages;
}
