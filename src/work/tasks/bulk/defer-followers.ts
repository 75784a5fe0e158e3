/** Keeps the endings of tasks that are being erased from getting followers, until the purge has deleted their notices. */
import type { Store } from "../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { typesWith } from "../admin/changes/ending-notices.ts";
import { deferralOp } from "../format/notice-writes.ts";
import type { TaskLabels } from "../format/task/labels.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** How much longer than its wait an erasure may take. If it fails or its client stops, the followers come after that. */
const MARGIN_MS = 600_000;
const MAX_WAIT_MS = 86_400_000;
const RELEASE = { timeoutMs: 5_000 };

/** Returns a function that ends the deferral. It writes nothing unless a type has had `whenEnded`. */
export async function deferFollowers(
  store: Store,
  types: readonly TaskTypeContext[],
  { labels, waitMs }: { readonly labels: TaskLabels; readonly waitMs: number },
  ctx: OperationContext,
): Promise<(() => Promise<void>) | undefined> {
  const followed = await typesWith(types, (keys) => keys.endingMarker, ctx);
  if (followed.length === 0) return undefined;
  // A full store takes no followers either, and a role that cannot write a type ends none of its tasks.
  const unlessRefused = (error: unknown): undefined => {
    if (!hasCode(error, "NO_SPACE", "PERMISSION_DENIED")) throw error;
  };
  const ttlSeconds = Math.ceil((Math.min(waitMs, MAX_WAIT_MS) + MARGIN_MS) / 1_000);
  const lease = await store.grantLease(ttlSeconds, undefined, ctx.callOptions()).catch(unlessRefused);
  if (lease === undefined) return undefined;
  for (const { keys } of followed) {
    const request = { compare: [], success: [deferralOp(keys, labels, lease.id)], failure: [] };
    await store.txn(request, ctx.callOptions()).catch(unlessRefused);
  }
  // The lease also expires.
  return () => store.revokeLease(lease.id, RELEASE).catch(() => undefined);
}
