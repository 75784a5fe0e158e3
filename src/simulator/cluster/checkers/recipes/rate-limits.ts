/**
 * Checks that no window of a rate limiter admits more than its limit. That follows from three facts: a window's count
 * stays within the limit, the window lasts its length, and each admitted call was counted while it was in flight.
 * Also checks that nothing is counted during a pause.
 */
import type { Coverage } from "../../coverage.ts";
import type { EventTime, ReferenceHistory, Violation } from "../../history.ts";
import { type RateAdmission, SIMULATED_RATE } from "../../recipes/rate-operations.ts";
import { violation } from "../describe.ts";

const NAME = "rate limits";
const KEY = /^rate\/(\w+)\/\/window(\.pause\..*)?$/;
/** Allows for clocks that run fast. */
const SHORTEST_WINDOW_MS = 0.98 * SIMULATED_RATE.windowMs;

/** A rise of a window's count. */
interface Count {
  readonly name: string;
  readonly committed: EventTime;
  /** The part that no admission has been matched with. */
  unmatched: number;
}

export function checkRateLimits(
  admissions: readonly RateAdmission[],
  { changes, leases }: ReferenceHistory,
  coverage: Pick<Coverage, "hit">,
): Violation | null {
  const counts: Count[] = [];
  const stored = new Map<string, number>();
  const pauses = new Map<string, string>();
  for (const { events, committed, revision } of changes) {
    if (events.filter(({ kv }) => kv.key.endsWith("//window")).length > 1) coverage.hit("rate limits: shared count");
    for (const { type, kv, prevKv } of events) {
      const [, name, pause] = KEY.exec(kv.key) ?? [];
      if (kv.key.includes("//waiter/")) coverage.hit("rate limits: ordered waiter");
      if (name === undefined) continue;
      const failed = (what: string): Violation => violation(NAME, `${name} ${what} at revision ${revision}`);
      if (pause !== undefined) {
        coverage.hit("rate limits: pause");
        if (type === "put") pauses.set(kv.key, name);
        else pauses.delete(kv.key);
      } else if (type === "delete") {
        stored.delete(name);
        // A window whose first caller is disconnected lasts only from the grant of its lease.
        const lengthMs = committed.at - (leases.find(({ id }) => id === prevKv?.lease)?.granted.at ?? Infinity);
        if (lengthMs < SHORTEST_WINDOW_MS) return failed(`ended a window after ${lengthMs} ms`);
      } else {
        const [before, count] = [stored.get(name) ?? 0, Number(kv.value)];
        if (count <= before || count > SIMULATED_RATE.limit) return failed(`counted from ${before} to ${count}`);
        if (pauses.values().some((paused) => paused === name)) return failed("counted during a pause");
        if (count === SIMULATED_RATE.limit) coverage.hit("rate limits: full window");
        stored.set(name, count);
        counts.push({ name, committed, unmatched: count - before });
      }
    }
  }
  const uncounted = findUncounted(admissions, counts);
  if (uncounted === undefined) {
    if (counts.some(({ unmatched }) => unmatched > 0)) coverage.hit("rate limits: counted without a response");
    return null;
  }
  const { name, cost, returned } = uncounted;
  return violation(NAME, `${name} admitted a cost of ${cost} at ${returned.at} ms, which no window counted`);
}

/** Gives each call, in order of return, the earliest counts during it. If any matching exists, that finds one. */
function findUncounted(admissions: readonly RateAdmission[], counts: readonly Count[]): RateAdmission | undefined {
  const byReturn = admissions.toSorted((a, b) => a.returned.order - b.returned.order);
  return byReturn.find(({ name, cost, invoked, returned }) => {
    let left = cost;
    for (const count of counts) {
      const { order } = count.committed;
      if (count.name !== name || order < invoked.order || order > returned.order) continue;
      const part = Math.min(left, count.unmatched);
      count.unmatched -= part;
      left -= part;
    }
    return left > 0;
  });
}
