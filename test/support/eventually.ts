/** Waiting for something to become true: a condition that is asked again and again, with a limit and a reason. */
import { setTimeout as delay } from "node:timers/promises";

/** So much longer than on an idle machine it may take on one that runs four test files, and has neighbours. */
const TIMEOUT_FACTOR = 4;

export interface EventuallyOptions {
  /** How long it may take on an idle machine, in milliseconds. */
  readonly withinMs: number;
  /** Milliseconds between two questions. Default 50. */
  readonly everyMs?: number;
}

/**
 * Asks `check` until it answers without an error, and returns that answer. After the limit it throws an error that
 * names `what` and carries the last failure.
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

/** Waits for `promise`, at most `ms` milliseconds of an idle machine; then throws an error that names `what`. */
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
