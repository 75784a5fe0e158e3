import type * as PerfHooks from "node:perf_hooks";
import type { Clock, Scheduled } from "../../environment.ts";
import { MAX_TIMER_MS } from "../arguments/times.ts";

/** The `node:perf_hooks` module. It is loaded on first use, to keep importing the package cheap. */
let perfHooks: typeof PerfHooks | undefined;

/** The system clock. A timer keeps the process alive only if `held` is true. */
export const nodeClock: Clock = {
  now: () => (perfHooks ??= process.getBuiltinModule("node:perf_hooks")).performance.now(),
  wallClock: () => Date.now(),
  after(delayMs: number, run: () => void, held = false): Scheduled {
    if (delayMs > MAX_TIMER_MS) return afterLong(delayMs, run, held);
    const timer = setTimeout(run, delayMs);
    if (!held) timer.unref();
    return { cancel: () => clearTimeout(timer) };
  },
  soon: (run: () => void) => {
    setImmediate(run);
  },
  afterEvent: queueMicrotask,
};

/** Chains timers to wait longer than `MAX_TIMER_MS`. */
function afterLong(delayMs: number, run: () => void, held: boolean): Scheduled {
  const next = (): void => {
    timer = nodeClock.after(delayMs - MAX_TIMER_MS, run, held);
  };
  let timer = nodeClock.after(MAX_TIMER_MS, next, held);
  return { cancel: () => timer.cancel() };
}
