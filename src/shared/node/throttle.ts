import type { Clock } from "../../environment.ts";

const SILENT_MS = 60_000;

/**
 * Throttles reports of a frequent event. The returned function counts an occurrence, and calls `report` with the total
 * count on the first occurrence and then at most once a minute.
 */
export function onceAMinute(clock: Pick<Clock, "now">, report: (count: number) => void): () => void {
  let count = 0;
  let silentUntil = Number.NEGATIVE_INFINITY;
  return () => {
    count++;
    if (clock.now() < silentUntil) return;
    silentUntil = clock.now() + SILENT_MS;
    report(count);
  };
}
