/**
 * Checks that a holder is notified of losing a resource before another client can acquire it. The holder's key must
 * exist for as long as the holder believes that it holds the resource, whether or not there are waiters, unless the
 * holder's clock was stopped. An acquisition must also never return a hold that is already lost.
 */
import type { ReferenceHistory, Violation } from "../../history.ts";
import type { Holding, RecipeChecker } from "../../recipes/history.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { violation } from "../describe.ts";
import { groupBy, holdingTable, holdingText } from "./describe.ts";

const NAME = "abort before handover";

export const abortBeforeHandover: RecipeChecker = {
  name: NAME,
  source: "client/coordination/hold.ts, session.ts",
  check: ({ holdings }, reference) => findLateAbort(NAME, holdings, reference),
};

/**
 * Reports the first holding that was already lost when it was granted, whose key was not created at the revision of its
 * fencing token, or whose key was deleted before its holder was notified. The last check skips holders whose clock was
 * stopped.
 */
export function findLateAbort(
  property: string,
  holdings: readonly Holding[],
  reference: ReferenceHistory,
): Violation | null {
  const lifetimes = groupBy(lifetimesUnder(reference, ""), ({ key }) => key);
  for (const holding of holdings) {
    const { key, fence, granted, heldWhenGranted, ended, clockStopped } = holding;
    if (!heldWhenGranted)
      return violation(property, `${holdingText(holding)} had already lost it when the acquisition returned`);
    const lifetime = lifetimes.get(key)?.find(({ created }) => created.revision === fence);
    if (lifetime === undefined) {
      const sentence = `${holdingText(holding)} has a fencing token at which the log does not create its key ${key}`;
      return violation(property, sentence);
    }
    if (lifetime.deleted === null || clockStopped) continue;
    const { revision, timestamp } = lifetime.deleted;
    if (ended !== null && ended.at <= timestamp.at) continue;
    const when = timestamp.order < granted.order ? "before the acquisition returned" : "before the holder was notified";
    const sentence = `the key of ${holdingText(holding)} was deleted at revision ${revision}, ${timestamp.at} ms, ${when}`;
    return violation(property, sentence, holdingTable([holding]));
  }
  return null;
}
