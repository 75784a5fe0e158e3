/** Reads how many more tasks each limit key may start, by the settings that the type's workers have stored. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { decodeSlot } from "../../format/task/format.ts";
import type { KeyLimits } from "../../store/options/options.ts";
import { overrideAt } from "../../store/options/override-format.ts";
import { decodeSettings } from "../../store/options/type-settings.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { delayRanges } from "./sources.ts";

/** The most control keys of each kind that are read. */
const MAX_LISTED = 10_000;

export interface KeyCapacity {
  readonly limitKey: ByteString;
  /** Infinite without limits. */
  readonly free: number;
  /** The due times of its delayed tasks that no worker has moved to its backlog yet, earliest first. */
  readonly dueTimes: readonly number[];
}

export interface KeyCapacities {
  /** The keys that may have waiting tasks, those with the oldest backlog first. */
  readonly waiting: readonly KeyCapacity[];
  readonly paused: readonly ByteString[];
  /** Null if they are unknown. A key then has capacity for one task, unless it is using any. */
  readonly defaults: KeyLimits | null;
  readonly hasWorker: boolean;
  /** False if keys are left out. */
  readonly isComplete: boolean;
}

export async function readKeyCapacities(
  typeContext: TaskTypeContext,
  now: number,
  ctx: OperationContext,
): Promise<KeyCapacities> {
  const { keys, layout, settings } = typeContext;
  const bounded = { limit: MAX_LISTED, maxCount: 0 };
  const dueRanges = delayRanges(typeContext, now).due.filter(({ key }) => key === keys.allDelayedKeyed);
  const reads = {
    markers: getPrefixOp(keys.backlogMarker(""), { ...bounded, keysOnly: true }),
    due: dueRanges.map(({ key, rangeEnd }) => getOp(key, { rangeEnd, ...bounded, keysOnly: true })),
    overrides: getPrefixOp(keys.overrides, bounded),
    slots: getPrefixOp(keys.allSlots, bounded),
    windows: getPrefixOp(keys.window(""), bounded),
    workers: getPrefixOp(layout.consumers, { countOnly: true }),
  };
  const found = await settings.readWithRecord(reads, ctx);
  // Both `g/<kind>/<key>` and `l/<due>/<key>` have it in third place.
  const byLimitKey = (kvs: readonly KeyValue[]): Map<ByteString, KeyValue[]> =>
    Map.groupBy(kvs, ({ key }) => key.slice(layout.prefix.length).split("/")[2] ?? "");
  const markers = byLimitKey(found.markers.kvs.toSorted((a, b) => a.createRevision - b.createRevision));
  const due = byLimitKey(found.due.flatMap(({ kvs }) => kvs));
  const [slots, windows] = [byLimitKey(found.slots.kvs), byLimitKey(found.windows.kvs)];
  const overrides = new Map([...byLimitKey(found.overrides.kvs)].map(([key, kvs]) => [key, overrideAt(kvs, now)]));
  const defaults = defaultsOf(typeContext);

  const freeOf = (limitKey: ByteString): number => {
    const { concurrency = Number.POSITIVE_INFINITY, rate, pausedUntil } = { ...defaults, ...overrides.get(limitKey) };
    const isUnread =
      isBeyond(found.overrides.kvs, keys.override(limitKey)) ||
      isBeyond(found.slots.kvs, keys.slots(limitKey)) ||
      isBeyond(found.windows.kvs, keys.window(limitKey));
    if (pausedUntil !== undefined || isUnread) return 0;
    const [taken, window] = [slots.get(limitKey) ?? [], windows.get(limitKey)?.[0]];
    if (defaults === null) return taken.length === 0 && window === undefined ? 1 : 0;
    const inWindow =
      rate === undefined
        ? Number.POSITIVE_INFINITY
        : rate.limit - Number(window?.value ?? 0) - carriedOver(taken, window);
    return Math.max(0, Math.min(concurrency - taken.length, inWindow)) || 0;
  };
  const lists = [found.markers, ...found.due, found.overrides, found.slots, found.windows];
  return {
    waiting: [...new Set([...markers.keys(), ...due.keys()])].map((limitKey) => ({
      limitKey,
      free: freeOf(limitKey),
      dueTimes: (due.get(limitKey) ?? []).map(({ key }) => layout.dueOf(key)),
    })),
    paused: [...overrides].flatMap(([limitKey, { pausedUntil }]) => (pausedUntil === undefined ? [] : [limitKey])),
    defaults,
    hasWorker: found.workers.count > 0,
    isComplete: lists.every(({ kvs }) => kvs.length < MAX_LISTED),
  };
}

/** Counts the tasks that were admitted in an earlier window and have not started. They take their capacity from this one. */
export function carriedOver(slots: readonly KeyValue[], window: KeyValue | undefined): number {
  const openedAt = window?.createRevision ?? Number.POSITIVE_INFINITY;
  return slots.filter((slot) => decodeSlot(slot) !== null && slot.modRevision < openedAt).length;
}

/** Whether a list may have been cut off before the end of the keys under `prefix`. */
function isBeyond(kvs: readonly KeyValue[], prefix: ByteString): boolean {
  const last = kvs[MAX_LISTED - 1]?.key;
  return last !== undefined && (last < prefix || last.startsWith(prefix));
}

/** Returns the limits of a key without an override, or null if they are unknown. */
export function defaultsOf({ settings, perKey = {} }: TaskTypeContext): KeyLimits | null {
  const stored = decodeSettings(settings.record?.value);
  if (stored === null) return (perKey.concurrency ?? perKey.rate ?? perKey.fair) === undefined ? null : perKey;
  const { "perKey.concurrency": concurrency, "perKey.rate.limit": limit, "perKey.rate.windowMs": windowMs } = stored;
  return {
    fair: stored["perKey.fair"] === true,
    ...(typeof concurrency === "number" && { concurrency }),
    ...(typeof limit === "number" && { rate: { limit, windowMs: Number(windowMs) } }),
  };
}
