/** Counts the keys that a command would delete, without applying it. */
import type { RequestOp } from "../../shared/wire/kv.ts";
import { upperBound } from "../../shared/wire/range-rules.ts";
import type { Command } from "./command.ts";
import type { Mvcc } from "./mvcc.ts";

export interface DeletionSize {
  /** An upper bound: a transaction counts as its larger branch, and a single key counts even if it does not exist. */
  readonly keys: number;
  /** How many of `keys` the command names one by one. */
  readonly named: number;
}

const NONE: DeletionSize = { keys: 0, named: 0 };
const ONE: DeletionSize = { keys: 1, named: 1 };

/** The end of a lease does not count, because memory is reserved for it. */
export function deletionSize(mvcc: Mvcc, op: Command | RequestOp): DeletionSize {
  if (op.type === "deleteRange") {
    const { key, rangeEnd } = op.request;
    return rangeEnd === "" ? ONE : { keys: mvcc.count(key, upperBound(rangeEnd)), named: 0 };
  }
  if (op.type !== "txn") return NONE;
  const success = branchSize(mvcc, op.request.success);
  const failure = branchSize(mvcc, op.request.failure);
  return success.keys >= failure.keys ? success : failure;
}

function branchSize(mvcc: Mvcc, ops: readonly RequestOp[]): DeletionSize {
  const sum = { keys: 0, named: 0 };
  for (const op of ops) {
    const { keys, named } = deletionSize(mvcc, op);
    sum.keys += keys;
    sum.named += named;
  }
  return sum;
}
