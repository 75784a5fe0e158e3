/**
 * Applies `perType` to a worker's claims (`../../queue/claims/limited-claims.ts`). Every run of every task takes a claim, whatever
 * its key and its producer. So the claims themselves are the concurrency slots, and each is counted in a rate window.
 */
import type { ClaimLimit } from "../../queue/claims/limited-claims.ts";
import type { TypeLimits } from "../store/options/options.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { typeUsageOf, typeUsageReads } from "../store/type-usage.ts";
import { RateWindows } from "./rate-window.ts";

const RECHECK_MS = 1_000;
const RECHECKS_PER_WINDOW = 10;

/** Returns undefined if nothing is limited. */
export function typeLimitOf({ store, layout }: TaskTypeContext, limits: TypeLimits = {}): ClaimLimit | undefined {
  const { concurrency, rate } = limits;
  if ((concurrency ?? rate) === undefined) return undefined;
  const windowRecheckMs = Math.min(RECHECK_MS, Math.max(1_000, rate?.windowMs ?? 0) / RECHECKS_PER_WINDOW);
  const windows = new RateWindows(store);
  return {
    reads: typeUsageReads(layout),
    allowanceOf(responses) {
      const { free, claims, isWindowFull, counter } = typeUsageOf(limits, responses);
      const window = { key: layout.limitWindow, kv: counter };
      return {
        free,
        claims,
        recheckMs: isWindowFull ? windowRecheckMs : RECHECK_MS,
        commit: (change, writes, send, ctx) => windows.send({ rate, window, change }, writes, ctx, send),
      };
    },
  };
}
