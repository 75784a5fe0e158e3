/**
 * The stored state of `whenEnded`. The transaction that ends a task puts a notice, and a worker of its type replaces that
 * with the follower in another. The ending cannot submit it: a cancelling client may lack its keys and permissions.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { malformed } from "../../../../client/kv/errors.ts";
import { putOp } from "../../../../client/kv/requests.ts";
import { murmur53 } from "../../../../client/placement/murmur3.ts";
import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import type { TaskKeys } from "./keys.ts";
import type { TaskLabels } from "./labels.ts";
import { encodeJson, type FinishedRecord, type History, type Job, type TaskReference } from "./record.ts";

export const ENDINGS = ["failed", "cancelled"] as const;
export type Ending = (typeof ENDINGS)[number];

/** The input of a task that follows another's failure or cancellation. */
export interface EndedTask extends TaskReference {
  readonly state: "failed" | "cancelled";
  /** Why it has failed. */
  readonly reason?: string | undefined;
  /** Set if a submission with `onConflict: "replace"` has cancelled it: the ID of that task, which has the same type. */
  readonly replacedBy?: string | undefined;
  /** Its key for per-key limits. */
  readonly key?: string | undefined;
  readonly labels?: TaskLabels | undefined;
  /** In Unix milliseconds. */
  readonly finishedAt: number;
}

/** Its `reason` is in the stored form. */
export type EndingNotice = Omit<EndedTask, "type"> & Pick<Job, "followers">;

/**
 * A follower has no follower. Its ID says what it is, because no release can drop that. The ID ends with a hash of itself
 * and its type, so an application's IDs are never mistaken for one, even those that it derives from a follower's.
 * @param ending differs for each ending, as a message ID does
 */
export function followerIdOf(type: string, ending: ByteString): string {
  return `ended:${ending}:${murmur53(byteStringOfText(`${ending}:${type}`), 0).toString(36)}`;
}

export function isFollower({ type, id }: TaskReference): boolean {
  return id.startsWith("ended:") && id === followerIdOf(type, id.slice("ended:".length, id.lastIndexOf(":")));
}

/** Returns the `followers` of a task's children and members. */
export function followersBelow(type: string, { id, followers }: Pick<Job, "id" | "followers">): Job["followers"] {
  return isFollower({ type, id }) ? [...(followers ?? []), type] : followers;
}

/** A type that has led to the task would loop, as an alert does whose mail fails. */
export function mayBeFollowedBy(follower: string, { followers }: Pick<Job, "followers">): boolean {
  return followers?.includes(follower) !== true;
}

export function noticeOp(
  keys: TaskKeys,
  id: string,
  ending: ByteString,
  record: Exclude<FinishedRecord, { readonly state: "done" }>,
  { replacedBy, key, labels, finishedAt = 0, followers }: History,
): RequestOp {
  const reason = record.state === "failed" ? record.reason : undefined;
  const notice: EndingNotice = { id, state: record.state, reason, replacedBy, key, labels, finishedAt, followers };
  return putOp(keys.endingNotices(record.state) + ending, encodeJson(notice));
}

/** @throws QuorateError `MALFORMED` */
export function decodeNotice({ key, value }: { readonly key: ByteString; readonly value: ByteString }): EndingNotice {
  const notice = decodeJson(key, value) as EndingNotice | null;
  if (typeof notice?.id !== "string") throw malformed(`the notice at ${key}`);
  return notice;
}
