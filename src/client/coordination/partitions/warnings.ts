/** Limits the warnings of one `own()`, because one cause can make thousands of handlers fail together. */
import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";

type Kind = "failed" | "unsaved" | "released" | "overran";

export type Warn = (kind: Kind, message: string, fields?: { readonly err: unknown }) => void;

/** The limit applies to each kind, so that repeated failures cannot hide a failed save. */
const MAX_PER_WINDOW = 10;
const WINDOW_MS = 30_000;

export function limitedWarnings(clock: Clock): Warn {
  const windows = new Map<Kind, { readonly endsAt: number; count: number }>();
  return (kind, message, fields) => {
    let current = windows.get(kind);
    if (current === undefined || clock.now() >= current.endsAt) current = { endsAt: clock.now() + WINDOW_MS, count: 0 };
    windows.set(kind, current);
    if (++current.count > MAX_PER_WINDOW) return;
    const note = current.count === MAX_PER_WINDOW ? ` (similar warnings are omitted for up to ${WINDOW_MS} ms)` : "";
    const code = kind === "overran" ? "QUORATE_HOLDER_STILL_RUNNING" : "QUORATE_PARTITION_ERROR";
    logOf(clock).warn(`partitions.own: ${message}${note}`, code, fields);
  };
}
