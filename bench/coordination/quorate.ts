/** The loads on Quorate, from the package that is installed in the project. */
import assert from "node:assert/strict";
import { subscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { setImmediate as nextIteration } from "node:timers/promises";
import type * as library from "quorate";
import type { Quorate } from "quorate";
import { type Call, type Connect, INSTANCES, type Load, PARTITIONS, QUOTA, TASKS, type Traffic } from "./plan.ts";

const CONNECT_OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 60_000 };

export function quorate(url: string, require: NodeJS.Require, traffic: Traffic): Connect {
  const { connect } = require(url.startsWith("postgres") ? "quorate/postgres" : "quorate") as typeof library;
  subscribe("quorate:call", () => traffic.requests++);
  return async ({ kind }, resources) =>
    await CALLS[kind](resources.use(await connect(url, CONNECT_OPTIONS)), resources);
}

const CALLS: Record<Load["kind"], (q: Quorate, resources: AsyncDisposableStack) => Call | Promise<Call>> = {
  limiter: (q) => async (name) => assert.ok(await q.rateLimiter(name, QUOTA).tryAcquire()),
  lock: (q) => (name) => q.lock(name).run(() => nextIteration()),
  put: (q) => (name) => q.kv.put(name, "v"),
  partitions: (q) => (name) => ownAll(q, name),
  instances,
  backlog: (q) => (name) => drainBacklog(q, name),
};

async function ownAll(q: Quorate, name: string): Promise<void> {
  const stop = new AbortController();
  let owned = 0;
  await q.partitions(name, { count: PARTITIONS }).own(
    async ({ signal }) => {
      if (++owned === PARTITIONS) stop.abort();
      if (!signal.aborted) await once(signal, "abort");
    },
    { signal: stop.signal },
  );
}

/** A call ends when the watch has shown both changes. */
async function instances(q: Quorate, resources: AsyncDisposableStack): Promise<Call> {
  const register = (id: string) => q.services.register({ service: "web", id, address: "127.0.0.1", port: 8080 });
  await Promise.all(Array.from({ length: INSTANCES }, (_, n) => register(`i${n}`)));
  const views = q.services.watch("web")[Symbol.asyncIterator]();
  resources.defer(async () => {
    await views.return?.();
  });
  const untilThereAre = async (count: number): Promise<void> => {
    for (let view = await views.next(); view.done !== true; view = await views.next()) {
      if (view.value.instances.length === count) return;
    }
    throw new Error("the watch has ended");
  };
  await untilThereAre(INSTANCES);
  return async () => {
    const registration = await register("changing");
    await untilThereAre(INSTANCES + 1);
    await registration[Symbol.asyncDispose]();
    await untilThereAre(INSTANCES);
  };
}

let backlogs = 0;

async function drainBacklog(q: Quorate, name: string): Promise<void> {
  const done = Promise.withResolvers<void>();
  let started = 0;
  const type = q.tasks.define(`${name}-${++backlogs}`, (_: number) => {
    if (++started === TASKS) done.resolve();
  });
  await type.submitAll(Array.from({ length: TASKS }, (_, input) => ({ input })));
  const worker = type.start({ concurrency: 64 });
  await done.promise;
  await worker.drain();
}
