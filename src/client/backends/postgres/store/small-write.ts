/** Recognizes the transactions that `sql/small-write.ts` can run, on the assumption that all their comparisons hold. */
import {
  type Compare,
  CompareResult,
  CompareTarget,
  type PutRequest,
  type TxnRequest,
  type TxnResult,
} from "../../../../shared/wire/kv.ts";
import { byteaArray, numberArray } from "./wire.ts";

/** Of comparisons and puts together. The prefixes of this many keys fit in one notification. */
const MAX_OPERATIONS = 16;

/** Returns the arguments of the SQL procedure `write_small`, or null if it cannot run the request. */
export function smallWriteParameters(request: TxnRequest): unknown[] | null {
  const compares: Compare[] = [];
  const puts: PutRequest[] = [];
  const collect = ({ compare, success }: TxnRequest): boolean =>
    compares.push(...compare) + puts.length <= MAX_OPERATIONS &&
    compare.every(isRevisionTest) &&
    success.every((op) => {
      if (op.type === "txn") return collect(op.request);
      return op.type === "put" && isPlain(op.request) && puts.push(op.request) + compares.length <= MAX_OPERATIONS;
    });
  if (!collect(request) || puts.length === 0) return null;
  return [
    byteaArray(compares.map(({ key }) => key)),
    numberArray(compares.map((compare) => Number(isCreation(compare)))),
    numberArray(compares.map((compare) => (isCreation(compare) ? compare.createRevision : compare.modRevision))),
    byteaArray(puts.map(({ key }) => key)),
    byteaArray(puts.map(({ value }) => value)),
    numberArray(puts.map(({ lease }) => BigInt.asIntN(64, lease))),
  ];
}

/** Returns the result of a request that `write_small` has applied. */
export function smallWriteResult({ success }: TxnRequest, revision: number): TxnResult {
  return {
    succeeded: true,
    responses: success.map((op) =>
      op.type === "txn"
        ? { type: "txn", revision: 0, result: smallWriteResult(op.request, revision) }
        : { type: "put", revision, result: { prevKv: null } },
    ),
  };
}

function isRevisionTest(compare: Compare): boolean {
  const { target, result, rangeEnd } = compare;
  return rangeEnd === "" && result === CompareResult.equal && (isCreation(compare) || target === CompareTarget.mod);
}

function isCreation({ target }: Compare): boolean {
  return target === CompareTarget.create;
}

function isPlain({ prevKv, ignoreValue, ignoreLease }: PutRequest): boolean {
  return !prevKv && !ignoreValue && !ignoreLease;
}
