import type { Clock } from "../../environment.ts";

const SILENT_MS = 60_000;

/** For what may happen a thousand times a second: tells the first time, then once a minute at most, how often it was. */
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
