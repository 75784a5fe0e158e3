/**
 * The counters of this process. They are plain numbers that a collection reads, so counting costs no call into an SDK.
 * Each is reported from zero, because Prometheus sees no increase in the first sample of a series.
 */
import { OTHER } from "./attributes.ts";
import { MAX_NAMES, type Sample } from "./instruments.ts";

export type Outcomes = Record<"done" | "failed" | "cancelled" | "retried", number>;

const outcomesByType = new Map<string, Outcomes>();
const lostByBackend = new Map<string, number>();

/** Returns the counters of a task type, and the name under which they are reported. */
export function outcomeCounters(type: string): { readonly name: string; readonly outcomes: Outcomes } {
  const name = outcomesByType.has(type) || outcomesByType.size < MAX_NAMES ? type : OTHER;
  const outcomes = outcomesByType.get(name) ?? { done: 0, failed: 0, cancelled: 0, retried: 0 };
  outcomesByType.set(name, outcomes);
  return { name, outcomes };
}

export function addLostSessions(backend: string, count: number): void {
  lostByBackend.set(backend, (lostByBackend.get(backend) ?? 0) + count);
}

export function* readCounters(): Generator<Sample> {
  for (const [type, outcomes] of outcomesByType) {
    for (const [outcome, count] of Object.entries(outcomes))
      yield ["quorate.task.outcomes", { "quorate.task.type": type, "quorate.task.outcome": outcome }, count];
  }
  for (const [backend, count] of lostByBackend) yield ["quorate.sessions.lost", { "quorate.backend": backend }, count];
}
