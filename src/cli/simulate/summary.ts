/** Summaries of one run and of many runs. A `SeedSummary` is plain data, so that it can be sent between threads. */
import type { SeedResult } from "../../simulator/cluster/run-seed.ts";

export interface SeedSummary {
  readonly seed: number;
  readonly failure: { readonly property: string; readonly message: string } | null;
  readonly traceHash: string;
  readonly members: number;
  readonly virtualMs: number;
  readonly realMs: number;
  readonly events: number;
  readonly calls: number;
  readonly succeeded: number;
  readonly entries: number;
  readonly faults: ReadonlyMap<string, number>;
  readonly coverage: ReadonlyMap<string, number>;
}

export function summarise(result: SeedResult, realMs: number): SeedSummary {
  const { seed, failure, traceHash, virtualMs, events, calls, succeeded, entries, faults, coverage, plan } = result;
  const { members } = plan.cluster;
  return { seed, failure, traceHash, members, virtualMs, realMs, events, calls, succeeded, entries, faults, coverage };
}

/** Totals over many runs. */
export class Totals {
  seeds = 0;
  virtualMs = 0;
  /** The real time spent in runs, summed over all threads. */
  busyMs = 0;
  events = 0;
  calls = 0;
  succeeded = 0;
  entries = 0;
  readonly failures: SeedSummary[] = [];
  readonly faults: Map<string, number> = new Map();
  readonly coverage: Map<string, number> = new Map();

  add(summary: SeedSummary): void {
    this.seeds++;
    this.virtualMs += summary.virtualMs;
    this.busyMs += summary.realMs;
    this.events += summary.events;
    this.calls += summary.calls;
    this.succeeded += summary.succeeded;
    this.entries += summary.entries;
    if (summary.failure !== null) this.failures.push(summary);
    for (const [kind, count] of summary.faults) this.faults.set(kind, (this.faults.get(kind) ?? 0) + count);
    for (const [name, count] of summary.coverage) this.coverage.set(name, (this.coverage.get(name) ?? 0) + count);
  }
}
