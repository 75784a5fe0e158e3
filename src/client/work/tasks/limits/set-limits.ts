/** Implements `TaskType.setLimits` and `TaskType.limits`. */

import {
  badValue,
  checkOptions,
  nested,
  nullable,
  required,
  rule,
  type Spec,
  STRICT,
} from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { period } from "../../../../shared/arguments/times.ts";
import type { ByteString, RequestOp, TxnRequest } from "../../../../shared/wire/kv.ts";
import type { CallOptions } from "../../../connection/store.ts";
import { getPrefixOp, opsOf, readNamed, resultsOf } from "../../../kv/multi-read.ts";
import { comparison, deleteOp, isAbsent, putOp } from "../../../kv/requests.ts";
import { checkKeyLengths } from "../../key-lengths.ts";
import { encodeLimitKey, type TaskKeys } from "../state/keys.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { registryReads, warnIfIgnored } from "./outdated-workers.ts";
import { type KeyOverride, type OverrideField, overrideAt } from "./overrides.ts";
import type { Rate } from "./rate-window.ts";

/** A change to one key's limits. An omitted field stays as it is, and null removes its override. */
export interface KeyLimitChanges {
  /** Replaces `perKey.concurrency`. Running tasks finish. */
  readonly concurrency?: number | null;
  /** Replaces `perKey.rate`. A new window starts, unless the key's override already has this `windowMs`. */
  readonly rate?: { readonly limit: number; readonly windowMs: number } | null;
  /** No task of the key starts before this time: a `Date`, or Unix milliseconds. */
  readonly pausedUntil?: Date | number | null;
}

const CALL = "tasks.setLimits";
const MAX_DATE_MS = 8.64e15;
const TIME = "a Date or Unix milliseconds, such as Date.now() + 60_000, or null to resume";

export const LIMIT_CHANGES: Spec<KeyLimitChanges> = {
  concurrency: nullable(is.integer(1)),
  rate: nullable(nested<Rate>({ limit: required(is.integer(1)), windowMs: required(period), [STRICT]: true })),
  pausedUntil: nullable(
    rule(
      TIME,
      (time) =>
        (typeof time === "number" || is.hasMethods(time, "getTime")) && Number(time) > 0 && Number(time) <= MAX_DATE_MS,
    ),
  ),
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
  // A duration, or a time in seconds, would pause nothing.
  if (changes.pausedUntil && Number(changes.pausedUntil) < store.clock.wallClock() / 10)
    throw badValue(changes.pausedUntil, CALL, "pausedUntil", `give ${TIME}`);
  await checkKeyLengths(store, layout.prefix, [{ key }], options);
  const reads = { override: getPrefixOp(keys.override(limitKey)), registry: registryReads(layout) };
  const readOps = opsOf(reads);
  const { responses } = await store.txn(requestFor(keys, limitKey, changes, readOps), options);
  const { override, registry } = resultsOf(reads, responses.slice(-readOps.length));
  if (override.kvs.length > 0) warnIfIgnored(typeContext, registry, "setLimits()");
  return overrideAt(override.kvs, store.clock.wallClock());
}

function requestFor(
  keys: TaskKeys,
  limitKey: ByteString,
  { concurrency, rate, pausedUntil }: KeyLimitChanges,
  reads: readonly RequestOp[],
): TxnRequest {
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
  const success = [...writes, ...reads];
  if (rate === undefined) return { compare: [], success, failure: [] };
  // The open window has the old length. If it were a day, the new rate would not apply until tomorrow.
  const lengthKey = `${prefix}windowMs`;
  const hasSameLength = rate === null ? isAbsent(lengthKey) : comparison(lengthKey, { value: `${fields.windowMs}` });
  return { compare: [hasSameLength], success, failure: [deleteOp(keys.window(limitKey)), ...success] };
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
