/** The writes of `whenEnded` other than an ending's own; see `task/ending-notice.ts`. */

import { deleteOp, deletePrefixOp, putOp } from "../../../client/kv/requests.ts";
import type { ByteString, KeyValue, LeaseId, RequestOp } from "../../../shared/wire/kv.ts";
import { ENDINGS, type Ending } from "./task/ending-notice.ts";
import { encodeHistory } from "./task/format.ts";
import type { TaskKeys } from "./task/keys.ts";
import type { TaskLabels } from "./task/labels.ts";
import { encodeJson, type History } from "./task/record.ts";

/** How far the endings have been searched for those without a notice. */
export interface EndingCursor {
  /** When a worker first had the option, in Unix milliseconds. */
  readonly since: number;
  /** The endings up to this revision have been checked. */
  readonly revision?: number | undefined;
  /** The cursor's own create revision when `revision` was stored. */
  readonly created?: number | undefined;
}

export function deleteNoticeOp(key: ByteString): RequestOp {
  return deleteOp(key);
}

export function replaceHistoryOp({ key, lease }: KeyValue, history: History): RequestOp {
  return putOp(key, encodeHistory(history), lease);
}

/** A new cursor comes with the marker, by which workers without the option find it. */
export function cursorOps(keys: TaskKeys, ending: Ending, cursor: EndingCursor): RequestOp[] {
  const put = putOp(keys.endingCursor(ending), encodeJson(cursor));
  return cursor.revision === undefined ? [put, putOp(keys.endingMarker, "")] : [put];
}

/** Deletes the keys of the endings that no longer have a follower. */
export function unfollowOps(keys: TaskKeys, endings: readonly Ending[]): RequestOp[] {
  const ops = endings.flatMap((each) => [deleteOp(keys.endingCursor(each)), deletePrefixOp(keys.endingNotices(each))]);
  return endings.length === ENDINGS.length ? [...ops, deleteOp(keys.endingMarker)] : ops;
}

/** Keeps the notices with these labels from becoming followers while the lease lasts. */
export function deferralOp(keys: TaskKeys, labels: TaskLabels, lease: LeaseId): RequestOp {
  return putOp(keys.followerDeferrals + lease.toString(16), encodeJson(labels), lease);
}
