/**
 * Checks that conflicting holders never overlap in virtual time. There must never be two holders of a lock, a writer
 * together with any other holder, or more permits held than exist.
 *
 * A paused process counts as a holder until its own clock shows that the hold has ended, because it checks the clock
 * before acting. A process whose clock was stopped cannot detect the loss, so it is excluded here and covered by
 * fencing tokens (`fenced-writes.ts`).
 */
import type { Violation } from "../../history.ts";
import type { Holding, RecipeChecker } from "../../recipes/history.ts";
import { violation } from "../describe.ts";
import { groupBy, holdingTable, holdingText } from "./describe.ts";

const NAME = "mutual exclusion";

export const exclusion: RecipeChecker = {
  name: NAME,
  source:
    "client/coordination/mutex.ts, semaphore.ts, read-write-lock.ts (etcd 16221), election.ts; Jepsen, etcd 3.4.3",
  check: ({ holdings }) => findOverlap(NAME, holdings),
};

/** Reports the first holding that overlaps with conflicting holdings of the same resource. */
export function findOverlap(property: string, holdings: readonly Holding[]): Violation | null {
  const withRunningClock = holdings.filter(({ clockStopped }) => !clockStopped);
  for (const resourceHoldings of groupBy(withRunningClock, ({ resource }) => resource).values()) {
    let held: Holding[] = [];
    for (const holding of resourceHoldings) {
      held = held.filter((other) => other.ended === null || other.ended.at > holding.granted.at);
      const conflicting = held.filter((other) => !(other.shares && holding.shares) && !isBefore(other, holding));
      const taken = conflicting.reduce((sum, { weight }) => sum + weight, holding.weight);
      const [first] = conflicting;
      if (taken > holding.limit && first !== undefined) {
        const sentence = `${holdingText(holding)} overlaps with ${holdingText(first)} which still holds it`;
        return violation(property, sentence, holdingTable([...conflicting, holding]));
      }
      held.push(holding);
    }
  }
  return null;
}

/**
 * Returns true if the first holding ended at the same virtual time as the second was granted, but earlier in the event
 * sequence.
 */
function isBefore({ ended }: Holding, { granted }: Holding): boolean {
  return ended !== null && ended.at === granted.at && ended.order < granted.order;
}
