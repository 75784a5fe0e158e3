/**
 * The limits of one key that are set at run time, in place of the type's `perKey`. Each field is a number under its own
 * key, `g/o/<key>/<field>`, so a change is one write that neither reads first nor conflicts with another.
 */

import { comparison, prefixEnd } from "../../../client/kv/requests.ts";
import type { ByteString, Compare, KeyValue } from "../../../shared/wire/kv.ts";
import type { KeyLimits } from "../store/options/options.ts";
import { decodeOverride, type KeyOverride } from "../store/options/override-format.ts";

/** For a worker, a key is paused for as long as it has `pausedUntil`, which `override-view.ts` deletes on time. */
export type EffectiveLimits = KeyLimits & KeyOverride;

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
