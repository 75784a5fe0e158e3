/**
 * The stored form of a group: the tasks that a parent has added under one name. `keys.ts` has the keys.
 *
 * A member's ID names its group and its number, so no release can drop that link when it rewrites the task. A member
 * that has not succeeded has one key, under the state in which it is counted. The others are the remainder of the head's
 * count, so the counts outlast the members.
 */

import { decodeJson } from "../../../../client/kv/codec.ts";
import { deleteOp, isAbsent, putOp } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import type { MemberState, TaskKeys } from "./keys.ts";
import type { TaskReference } from "./record.ts";

/** The numbers of a group's members, as of one moment. */
export interface GroupCounts {
  /** All that have been added: the sum of the others. */
  readonly total: number;
  /** Blocked, waiting or running. */
  readonly unfinished: number;
  readonly done: number;
  readonly failed: number;
  /** Includes the members that were deleted before they finished. */
  readonly cancelled: number;
}

export interface Group {
  /** The type of its members, under which its keys are. */
  readonly type: string;
  readonly id: string;
}

export interface GroupHead {
  readonly parent: TaskReference;
  /** How many members have been submitted. Only the parent's holder changes it. */
  readonly count: number;
  /** Set by `group.cancel()`. The failed members are then no longer retried. */
  readonly isCancelled?: true | undefined;
}

export interface Member {
  readonly group: string;
  /** Counts from 1, with leading zeros. */
  readonly number: string;
}

/** A call of `settled()` that has no outcome yet. */
export interface GroupWait {
  readonly group: Group;
  /** The ID of the task that waits. */
  readonly id: string;
  /** The path and the idempotency key of its step. */
  readonly path: ByteString;
  readonly key: string;
}

/** The value of a stop that also cancels the descendants of finished members. Any other stop is empty. */
export const ALL_DESCENDANTS = "all";

const GROUP_PREFIX = "group:";
const DIGITS = 10;
const MEMBER_ID = /^(group:[^:]+:[^:]+):call:(\d{10})$/;
export const MEMBER_STATES: readonly MemberState[] = ["open", "failed", "cancelled"];

export function groupIdOf(run: string, name: string): string {
  return `${GROUP_PREFIX}${run}:${encodeURIComponent(name)}`;
}

export function isGroupId(id: string): boolean {
  return id.startsWith(GROUP_PREFIX);
}

export function groupNameOf(id: string): string {
  return decodeURIComponent(id.slice(id.lastIndexOf(":") + 1));
}

/** It has the form of a child's ID, so a legacy client that cancels the parent finds the members too. */
export function memberPrefixOf(group: string): string {
  return `${group}:call:`;
}

export function memberAt(group: string, number: number): Member {
  return { group, number: String(number).padStart(DIGITS, "0") };
}

export function idOfMember({ group, number }: Member): string {
  return memberPrefixOf(group) + number;
}

/** Returns the ID of the member that a key under `TaskKeys.members` counts. */
export function memberIdAt(group: string, key: ByteString): string {
  return idOfMember({ group, number: key.slice(-DIGITS) });
}

/** An application may reuse a member's ID in another type. That type has no such group, so `recountOps` changes nothing. */
export function memberOf(id: string): Member | undefined {
  const [, group, number] = (isGroupId(id) && MEMBER_ID.exec(id)) || [];
  return group === undefined || number === undefined ? undefined : { group, number };
}

export function decodeHead({ key, value }: KeyValue): GroupHead {
  return decodeJson(key, value) as GroupHead;
}

export function decodeWait({ key, value }: KeyValue): GroupWait {
  return decodeJson(key, value) as GroupWait;
}

/**
 * Returns the writes that count a task in a new state, or none if it is no member. They touch no shared key, so the
 * members of a group can finish in one transaction.
 * @param mayHaveFailed false saves a deletion. A legacy retry leaves a member counted as failed.
 */
export function recountOps(keys: TaskKeys, id: string, state: MemberState | "done", mayHaveFailed = true): RequestOp[] {
  const member = memberOf(id);
  if (member === undefined) return [];
  const keyOf = (each: MemberState): ByteString => keys.members(member.group, each) + member.number;
  if (state === "done") return [deleteOp(keyOf("open")), ...(mayHaveFailed ? [deleteOp(keyOf("failed"))] : [])];
  const failure = MEMBER_STATES.map((each) => (each === state ? putOp(keyOf(each), "") : deleteOp(keyOf(each))));
  return [{ type: "txn", request: { compare: [isAbsent(keys.groupHead(member.group))], success: [], failure } }];
}
