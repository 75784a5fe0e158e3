/**
 * Never are two holders at work that exclude each other, by true time: one lock's, a writer's beside anybody's, more
 * permits than there are. Who is asleep is at work for as long as its clock says that it holds: it looks before it does
 * anything. Whose clock stood still cannot know; then its fence must tell (`fenced-writes.ts`).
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

/** Two who hold at once what excludes each other. */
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

/** At the same time, but earlier in the sequence of all that happens. */
function isBefore({ ended }: Holding, { granted }: Holding): boolean {
  return ended !== null && ended.at === granted.at && ended.order < granted.order;
}
