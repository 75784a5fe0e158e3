/** Turns the end of the audit log into outcomes over time, and decides which participants keep failing. */

import { type Batch, readAuditTail } from "./audit-tail.ts";
import type { CheckContext } from "./context.ts";
import { missingServices } from "./service-survey.ts";

type Counts = Record<"committed" | "aborted" | "unknown", number>;

export interface ParticipantRow {
  readonly name: string;
  readonly committed: number;
  /** The aborts and unknown outcomes that it caused, and the other attempts in which its database failed a call. */
  readonly failures: number;
  readonly lastFailure: { readonly at: number; readonly error: string } | null;
  /** The attempts in which it refused a request. They are no failures. */
  readonly refusals: number;
  readonly lastRefusal: { readonly at: number; readonly text: string } | null;
  /** The failures since it last worked. */
  readonly consecutive: number;
  readonly isFailing: boolean;
}

/** Counts attempts, so a transaction that is retried counts more than once. */
export interface Outcomes extends Counts {
  /** The time that the counts cover, up to now. */
  readonly coveredMs: number;
  /** The aborts that name no participant: conflicts, refusals, and all those of 0.8. */
  readonly unattributed: number;
  readonly bucketMs: number;
  /** Oldest first, from about the first attempt on. The last one is still filling. */
  readonly buckets: readonly (Counts & { readonly at: number })[];
  /** The failing ones first. */
  readonly participants: readonly ParticipantRow[];
  readonly participantCount: number;
}

const MIN_FAILURES = 3;
/** Longer than it takes a failed instance to leave the registry, and recovery to release its locks. */
const LASTING_MS = 15_000;
/** Ends an incident that no later transaction ends. */
const RECENT_MS = 60_000;
const MAX_ROWS = 50;
const MIN_CHART_MS = 30_000;
const BUCKETS_MS = [5_000, 10_000, 30_000];
const MAX_BUCKETS = 36;

export async function readOutcomes(context: CheckContext): Promise<Outcomes> {
  const { batches, since } = await readAuditTail(context);
  const now = context.q.store.clock.wallClock();
  const covered = batches.filter(({ at }) => at >= since);
  const first = Math.max(since, Math.min(now - MIN_CHART_MS, ...covered.map(({ at }) => at)));
  const bucketMs = BUCKETS_MS.find((ms) => now - first <= ms * MAX_BUCKETS) ?? Math.max(...BUCKETS_MS);
  const indexOf = (at: number): number => Math.floor(at / bucketMs) - Math.floor(first / bucketMs);
  const grouped = Map.groupBy(covered, ({ at }) => indexOf(at));
  const missing = new Set(missingServices(context.q).map(({ name }) => name));
  const participants = participantsOf(batches, since, now, missing);
  return {
    ...countsOf(covered),
    coveredMs: Math.max(0, now - since),
    unattributed: covered.reduce((sum, batch) => sum + batch.unattributed, 0),
    bucketMs,
    buckets: Array.from({ length: indexOf(now) + 1 }, (_, index) => ({
      at: (Math.floor(first / bucketMs) + index) * bucketMs,
      ...countsOf(grouped.get(index) ?? []),
    })),
    participants: participants.slice(0, MAX_ROWS),
    participantCount: participants.length,
  };
}

function countsOf(batches: readonly Batch[]): Counts {
  const sum = (field: keyof Counts): number => batches.reduce((total, batch) => total + batch[field], 0);
  return { committed: sum("committed"), aborted: sum("aborted"), unknown: sum("unknown") };
}

/** @param missing the services without instances, for which no healthy instance can take over */
function participantsOf(
  batches: readonly Batch[],
  since: number,
  now: number,
  missing: ReadonlySet<string>,
): ParticipantRow[] {
  const rows = new Map<string, ParticipantRow>();
  /** When the first of a participant's consecutive failures began. */
  const beganAt = new Map<string, number>();
  for (const { at, participants } of batches) {
    for (const [name, { committed, failures, hasWorked, longestMs, error, refusals, refusal }] of participants) {
      const before = rows.get(name);
      if (hasWorked) beganAt.delete(name);
      else if (failures > 0 && !beganAt.has(name)) beganAt.set(name, at - longestMs);
      const consecutive = hasWorked ? 0 : (before?.consecutive ?? 0) + failures;
      const lastFailure = failures > 0 ? { at, error } : (before?.lastFailure ?? null);
      const lastAt = lastFailure?.at ?? 0;
      const hasLasted = lastAt - (beganAt.get(name) ?? lastAt) >= LASTING_MS;
      rows.set(name, {
        name,
        committed: (before?.committed ?? 0) + (at >= since ? committed : 0),
        failures: (before?.failures ?? 0) + (at >= since ? failures : 0),
        lastFailure,
        refusals: (before?.refusals ?? 0) + (at >= since ? refusals : 0),
        lastRefusal: refusals > 0 ? { at, text: refusal } : (before?.lastRefusal ?? null),
        consecutive,
        isFailing: consecutive >= MIN_FAILURES && (hasLasted || missing.has(name)) && now - lastAt <= RECENT_MS,
      });
    }
  }
  return [...rows.values()].sort(
    (a, b) => Number(b.isFailing) - Number(a.isFailing) || b.failures - a.failures || (a.name < b.name ? -1 : 1),
  );
}
