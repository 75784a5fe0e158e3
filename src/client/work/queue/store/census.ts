/** Tells from three counts whether any partition of a queue has unclaimed work. */
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import { getPrefixOp } from "../../../kv/multi-read.ts";
import type { Layout } from "./layout.ts";

/** Bounds the keys that the store visits for each count. */
const MAX_COUNT = 512;

type Counts<Each> = Readonly<Record<"ready" | "markers" | "claims", Each>>;

export type Census = "claimed" | "unclaimed" | "unknown";

export function censusReads(layout: Layout): Counts<RequestOp> {
  const options = { countOnly: true, maxCount: MAX_COUNT };
  return {
    ready: getPrefixOp(layout.allReady, options),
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
