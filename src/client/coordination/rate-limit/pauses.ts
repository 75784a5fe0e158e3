/** Begins and ends a limiter's pauses. Each is a key on its own lease, so the one that ends last decides. */

import type { Rule } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { Store } from "../../connection/store.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { deleteRequest, prefixEnd, putRequest } from "../../kv/requests.ts";
import { endWindowAfter } from "../../kv/window-lease.ts";
import type { LimiterKeys } from "./keys.ts";

const MAX_PAUSE_MS = 365 * 86_400_000;
/** No limit is higher, so clients of earlier releases are denied too. */
const FULL = `${Number.MAX_SAFE_INTEGER}`;

export const pauseDuration: Rule = is.numeric(
  `a number of milliseconds from 0 to ${MAX_PAUSE_MS} (365 days)`,
  (ms) => ms >= 0 && ms <= MAX_PAUSE_MS,
);

/** @param durationMs a positive integer */
export async function beginPause(
  store: Store,
  keys: LimiterKeys,
  durationMs: number,
  ctx: OperationContext,
): Promise<void> {
  const { id } = await ctx.race(store.grantLease(Math.ceil(durationMs / 1_000), 0n, ctx.callOptions()));
  await store.put(putRequest(keys.pause(durationMs, id), FULL, id), ctx.callOptions());
  endWindowAfter(store, id, durationMs);
}

export async function endPauses(store: Store, keys: LimiterKeys, ctx: OperationContext): Promise<void> {
  const request = { ...deleteRequest(keys.pauses, prefixEnd(keys.pauses)), prevKv: true };
  const { prevKvs } = await store.deleteRange(request, ctx.callOptions());
  // A failure is harmless, because the leases expire anyway.
  for (const { lease } of prevKvs) store.revokeLease(lease).catch(() => undefined);
}
