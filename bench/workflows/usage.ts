/** Reads the scheduler's statistics for each thread. The 10 ms ticks of cpu-time.ts are too coarse for short runs. */
import { readdirSync, readFileSync } from "node:fs";

export interface Usage {
  readonly cpuMs: number;
  /** Voluntary context switches. */
  readonly wakeUps: number;
}

/** Returns a function that reports what a process and its descendants have used since this call. */
export function trackUsage(pid: number | undefined): () => Usage {
  const before = new Map(threadsOf(String(pid)));
  return () => {
    const now = threadsOf(String(pid));
    const total = (field: keyof Usage): number =>
      now.reduce((sum, [id, usage]) => sum + Math.max(0, usage[field] - (before.get(id)?.[field] ?? 0)), 0);
    return { cpuMs: total("cpuMs"), wakeUps: total("wakeUps") };
  };
}

function threadsOf(pid: string): [string, Usage][] {
  const read = (path: string): string => unlessExited(() => readFileSync(`/proc/${pid}/task/${path}`, "utf8")) ?? "";
  const own = (unlessExited(() => readdirSync(`/proc/${pid}/task`)) ?? []).map((id): [string, Usage] => {
    const cpuMs = Number(read(`${id}/schedstat`).split(" ")[0]) / 1e6;
    const wakeUps = Number(/^voluntary_ctxt_switches:\s(\d+)/m.exec(read(`${id}/status`))?.[1] ?? 0);
    return [id, { cpuMs, wakeUps }];
  });
  return [...own, ...read(`${pid}/children`).split(" ").filter(Boolean).flatMap(threadsOf)];
}

function unlessExited<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
