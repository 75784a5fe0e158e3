/** The activities of rate limiters. */
import { type Actor, injected, patienceOf, sleep, stall } from "./actor.ts";
import { outcomeOf } from "./journal.ts";
import { limitersOf } from "./roles.ts";

const QUOTA = { limit: 5, windowMs: 3_600_000 };
const STALL_MS = 300;

function tally(outcomes: readonly string[]): string {
  const groups = Map.groupBy(outcomes.toSorted(), (outcome) => outcome);
  return [...groups].map(([outcome, { length }]) => `${length} ${outcome}`).join(", ");
}

function verdictOf(call: Promise<boolean | undefined>): Promise<string> {
  return outcomeOf(call.then((isAdmitted) => (isAdmitted === false ? "denied" : "admitted")));
}

/** Makes all its calls at once. */
export async function admit({ process, activity, report }: Actor): Promise<string> {
  const { count = 1, limit = 5, windowMs = 2_000, tries } = activity;
  const limiters = limitersOf(activity).map((name) => process.q.rateLimiter(name, { limit, windowMs }));
  const own = limiters.pop();
  const others = Promise.all(limiters.map((limiter) => verdictOf(report.timed("others", () => limiter.tryAcquire()))));
  const options = patienceOf(process, { waitMs: 1_650, ...activity });
  const calls = Array.from({ length: count }, () =>
    verdictOf(report.timed("a call", () => (tries ? own.tryAcquire() : own.acquire(options)))),
  );
  if (limiters.length > 0) report.fact("others", tally(await others));
  return tally(await Promise.all(calls));
}

/**
 * Calls without a break, far below the limit, while other clients do the same. A faster version makes more calls, so this
 * has its own process, whose costs count for each call.
 */
export async function hammer({ app, activity, report }: Actor): Promise<string> {
  const { name, client = 0, forMs = 1, limit = 10_000 } = activity;
  let requests = 0;
  const { q, store } = app.connect(client, () => requests++);
  const limiter = q.rateLimiter(name, { limit, windowMs: 60_000 });
  const outcomes: string[] = [];
  while (store.clock.now() < forMs) outcomes.push(await verdictOf(limiter.tryAcquire()));
  report.measure("ms for each call", store.clock.now() / outcomes.length);
  report.measure("requests for 100 calls", (100 * requests) / outcomes.length);
  return [...new Set(outcomes)].join(", ");
}

/**
 * Gives up on the calls that open a window, at each of their hops, while another client uses up the quota. How far such a
 * call gets depends on the version's round trips, so this reports only whether the quotas were kept.
 */
export async function exhaust({ app, activity, report }: Actor): Promise<string> {
  const verdicts = limitersOf(activity).map((name, hop) =>
    exhaustOne({ app, process: app.connect(activity.client ?? 0), activity, report }, name, hop + 0.5),
  );
  return [...new Set(await Promise.all(verdicts))].sort().join(", ");
}

async function exhaustOne({ app, process, activity }: Actor, name: string, waitHops: number): Promise<string> {
  const { count = 1, stalls, fault } = activity;
  const other = app.connect();
  const outcomes: string[] = [];
  const useUp = async (afterMs: number): Promise<void> => {
    await sleep(other, afterMs);
    const limiter = other.q.rateLimiter(name, QUOTA);
    while (outcomes.length < 4 * QUOTA.limit && (await limiter.tryAcquire())) outcomes.push("admitted");
  };
  const givesUpMs = waitHops * process.latencyMs;
  // The response that arrives during the stall is handled after the call's deadline.
  if (stalls) app.after(givesUpMs, () => stall(app, process, STALL_MS));
  const options = stalls ? { timeoutMs: givesUpMs + STALL_MS / 2 } : patienceOf(process, { ...activity, waitHops });
  using _fault = injected(process, fault, `rate/${name}//`);
  const limiter = process.q.rateLimiter(name, QUOTA);
  const calls = Array.from({ length: count }, async () => outcomes.push(await verdictOf(limiter.tryAcquire(options))));
  await Promise.all([...calls, useUp(givesUpMs + 2 * process.latencyMs)]);
  await useUp(100);
  const sum = (...wanted: string[]): number => outcomes.filter((outcome) => wanted.includes(outcome)).length;
  if (sum("admitted") > QUOTA.limit) return "admits too many";
  if (sum("admitted", "OUTCOME_UNKNOWN") < QUOTA.limit) return "admits too few";
  const usual = ["admitted", "denied", "OUTCOME_UNKNOWN", activity.aborts && !stalls ? "ABORTED" : "TIMEOUT"];
  return outcomes.find((outcome) => !usual.includes(outcome)) ?? "keeps its quota";
}
