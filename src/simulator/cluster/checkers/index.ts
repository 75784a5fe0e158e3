/**
 * The checkers that every history must pass, one property per file. Each is a pure function that takes the clients'
 * history and the reference history, and returns a violation or null. They depend on the code under test only for its
 * message types.
 */
import type { HistoryChecker } from "../history.ts";
import { acknowledgedWrites } from "./acknowledged-writes.ts";
import { leaseSafety } from "./lease-safety.ts";
import { linearizability } from "./linearizability.ts";
import { lockSafety } from "./lock-safety.ts";
import { revisions } from "./revisions.ts";
import { sessionGuarantees } from "./session-guarantees.ts";
import { watchGuarantees } from "./watch-guarantees.ts";

export const historyCheckers: readonly HistoryChecker[] = [
  revisions,
  acknowledgedWrites,
  linearizability,
  sessionGuarantees,
  watchGuarantees,
  leaseSafety,
  lockSafety,
];
