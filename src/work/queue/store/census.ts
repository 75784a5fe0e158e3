/** Tells from three counts whether any partition of a queue has unclaimed work. */

import { getPrefixOp, type Results } from "../../../client/kv/multi-read.ts";
import type { RequestOp } from "../../../shared/wire/kv.ts";
import { type Layout, visiblePartition } from "../../storage/layout.ts";

/** Bounds the keys that the store visits for each count. */
const MAX_COUNT = 512;
const MAX_LISTED = 8;

type Counts<Each> = Readonly<Record<"ready" | "markers" | "claims", Each>>;

export type Census = "claimed" | "unclaimed" | "unknown";

/** @param listsFirst whether to return the first ready keys too, for `occupiedPartitions` */
export function censusReads(layout: Layout, listsFirst = false): Counts<RequestOp> {
  const options = { countOnly: true, maxCount: MAX_COUNT };
  return {
    ready: getPrefixOp(
      layout.allReady,
      listsFirst ? { keysOnly: true, limit: MAX_LISTED, maxCount: MAX_COUNT } : options,
    ),
    markers: getPrefixOp(layout.allGroupMarkers, options),
    claims: getPrefixOp(layout.allClaims, options),
  };
}

export function censusOf({ ready, markers, claims }: Counts<{ readonly count: number }>): Census {
  if (claims.count >= MAX_COUNT) return "unknown";
  return ready.count + markers.count === claims.count ? "claimed" : "unclaimed";
}

/** Whether the queue has no ready or claimed message. */
export function isEmpty({ ready, markers }: Counts<{ readonly count: number }>): boolean {
  return ready.count + markers.count === 0;
}

/** Returns the partitions that have ready or claimed messages, or null if the census has not listed all messages. */
export function occupiedPartitions(layout: Layout, { ready, markers }: Results<Counts<RequestOp>>): number[] | null {
  if (markers.count > 0 || ready.more || ready.count > ready.kvs.length) return null;
  return ready.kvs.map(({ key }) => visiblePartition(Number.parseInt(key.slice(layout.allReady.length), 16)));
}
