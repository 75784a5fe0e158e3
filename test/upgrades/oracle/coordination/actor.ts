/** What an activity works with, and how it waits. */
import type { CallOptions } from "../../../../src/index.ts";
import type { Application, Process } from "./application.ts";
import type { Report } from "./journal.ts";
import type { Activity, WriteFault } from "./scenario.ts";

/** A late write arrives after the holder's further writes. */
export const LATE_MS = 150;

export interface Actor {
  readonly app: Application;
  readonly process: Process;
  readonly activity: Activity;
  readonly report: Report;
}

/** Ends early, without an error, if the signal aborts. It never ends after a crash. */
export function sleep({ store }: Process, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    store.clock.after(ms, resolve);
    signal?.addEventListener("abort", () => resolve(), { once: true });
  });
}

/** Waits for a stall to end, because a stalled process can make no call. */
export function whenRunning({ store }: Process): Promise<void> {
  return new Promise((resolve) => store.clock.soon(resolve));
}

export function abortedAfter({ store }: Process, ms: number): AbortSignal {
  const controller = new AbortController();
  store.clock.after(ms, () => controller.abort());
  return controller.signal;
}

/** The options with which a call that begins now gives up. */
export function patienceOf(process: Process, { waitMs, waitHops, aborts }: Partial<Activity>): CallOptions {
  const ms = waitHops === undefined ? waitMs : waitHops * process.latencyMs;
  if (ms === undefined) return {};
  return aborts ? { signal: abortedAfter(process, ms) } : { timeoutMs: ms };
}

/** Applies a fault of the network to the next write of a key, until it is disposed of. The caller causes other faults. */
export function injected({ faults }: Process, fault: WriteFault | undefined, key: string): Disposable {
  if (fault === "late") faults.set(key, { lateMs: LATE_MS });
  else if (fault === "lost" || fault === "applied") faults.set(key, fault);
  return { [Symbol.dispose]: () => void faults.delete(key) };
}

export function stall(app: Application, stalled: Process, ms: number): void {
  stalled.isDisturbed = true;
  stalled.machine.pause();
  app.after(ms, () => stalled.machine.resume());
}
