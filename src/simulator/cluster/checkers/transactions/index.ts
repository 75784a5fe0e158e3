/** What must be true of transactions over several places. One property a file; pure functions, as the other checkers. */
import type { TransactionChecker } from "../../transactions/history.ts";
import { atomicity } from "./atomicity.ts";
import { constantSum } from "./constant-sum.ts";
import { reportedOutcomes } from "./reported-outcomes.ts";
import { sagaAtomicity } from "./saga-atomicity.ts";
import { sagaOrder } from "./saga-order.ts";
import { serializability } from "./serializability.ts";

export const transactionCheckers: readonly TransactionChecker[] = [
  atomicity,
  reportedOutcomes,
  constantSum,
  serializability,
  sagaAtomicity,
  sagaOrder,
];
