/**
 * Infers from the current keys whether a batched write was applied. It is used when the transaction's response was lost
 * and its history has been compacted. Keys record their create and modification revisions, so most writes remain
 * detectable for a while.
 *
 *     a key that it puts      modified by the transaction ─▶ applied    earlier ─▶ not applied    later or missing ─▶ unknown
 *     a key that it deletes   created earlier and still present ─▶ not applied
 *     a condition             evaluated on keys that predate the transaction; unknown if there are none
 */

import {
  type Compare,
  CompareResult,
  CompareTarget,
  type KeyValue,
  type RangeRequest,
  type TxnRequest,
} from "../../shared/wire/kv.ts";
import { rangeRequest } from "../kv/requests.ts";

/**
 * The maximum number of keys to read when checking a condition that a range was empty. Finding one key that predates
 * the transaction is enough to show that the condition failed.
 */
const MAX_KEYS_READ = 16;

type Read = (request: RangeRequest) => Promise<readonly KeyValue[]>;

/**
 * @param revision the revision at which the enclosing transaction was applied
 * @param read performs a linearizable read at the current revision
 * @returns whether the write's conditions held at `revision`, or null if the current keys do not show it
 */
export async function inferOutcome(
  { compare, success }: TxnRequest,
  revision: number,
  read: Read,
): Promise<boolean | null> {
  for (const op of success) {
    if (op.type !== "put" && (op.type !== "deleteRange" || op.request.rangeEnd !== "")) continue;
    const [kv] = await read(rangeRequest(op.request.key, { keysOnly: true }));
    if (kv === undefined) continue;
    if (op.type === "put" && kv.modRevision <= revision) return kv.modRevision === revision;
    if (op.type === "deleteRange" && kv.createRevision < revision) return false;
  }
  let allHeld = true;
  for (const condition of compare) {
    const held = await inferCondition(condition, revision, read);
    if (held === false) return false;
    allHeld &&= held === true;
  }
  return allHeld ? true : null;
}

/**
 * Returns whether a condition held at `revision`, or null if that is unknown. Supports equality of the create or
 * modification revision, and the absence of a key or range.
 */
async function inferCondition(
  { key, rangeEnd, target, ...expected }: Compare,
  revision: number,
  read: Read,
): Promise<boolean | null> {
  if (target === CompareTarget.version || expected.result !== CompareResult.equal) return null;
  const revisionOf = (kv: Pick<KeyValue, "createRevision" | "modRevision">): number =>
    target === CompareTarget.create ? kv.createRevision : kv.modRevision;
  // If a key's create or modification revision (whichever is compared) is older than the transaction, it has not
  // changed since, so the transaction saw the same value.
  const kvs = await read(rangeRequest(key, { rangeEnd, limit: MAX_KEYS_READ, keysOnly: true }));
  const olderKey = kvs.find((kv) => revisionOf(kv) < revision);
  return olderKey === undefined ? null : revisionOf(olderKey) === revisionOf(expected);
}
