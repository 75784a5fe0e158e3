import { setTimeout } from "node:timers/promises";

const LIMIT_MS = 90_000;

/** Repeats `check` until it returns a truthy value. Errors are retried too, since a server may be restarting. */
export async function until<T>(what: string, check: () => Promise<T | false | undefined>): Promise<T> {
  let cause: unknown;
  for (const end = performance.now() + LIMIT_MS; performance.now() < end; await setTimeout(250)) {
    try {
      const value = await check();
      if (value) return value;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`waited ${LIMIT_MS / 1_000} s for ${what}`, { cause });
}
