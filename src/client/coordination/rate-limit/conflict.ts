/**
 * The rules, on every backend, for rate limiters that share a name but not their settings, as during a deploy.
 *
 * Windows of several lengths can be open. A call is counted in all of them, and admitted only if none is full.
 *
 * - A window *serves* the caller if it is at least as long as the caller's. It is full at the caller's limit.
 * - A longer window with a higher limit serves the caller only once it ends within one of the caller's windows. Until
 *   then it would admit fewer calls than either limiter allows.
 * - Any other window is full at the higher of the two limits.
 * - If no window serves the caller, the caller opens one.
 *
 * `backends/redis/scripts/rate-limiter.ts` has the same rules in Lua.
 */

import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";

export interface Settings {
  readonly limit: number;
  readonly windowMs: number;
}

/** The most windows that can be open under one name. A caller that needs another is denied until one has ended. */
export const MAX_WINDOWS = 16;

/** Allows for rounding, and for a `windowMs` that each caller computes from a fixed end, such as midnight. */
const TOLERANCE_MS = 1_000;

/** Parses the stored form, `<limit> <windowMs>`. Returns null for anything else. */
export function parseSettings(stored: string): Settings | null {
  const match = /^(\d+) (\d+)$/.exec(stored);
  return match && { limit: Number(match[1]), windowMs: Number(match[2]) };
}

/**
 * Returns the shortest open window that serves the caller. Concurrent callers that compute `windowMs` from a fixed end
 * can arrive in any order, so the one with the smaller value may open the window.
 */
export function shortestWindowMs(own: Settings): number {
  return own.windowMs - Math.floor(Math.min(TOLERANCE_MS, own.windowMs / 10));
}

/** Returns the most time that a window with a higher limit may have left to serve the caller. */
export function longestWaitMs(own: Settings): number {
  return own.windowMs + TOLERANCE_MS;
}

/** Warns once per process, because applications often have a name for each user. */
export function warnOtherSettings(clock: Clock, description: string, opened: Settings, own: Settings): void {
  const code = "QUORATE_RATE_LIMIT_SETTINGS";
  logOf(clock).warnOnce(
    `${description} allows ${own.limit} per ${own.windowMs} ms, ` +
      `but its calls also count in an open window of ${opened.limit} per ${opened.windowMs} ms, ` +
      "and are denied while that is full. Unless a deploy is changing the settings, give each limiter its own name.",
    code,
    code,
  );
}
