/**
 * Checks that fencing tokens are unique and increasing. No two holdings of a resource share a token. For an exclusive
 * resource, each token is higher than all those granted earlier, unless the holder's clock was stopped and it processed
 * a stale grant after resuming. Observers of an election must see leaders in token order.
 */

import type { Violation } from "../../history.ts";
import type { RecipeChecker, RecipeHistory } from "../../recipes/history.ts";
import { violation } from "../describe.ts";
import { groupBy, holdingTable, holdingText } from "./describe.ts";

const NAME = "fencing tokens increase";

export const fencingTokens: RecipeChecker = {
  name: NAME,
  source: "client/coordination/hold.ts; Burrows 2006, sequencers; Kleppmann 2016",
  check: (history) => checkHoldings(history) ?? checkLeaders(history),
};

function checkHoldings({ holdings }: RecipeHistory): Violation | null {
  for (const resourceHoldings of groupBy(holdings, ({ resource }) => resource).values()) {
    const seen = new Set<number>();
    let highest = resourceHoldings[0];
    for (const holding of resourceHoldings) {
      const { fence, ordered, clockStopped } = holding;
      if (seen.has(fence)) {
        const both = resourceHoldings.filter((other) => other.fence === fence);
        return violation(NAME, `${holdingText(holding)} shares that token with another holder`, holdingTable(both));
      }
      seen.add(fence);
      if (highest !== undefined && ordered && !clockStopped && fence < highest.fence) {
        const sentence = `${holdingText(holding)} came after ${holdingText(highest)}`;
        return violation(NAME, sentence, holdingTable([highest, holding]));
      }
      if (highest === undefined || fence > highest.fence) highest = holding;
    }
  }
  return null;
}

function checkLeaders({ leaders }: RecipeHistory): Violation | null {
  for (const seen of groupBy(leaders, ({ election, observer }) => `${observer} of ${election}`).values()) {
    let highest = 0;
    for (const { election, observer, fence } of seen) {
      if (fence !== 0 && fence < highest) {
        return violation(NAME, `${observer} observed leader ${fence} of election ${election} after ${highest}`);
      }
      highest = Math.max(highest, fence);
    }
  }
  return null;
}
