/** Reads how many more tasks a type may start within its `perType` limits. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp } from "../../../client/kv/multi-read.ts";
import { getOp, rangeAt } from "../../../client/kv/requests.ts";
import type { KeyValue, RequestOp, ResponseOp } from "../../../shared/wire/kv.ts";
import type { Layout } from "../../storage/layout.ts";
import type { TypeLimits } from "./options/options.ts";
import { decodeSettings } from "./options/type-settings.ts";
import type { TaskTypeContext } from "./type-context.ts";

interface TypeUsage {
  readonly free: number;
  readonly claims: number;
  readonly isWindowFull: boolean;
  /** The rate window, if one is open. */
  readonly counter: KeyValue | undefined;
}

export function typeUsageReads(layout: Layout): RequestOp[] {
  return [getPrefixOp(layout.allClaims, { countOnly: true }), getOp(layout.limitWindow)];
}

export function typeUsageOf({ concurrency, rate }: TypeLimits, responses: readonly ResponseOp[]): TypeUsage {
  const [counter] = rangeAt(responses, 1).kvs;
  const claims = rangeAt(responses, 0).count;
  const slots = (concurrency ?? Number.POSITIVE_INFINITY) - claims;
  const starts = (rate?.limit ?? Number.POSITIVE_INFINITY) - Number(counter?.value ?? 0);
  return { free: Math.max(0, Math.min(slots, starts)) || 0, claims, isWindowFull: starts <= 0, counter };
}

/** Returns the workers' limits, by the type's record as this client last read it. */
export function storedTypeLimits({ settings }: TaskTypeContext): TypeLimits {
  const stored = decodeSettings(settings.record?.value) ?? {};
  const { "perType.concurrency": concurrency, "perType.rate.limit": limit, "perType.rate.windowMs": windowMs } = stored;
  return {
    ...(typeof concurrency === "number" && { concurrency }),
    ...(typeof limit === "number" && { rate: { limit, windowMs: Number(windowMs) } }),
  };
}

/** Without stored limits, it is infinite and takes no request. */
export async function readTypeCapacity(typeContext: TaskTypeContext, ctx: OperationContext): Promise<number> {
  const limits = storedTypeLimits(typeContext);
  if ((limits.concurrency ?? limits.rate) === undefined) return Number.POSITIVE_INFINITY;
  const request = { compare: [], success: typeUsageReads(typeContext.layout), failure: [] };
  return typeUsageOf(limits, (await ctx.race(typeContext.store.txn(request, ctx.callOptions()))).responses).free;
}
