/** Decides whether a backend's `TIMEOUT` can name a holder. `HolderLookup` does the read. */
import type { LockHolder } from "../../errors.ts";
import type { OperationContext } from "../context/operation-context.ts";
import type { Demand } from "./acquisition.ts";
import type { Activity } from "./policy/failure-policy.ts";
import type { Runtime } from "./runtime.ts";

export interface FailedWait {
  readonly demand: Pick<Demand, "description" | "value" | "blocking">;
  readonly activity: Activity;
  /** When the wait began. */
  readonly since: number;
  readonly readHolder: (ctx: OperationContext) => Promise<LockHolder | null>;
}

/** Returns a `TIMEOUT` that names the holder, or else `error`. Sends nothing if the server is known to be failing or overloaded. */
export async function nameHolder(runtime: Runtime, error: unknown, wait: FailedWait): Promise<unknown> {
  const { demand, activity, since, readHolder } = wait;
  if (activity.awaitsAdmission) return error;
  if (activity.lastError !== null || runtime.progress.state.is !== "connected") return error;
  const { description, value, blocking } = demand;
  // A slow server may have granted the caller's own claim, which is being removed.
  const mayBeOwn = activity.awaitsResponse;
  return await runtime.holders.explain(
    error,
    { key: description, description, readHolder },
    { since, isNonBlocking: !blocking && !mayBeOwn, isOwn: ({ label }) => mayBeOwn && label === value },
  );
}
