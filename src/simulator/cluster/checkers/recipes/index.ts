/**
 * The checkers for client processes that use recipes. Like the other checkers, they are pure functions, and each file
 * checks one property.
 */
import type { RecipeChecker } from "../../recipes/history.ts";
import { abortBeforeHandover } from "./abort-before-handover.ts";
import { barriers } from "./barriers.ts";
import { exactlyOnce } from "./exactly-once.ts";
import { exclusion } from "./exclusion.ts";
import { fairness } from "./fairness.ts";
import { fencedWrites } from "./fenced-writes.ts";
import { fencingTokens } from "./fencing-tokens.ts";
import { guardedOrder, guardedWrites } from "./guarded-writes.ts";
import { highestRankLeads } from "./highest-rank-leads.ts";
import { uniqueIds } from "./unique-ids.ts";

export const recipeCheckers: readonly RecipeChecker[] = [
  exclusion,
  abortBeforeHandover,
  fairness,
  fencingTokens,
  fencedWrites,
  guardedWrites,
  guardedOrder,
  exactlyOnce,
  uniqueIds,
  barriers,
  highestRankLeads,
];
