/**
 * The checkers for distributed transactions and sagas. Like the other checkers, they are pure functions, and each file
 * checks one property.
 */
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
