/** Steps that the tests of operating the store share. */
import { randomUUID } from "node:crypto";
import { connect } from "../../../src/backends/postgres/index.ts";
import { prefixRange } from "../../../src/client/kv/requests.ts";
import { eventually } from "../../support/eventually.ts";

export const LIMIT = { timeoutMs: 60_000 };

/** Connects with timeouts and a TTL for a loaded machine, and to a new schema unless the options name one. */
export function open(target, options = {}) {
  const defaults = { schema: randomUUID(), connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 60_000 };
  return connect(target, { ...defaults, ...options });
}

export function until<T>(check: () => T | Promise<T>): Promise<T> {
  return eventually(String(check), check, { withinMs: 15_000 });
}

export function watchPrefix(q, prefix: string, options = {}) {
  const defaults = { startRevision: 0, prevKv: false, without: [], progress: false };
  return q.store.watch({ ...prefixRange(prefix), ...defaults, ...options });
}

/** Reads `count` events, and ends the watch. */
export async function take(watch, count: number) {
  const events = [];
  for await (const batch of watch) if (events.push(...batch.events) >= count) break;
  return events;
}

/** Uses keys, a watch, a lock and a task, and returns the task's result, which is 42. */
export async function exercise(q): Promise<number> {
  const name = randomUUID();
  const bytes = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));
  const watch = watchPrefix(q, name);
  await watch.ready;
  await q.kv.put(name, Buffer.from(bytes, "latin1"));
  const [event] = await take(watch, 1);
  if (event.kv.value !== bytes) throw new Error(`the value came back as ${JSON.stringify(event.kv.value)}`);
  const type = q.tasks.define(name, (n: number) => q.lock(name).run(async () => 2 * n, LIMIT));
  const worker = type.start();
  const result = await (await type.submit(21)).result(LIMIT);
  await worker.drain();
  return result;
}

/** Records the messages of the warnings with a code. */
export function warningsWith(code: string): { messages: string[] } & Disposable {
  const messages: string[] = [];
  const listener = (warning): void => {
    if (warning.code === code) messages.push(warning.message);
  };
  process.on("warning", listener);
  return { messages, [Symbol.dispose]: () => void process.off("warning", listener) };
}
