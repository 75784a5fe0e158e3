/** A client on a virtual clock whose hooks hold a resource, as a transaction would. */
import { AsyncLocalStorage } from "node:async_hooks";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { type HookedStep, Quorate, type TaskHooks } from "../../../src/core.ts";

process.removeAllListeners("warning");

export const never = (): Promise<never> => new Promise(() => undefined);

/** Records each call. `seen()` tells whether the caller has the context of a hook that is still open. */
export function recordingHooks() {
  const context = new AsyncLocalStorage<{ readonly tenant: string; isOpen: boolean }>();
  const calls: Record<"run" | "step", HookedStep[]> = { run: [], step: [] };
  const around = (kind: "run" | "step") => async (call, next) => {
    const resource = { tenant: call.labels.tenant, isOpen: true };
    calls[kind].push(call);
    try {
      await context.run(resource, next);
    } finally {
      resource.isOpen = false;
    }
  };
  return {
    hooks: { run: around("run"), step: around("step") },
    calls,
    outcomes: (kind: "run" | "step") => calls[kind].map(({ outcome }) => outcome),
    seen: () => (context.getStore()?.isOpen ? context.getStore()?.tenant : "no open context"),
  };
}

export function setUp(hooks: TaskHooks) {
  const world = new MemoryWorld();
  const { store, process: program } = world.client();
  const warnings: string[] = [];
  const ignore = () => undefined;
  const logger = { debug: ignore, info: ignore, error: ignore, warn: (_, message) => void warnings.push(message) };
  const q = new Quorate(store, { hooks, logger, sessionTtlMs: 4_000 });
  const run = <T>(promise: Promise<T>): Promise<T> => world.runUntil(promise);
  const sleep = (ms: number): Promise<void> => new Promise((wake) => store.clock.after(ms, wake));
  /** Starts a worker, and submits one task to it. */
  const start = async (handler, options = {}) => {
    const type = q.tasks.type("job", { retry: { baseMs: 10 }, ...options });
    const worker = type.work(handler).on("failed", ignore);
    const handle = await run(type.submit(1, { id: "t1", labels: { tenant: "acme" } }));
    return { worker, handle, result: () => run(handle.result()) };
  };
  return { world, q, program, warnings, run, sleep, start };
}
