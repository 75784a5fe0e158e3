/**
 * The limits of one key that are set at run time, in place of the type's `perKey`. Each field is a number under its own
 * key, `g/o/<key>/<field>`, so a change is one write that neither reads first nor conflicts with another.
 */

import type { ByteString, Compare, KeyValue } from "../../../../shared/wire/kv.ts";
import { comparison, prefixEnd } from "../../../kv/requests.ts";
import type { KeyLimits } from "../store/options.ts";

/** The limits that `TaskType.setLimits` has stored for a key. The type's `perKey` supplies the others. */
export interface KeyOverride extends Pick<KeyLimits, "concurrency" | "rate"> {
  /** No task of the key starts before this time, in Unix milliseconds. */
  readonly pausedUntil?: number;
}

export type OverrideField = "concurrency" | "limit" | "windowMs" | "pausedUntil";

/** For a worker, a key is paused for as long as it has `pausedUntil`, which `override-view.ts` deletes on time. */
export type EffectiveLimits = KeyLimits & KeyOverride;

export function isReadable({ value }: KeyValue): boolean {
  return /^[1-9]\d{0,15}$/.test(value);
}

/** Leaves out a field that cannot be read. Workers report it. */
export function decodeOverride(kvs: readonly KeyValue[]): KeyOverride {
  const fields: Partial<Record<OverrideField, number>> = Object.fromEntries(
    kvs.filter(isReadable).map(({ key, value }) => [key.slice(key.lastIndexOf("/") + 1), Number(value)]),
  );
  const { concurrency, limit, windowMs, pausedUntil } = fields;
  return {
    ...(concurrency !== undefined && { concurrency }),
    ...(limit !== undefined && windowMs !== undefined && { rate: { limit, windowMs } }),
    ...(pausedUntil !== undefined && { pausedUntil }),
  };
}

/** Like `decodeOverride`, without a pause that has ended by `now`. */
export function overrideAt(kvs: readonly KeyValue[], now: number): KeyOverride {
  const { pausedUntil = 0, ...limits } = decodeOverride(kvs);
  return pausedUntil > now ? { ...limits, pausedUntil } : limits;
}

export function withOverride(limits: KeyLimits, kvs: readonly KeyValue[]): EffectiveLimits {
  return kvs.length === 0 ? limits : { ...limits, ...decodeOverride(kvs) };
}

/** Comparisons that hold while `kvs`, as seen under `prefix` at any earlier time, are still the whole override. */
export function isOverrideUnchanged(prefix: ByteString, kvs: readonly KeyValue[]): Compare[] {
  const latest = Math.max(0, ...kvs.map(({ modRevision }) => modRevision));
  return [
    comparison(prefix, { modRevision: latest + 1 }, "<", prefixEnd(prefix)),
    ...kvs.map(({ key, modRevision }) => comparison(key, { modRevision })),
  ];
}
