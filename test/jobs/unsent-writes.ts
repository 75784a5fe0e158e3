/** Kinds of write for the tests of callers that give up. Each has `write(n, options)`, and `count()` of the stored writes. */
import assert from "node:assert/strict";
import { rangeRequest } from "../../src/client/kv/requests.ts";
import { saga } from "../../src/core.ts";

const plan = saga().step("a", { run: () => 1 });

const counting = (counter) => ({
  write: (_, options) => counter.add(1, options),
  count: async () => Number(await counter.get()),
});

/** Counts the distinct values of `write` anywhere in the store. */
function storing(q, name, write) {
  const count = async () => new Set((await dump(q)).match(new RegExp(`<${name} \\d>`, "g"))).size;
  return { write: (n, options) => write(`<${name} ${n}>`, options), count };
}

export async function dump(q): Promise<string> {
  const { kvs } = await q.store.range(rangeRequest("\0", { rangeEnd: "\0" }));
  return kvs.map(({ value }) => value).join();
}

const SENDS = {
  submit: (q, name) => (value, options) => q.tasks.type(name).submit(value, options),
  submitAll: (q, name) => (input, options) => q.tasks.type(name).submitAll([{ input }, { input }], options),
  debounce: (q, name) => (key, options) =>
    q.queue(name).send(key, { ...options, debounce: { key, windowMs: 600_000 } }),
  send: (q, name) => (value, options) => q.queue(name).send(value, options),
  sendAll: (q, name) => (value, options) => q.queue(name).sendAll([value, value], { ...options, key: "k" }),
  publish: (q, name) => (value, options) => q.topic(name).publish(value, { ...options, key: "k" }),
  publishAll: (q, name) => (value, options) => q.topic(name).publishAll([value, value], options),
  schedule: (q) => (input, options) => q.schedules.put(input, { task: "t", input, everyMs: 600_000 }, options),
  sagaType: (q, name) => (value, options) => q.sagas.type(name).start(value, options),
  sagaDefinition(q, name) {
    const definition = q.sagas.define(name, plan);
    return (value, options) => definition.start(value, options);
  },
  put: (q) => (value, options) => q.kv.put(value, value, options),
  async message(q, name) {
    const handle = await q.tasks.type(name).submit(0);
    return (value, options) => handle.send("m", value, options);
  },
};

const WRITES = {
  ...Object.fromEntries(
    Object.entries(SENDS).map(([name, open]) => [name, async (q) => storing(q, name, await open(q, name))]),
  ),
  counter: (q) => counting(q.counter("a")),
  perWriterCounter: (q) => counting(q.counter("b", { layout: "per-writer" })),
  shardedCounter: (q) => counting(q.shardedCounter("e")),
};

export function openWrites(q) {
  return Promise.all(
    Object.entries(WRITES).map(async ([name, open]) => ({ name, ...(await Promise.resolve(open(q))) })),
  );
}

export const PATIENT = { timeoutMs: 120_000 };

export function givesUp(call: Promise<unknown>): Promise<void> {
  return assert.rejects(call, { code: /^(TIMEOUT|ABORTED|UNAVAILABLE|OUTCOME_UNKNOWN)$/ });
}
