/**
 * Checks that when a candidate becomes the leader of a ranked election, no other current candidate has a higher rank.
 */
import type { RecipeChecker } from "../../recipes/history.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { violation } from "../describe.ts";

const NAME = "the highest rank leads";
const PREFIX = "election/";
const LEADER_SUFFIX = "//office";
const CANDIDATE_INFIX = "//candidate/";

export const highestRankLeads: RecipeChecker = {
  name: NAME,
  source: "client/coordination/ranked-election.ts; Garcia-Molina 1982",
  check(_history, reference) {
    const lifetimes = lifetimesUnder(reference, PREFIX);
    for (const leader of lifetimes.filter(({ key }) => key.endsWith(LEADER_SUFFIX))) {
      const { revision } = leader.created;
      const rank = Number(leader.first.split(" ")[0]);
      const candidates = leader.key.slice(0, -LEADER_SUFFIX.length) + CANDIDATE_INFIX;
      const higher = lifetimes.find(
        ({ key, created, deleted, first }) =>
          key.startsWith(candidates) &&
          created.revision < revision &&
          (deleted === null || deleted.revision > revision) &&
          Number(first) > rank,
      );
      if (higher === undefined) continue;
      const sentence = `${leader.key} was acquired at ${revision} with rank ${rank}, although ${higher.key} had rank ${higher.first}`;
      return violation(NAME, sentence);
    }
    return null;
  },
};
