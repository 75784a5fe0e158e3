/** Helpers that wait for a condition or a promise, with a timeout and a description for the error message. */
import { setTimeout as delay } from "node:timers/promises";

/** Scales every timeout, because a shared machine that runs four test files at once is slower than an idle one. */
const TIMEOUT_FACTOR = 4;

export interface EventuallyOptions {
  /** The timeout for an idle machine, in milliseconds. It is multiplied by `TIMEOUT_FACTOR`. */
  readonly withinMs: number;
  /** The polling interval in milliseconds. Default 50. */
  readonly everyMs?: number;
}

/**
 * Calls `check` until it does not throw, and returns its result. On timeout, throws an error that contains
 * `description` and the last failure.
 */
export async function eventually<T>(
  description: string,
  check: () => T | Promise<T>,
  { withinMs, everyMs = 50 }: EventuallyOptions,
): Promise<T> {
  const limitMs = TIMEOUT_FACTOR * withinMs;
  const started = performance.now();
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() - started > limitMs) {
        const last = error instanceof Error ? error.message : String(error);
        throw new Error(`not within ${limitMs} ms: ${description} (last error: ${last})`, { cause: error });
      }
    }
    await delay(everyMs);
  }
}

/**
 * Returns the result of `promise`. If it does not settle within `ms` times `TIMEOUT_FACTOR` milliseconds, throws an
 * error that contains `description`.
 */
export async function within<T>(description: string, ms: number, promise: Promise<T>): Promise<T> {
  const limitMs = TIMEOUT_FACTOR * ms;
  let timer: NodeJS.Timeout | undefined;
  const limit = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`not within ${limitMs} ms: ${description}`)), limitMs);
  });
  try {
    return await Promise.race([promise, limit]);
  } finally {
    clearTimeout(timer);
  }
}
