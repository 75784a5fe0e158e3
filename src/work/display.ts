/**
 * Turns values, errors and settings into what the CLI and the dashboard show. Nothing here reaches the store. It imports
 * `quorate/codec`, so the library's entry points must not import this file.
 */

import type { Store } from "../client/connection/store.ts";
import type { Schedule } from "./schedules/schedules.ts";
import { isPaused, submitOptionsOf } from "./schedules/stored-schedule.ts";
import { setWording, wordingOf } from "./tasks/admin/changes/client-wording.ts";
import { reworded, type Wording } from "./tasks/format/advice.ts";
import { MAX_DATE_MS } from "./tasks/limits/set-limits.ts";
import type { SubmitOptions } from "./tasks/store/options/options.ts";

export { DEFAULT_PRIORITY } from "./queue/store/send-options.ts";
export { messageIn, type Remedy, type Wording } from "./tasks/format/advice.ts";
export { toTaskError } from "./tasks/format/task/task-error.ts";
export { readable, withoutUnreadable } from "./tasks/readable.ts";
export { type Settings, settingText } from "./tasks/store/options/type-settings.ts";

type Client = { readonly store: Pick<Store, "clock"> };

/** Makes the client's warnings, and the error of `run`, advise commands or buttons instead of calls. */
export async function withWording<T>(q: Client, say: Wording, run: () => Promise<T>): Promise<T> {
  setWording(q.store.clock, say);
  try {
    return await run();
  } catch (error) {
    throw reworded(say, error);
  }
}

/** Words an error that was caught inside `withWording`. */
export function inWordingOf(q: Client, error: unknown): unknown {
  return reworded(wordingOf(q.store.clock), error);
}

/** Returns whether a schedule is paused, and the options that it gives to its tasks. */
export function describeSchedule(
  schedule: Schedule,
): Pick<SubmitOptions, "key" | "priority" | "labels"> & { readonly paused: boolean } {
  return { ...submitOptionsOf(schedule), paused: isPaused(schedule) };
}

/** Whether a key's pause ends only when the key is resumed. */
export function lastsUntilResumed(pausedUntil: number): boolean {
  return pausedUntil === MAX_DATE_MS;
}
