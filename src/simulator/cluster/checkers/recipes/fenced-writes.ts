/**
 * Checks an external resource that rejects fencing tokens lower than the highest it has seen. Accepted writes of
 * different holders must never interleave, even if a stale holder believes that it still holds the lock. A write made
 * immediately after the holder checked its lock must be accepted, unless the holder's clock was stopped.
 */
import type { FencedWrite, RecipeChecker } from "../../recipes/history.ts";
import { violation } from "../describe.ts";
import { groupBy, holdingTable, holdingText } from "./describe.ts";

const NAME = "fenced writes";

export const fencedWrites: RecipeChecker = {
  name: NAME,
  source: "Kleppmann 2016, fencing tokens; client/coordination/hold.ts",
  check({ writes }) {
    for (const resourceWrites of groupBy(writes, ({ holding }) => holding.resource).values()) {
      const superseded = new Set<FencedWrite["holding"]>();
      let last: FencedWrite["holding"] | null = null;
      for (const { holding, accepted, prompt, timestamp } of resourceWrites) {
        if (accepted) {
          if (superseded.has(holding) && last !== holding && last !== null) {
            const sentence = `a write of ${holdingText(holding)} was accepted after a write of ${holdingText(last)}`;
            return violation(NAME, sentence, holdingTable([holding, last]));
          }
          if (last !== null && last !== holding) superseded.add(last);
          last = holding;
        } else if (prompt && !holding.clockStopped) {
          const sentence = `a write of ${holdingText(holding)} was refused at ${timestamp.at} ms, although it held the lock`;
          return violation(NAME, sentence, holdingTable(last === null ? [holding] : [last, holding]));
        }
      }
    }
    return null;
  },
};
