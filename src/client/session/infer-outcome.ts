/**
 * Whether a step was carried out, by what is there now: for a transaction whose answer was lost and whose history is
 * compacted meanwhile. Keys say when they were made and written last, so most steps leave a trace for a while.
 *
 *     a key that it puts     written then ─▶ yes      written before ─▶ no      later, or gone ─▶ says nothing
 *     a key that it deletes  made before  ─▶ no
 *     a condition            as it was to be, still ─▶ it held      otherwise, and since before ─▶ it did not
 */

import {
  type Compare,
  CompareTarget,
  type KeyValue,
  type RangeRequest,
  type TxnRequest,
} from "../../shared/wire/kv.ts";
import { rangeRequest } from "../kv/requests.ts";

/** Of a range that was to be empty: one key that was there then is enough. */
const MAX_KEYS_READ = 16;

type Read = (request: RangeRequest) => Promise<readonly KeyValue[]>;

/**
 * @param revision the transaction's, which was applied
 * @param read linearizable, of the present
 * @returns whether the step's conditions held then; null: nothing that is there says so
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

/** Of "created at", "modified at" and "absent", the last also of ranges. */
async function inferCondition(
  { key, rangeEnd, target, ...expected }: Compare,
  revision: number,
  read: Read,
): Promise<boolean | null> {
  const revisionOf = (kv: Pick<KeyValue, "createRevision" | "modRevision">): number =>
    target === CompareTarget.create ? kv.createRevision : kv.modRevision;
  // What has not been touched since is what was there then.
  const kvs = await read(rangeRequest(key, { rangeEnd, limit: MAX_KEYS_READ, keysOnly: true }));
  const olderKey = kvs.find((kv) => revisionOf(kv) < revision);
  return olderKey === undefined ? null : revisionOf(olderKey) === revisionOf(expected);
}
