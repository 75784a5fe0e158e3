/**
 * Preloaded into a member with `node --import`. On SIGUSR2, writes the longest pauses since the previous signal to
 * `$PAUSE_METER_FOLDER/<pid>.json` and resets them. `pause-reader.ts` reads that file.
 */
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PerformanceObserver } from "node:perf_hooks";

export interface Pauses {
  /** The longest event-loop delay, in milliseconds, measured as the lateness of a 1 ms timer. */
  readonly eventLoopDelayMs: number;
  /** The longest single garbage collection on the main thread, in milliseconds. */
  readonly collectionMs: number;
}

const TIMER_MS = 1;

const folder = process.env["PAUSE_METER_FOLDER"];
if (folder !== undefined) {
  let eventLoopDelayMs = 0;
  let collectionMs = 0;
  let last = performance.now();
  setInterval(() => {
    const now = performance.now();
    eventLoopDelayMs = Math.max(eventLoopDelayMs, now - last - TIMER_MS);
    last = now;
  }, TIMER_MS).unref();
  new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) collectionMs = Math.max(collectionMs, duration);
  }).observe({ entryTypes: ["gc"] });
  process.on("SIGUSR2", () => {
    const pauses: Pauses = { eventLoopDelayMs, collectionMs };
    const file = join(folder, `${process.pid}.json`);
    writeFileSync(`${file}.part`, JSON.stringify(pauses));
    renameSync(`${file}.part`, file);
    eventLoopDelayMs = 0;
    collectionMs = 0;
  });
}
