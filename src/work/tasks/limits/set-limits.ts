/** Implements `TaskType.setLimits` and `TaskType.limits`. */

import { Backoff } from "../../../client/connection/backoff.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import { tryOnceIfZeroTimeout } from "../../../client/context/operation-context.ts";
import { getPrefixOp, opsOf, readNamed, resultsOf } from "../../../client/kv/multi-read.ts";
import { comparison, deleteOp, getOp, isAbsent, putOp } from "../../../client/kv/requests.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { settleWrites, writeInOrder } from "../../../client/session/ordered-writes.ts";
import {
  badValue,
  checkOptions,
  nested,
  nullable,
  required,
  rule,
  type Spec,
  STRICT,
} from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { period } from "../../../shared/arguments/times.ts";
import type { ByteString, RequestOp, TxnResult } from "../../../shared/wire/kv.ts";
import { checkKeyLengths } from "../../storage/key-lengths.ts";
import { encodeLimitKey, type TaskKeys } from "../format/task/keys.ts";
import { decodeOverride, type KeyOverride, type OverrideField, overrideAt } from "../store/options/override-format.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { Rate } from "./rate-window.ts";
import { wakeHoldersOf } from "./waiting-holders.ts";

/** A change to one key's limits. An omitted field stays as it is, and null removes its override. */
export interface KeyLimitChanges {
  /** Replaces `perKey.concurrency`. Running tasks finish. */
  readonly concurrency?: number | null;
  /** Replaces `perKey.rate`. A new window starts, unless the key's override already has this `windowMs`. */
  readonly rate?: { readonly limit: number; readonly windowMs: number } | null;
  /** No task of the key starts before this time: a `Date`, or Unix milliseconds. */
  readonly pausedUntil?: Date | number | null;
  /** Like `pausedUntil`, but atomically keeps a pause that ends later, such as an operator's. Use it after HTTP 429. */
  readonly pausedAtLeastUntil?: Date | number;
}

const CALL = "tasks.setLimits";
export const MAX_DATE_MS = 8.64e15;
const TIME = "a Date or Unix milliseconds, such as Date.now() + 60_000";
const TIME_OR_NULL = "a Date or Unix milliseconds, such as Date.now() + 60_000, or null to resume";

function isTime(time: unknown): boolean {
  return (
    (typeof time === "number" || is.hasMethods(time, "getTime")) && Number(time) > 0 && Number(time) <= MAX_DATE_MS
  );
}

/** A duration, or a time in seconds, would pause nothing. */
export function checkPause(time: unknown, call: string, name: string, now: number, expected: string = TIME): void {
  if (!isTime(time) || Number(time) < now / 10) throw badValue(time, call, name, `give ${expected}`);
}

export const LIMIT_CHANGES: Spec<KeyLimitChanges> = {
  concurrency: nullable(is.integer(1)),
  rate: nullable(nested<Rate>({ limit: required(is.integer(1)), windowMs: required(period), [STRICT]: true })),
  pausedUntil: nullable(rule(TIME_OR_NULL, isTime)),
  pausedAtLeastUntil: rule(TIME, isTime),
  [STRICT]: true,
};

export async function setLimits(
  typeContext: TaskTypeContext,
  key: string,
  changes: KeyLimitChanges,
  options: CallOptions | undefined,
): Promise<KeyOverride> {
  const { store, keys, layout } = typeContext;
  key = is.textOrNumber(key, CALL, "key");
  const limitKey = encodeLimitKey(key);
  is.objectWith("an object, such as { concurrency: 5 }")(changes, CALL, "limits");
  changes = checkOptions(CALL, changes, LIMIT_CHANGES);
  options = checkOptions(CALL, options, is.CALL);
  if (changes.pausedUntil) checkPause(changes.pausedUntil, CALL, "pausedUntil", store.clock.wallClock(), TIME_OR_NULL);
  const { pausedAtLeastUntil: atLeast } = changes;
  if (atLeast !== undefined) checkPause(atLeast, CALL, "pausedAtLeastUntil", store.clock.wallClock());
  if (atLeast !== undefined && changes.pausedUntil !== undefined)
    throw badValue(changes.pausedUntil, CALL, "pausedUntil", "remove either it or pausedAtLeastUntil");
  await checkKeyLengths(store, layout.prefix, [{ key }], options);
  const reads = {
    override: getPrefixOp(keys.override(limitKey)),
    slots: getPrefixOp(keys.slots(limitKey), { countOnly: true, maxCount: 1 }),
  };
  const readOps = opsOf(reads);
  const { responses } =
    atLeast === undefined
      ? await writeInOrder(store, { success: [...writesOf(keys, limitKey, changes), ...readOps] }, options)
      : await extendPause(typeContext, limitKey, changes, readOps, options);
  const { override, slots } = resultsOf(reads, responses.slice(-readOps.length));
  if (changes.pausedUntil !== undefined && slots.count > 0) {
    using ctx = clusterContext(store, options);
    // The limits are stored, so the call has succeeded. The workers also wake these tasks, or they return when they are due.
    await wakeHoldersOf(typeContext, limitKey, Number(changes.pausedUntil), ctx).catch(() => undefined);
  }
  return overrideAt(override.kvs, store.clock.wallClock());
}

/** The store compares values as text, which would misorder times of different lengths. So this reads the pause first. */
async function extendPause(
  { store, keys }: TaskTypeContext,
  limitKey: ByteString,
  changes: KeyLimitChanges,
  reads: readonly RequestOp[],
  options: CallOptions,
): Promise<TxnResult> {
  using ctx = clusterContext(store, tryOnceIfZeroTimeout(options));
  const [key, pausedUntil] = [`${keys.override(limitKey)}pausedUntil`, Number(changes.pausedAtLeastUntil)];
  const backoff = new Backoff(store.random, 10, 500);
  await settleWrites(store, ctx);
  for (;;) {
    const { kvs } = (await readNamed(store, { pause: getOp(key) }, ctx)).pause;
    const isLonger = pausedUntil > (decodeOverride(kvs).pausedUntil ?? 0);
    const compare = isLonger ? [comparison(key, { modRevision: kvs[0]?.modRevision ?? 0 })] : [];
    const success = [...writesOf(keys, limitKey, isLonger ? { ...changes, pausedUntil } : changes), ...reads];
    const reply = await writeInOrder(store, { compare, success }, ctx);
    if (reply.succeeded) return reply;
    await ctx.sleep(backoff.next());
  }
}

/** The fields are not written in a nested transaction, to which etcd 3.4 applies neither a role's permissions nor its quota. */
function writesOf(keys: TaskKeys, limitKey: ByteString, changes: KeyLimitChanges): readonly RequestOp[] {
  const { concurrency, rate, pausedUntil } = changes;
  const prefix = keys.override(limitKey);
  const fields: Record<OverrideField, number | null | undefined> = {
    concurrency,
    limit: rate === null ? null : rate?.limit,
    windowMs: rate && Math.ceil(rate.windowMs),
    pausedUntil: pausedUntil && Math.ceil(Number(pausedUntil)),
  };
  const writes = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => (value === null ? deleteOp(prefix + name) : putOp(prefix + name, `${value}`)));
  if (rate === undefined) return writes;
  // The open window has the old length. If it were a day, the new rate would not apply until tomorrow.
  const lengthKey = `${prefix}windowMs`;
  const hasSameLength = rate === null ? isAbsent(lengthKey) : comparison(lengthKey, { value: `${fields.windowMs}` });
  const request = { compare: [hasSameLength], success: [], failure: [deleteOp(keys.window(limitKey))] };
  return [{ type: "txn", request }, ...writes];
}

export async function readLimits(
  { store, keys }: TaskTypeContext,
  key: string,
  options: CallOptions | undefined,
): Promise<KeyOverride> {
  const reads = { override: getPrefixOp(keys.override(encodeLimitKey(is.textOrNumber(key, "tasks.limits", "key")))) };
  const { override } = await readNamed(store, reads, checkOptions("tasks.limits", options, is.CALL));
  return overrideAt(override.kvs, store.clock.wallClock());
}
