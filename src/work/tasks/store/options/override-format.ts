/** Decodes the limits that were set for a key at run time; see `../../limits/overrides.ts`. */

import type { KeyValue } from "../../../../shared/wire/kv.ts";
import type { KeyLimits } from "./options.ts";

/** The limits that `TaskType.setLimits` has stored for a key. The type's `perKey` supplies the others. */
export interface KeyOverride extends Pick<KeyLimits, "concurrency" | "rate"> {
  /** No task of the key starts before this time, in Unix milliseconds. */
  readonly pausedUntil?: number;
}

export type OverrideField = "concurrency" | "limit" | "windowMs" | "pausedUntil";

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
