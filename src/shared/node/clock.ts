import type { Clock, Scheduled } from "../../environment.ts";
import { MAX_TIMER_MS } from "../arguments/times.ts";
import { outsideTrace } from "../tracing/context.ts";
import { hasSpareMemory } from "./memory-limit.ts";
import { dateNow, realImmediate, realMicrotask, realNow, realTimeout } from "./real-timers.ts";

/**
 * The system clock. A timer keeps the process alive only if `held` is true. Its callback runs in no trace, but code that
 * awaits a timer continues in its own.
 */
export const nodeClock: Clock = {
  now: realNow,
  wallClock: dateNow,
  after: (delayMs: number, run: () => void, held = false): Scheduled =>
    delayMs > MAX_TIMER_MS ? afterLong(delayMs, run, held) : outsideTrace(() => realTimeout(delayMs, run, held)),
  soon: realImmediate,
  afterEvent: realMicrotask,
  hasSpareMemory,
};

/** Returns the system clock as a new object, because `logOf` identifies a client by its clock. */
export function clientClock(): Clock {
  return Object.create(nodeClock) as Clock;
}

/** Resolves in the next event-loop iteration. */
export function nextIteration(): Promise<void> {
  return new Promise(realImmediate);
}

/** Resolves after `ms`, or rejects with the signal's reason. Keeps the process alive unless `ref` is false. */
export async function sleep(
  ms: number,
  { signal, ref = true }: { readonly signal?: AbortSignal | undefined; readonly ref?: boolean } = {},
): Promise<void> {
  signal?.throwIfAborted();
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const timer = nodeClock.after(ms, resolve, ref);
  const abort = (): void => reject(signal?.reason);
  signal?.addEventListener("abort", abort);
  try {
    await promise;
  } finally {
    timer.cancel();
    signal?.removeEventListener("abort", abort);
  }
}

/** Chains timers to wait longer than `MAX_TIMER_MS`. */
function afterLong(delayMs: number, run: () => void, held: boolean): Scheduled {
  const next = (): void => {
    timer = nodeClock.after(delayMs - MAX_TIMER_MS, run, held);
  };
  let timer = nodeClock.after(MAX_TIMER_MS, next, held);
  return { cancel: () => timer.cancel() };
}
