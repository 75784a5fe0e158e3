/**
 * Keeps a parent's cleanup steps from running beside the handlers of its groups' members. A member stays unfinished until
 * its handler has ended, and the parent waits while an unfinished one may be running. Both waits are bounded.
 */

import { hasCode, OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import { endsWithin } from "../../../handlers/shutdown.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { groupsIn } from "../../format/steps/added-items.ts";
import { decodeCleanups } from "../../format/steps/cleanup-marker.ts";
import { PATHS, type StepData } from "../../format/steps/step-format.ts";
import type { Group } from "../../format/task/group-format.ts";
import { readHead, unfinishedOp } from "../../store/steps/groups.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** How long the cleanup of a cancelled task waits for steps, and for members, that ignore their signal. */
export const ABORTED_WORK_MS = 30_000;
const POLL_MS = 250;

/**
 * Waits for the work of a cancelled member, if its parent is cancelled too and has cleanup steps.
 * @param work the member's handler and its running steps
 */
export async function awaitCancelledMember(
  typeContext: TaskTypeContext,
  group: string,
  work: readonly unknown[],
  signal: AbortSignal,
): Promise<void> {
  const { store } = typeContext;
  const ended = Promise.allSettled(work);
  using ctx = new OperationContext(store.clock, { signal });
  const parent = (await readHead(typeContext, group, ctx))?.parent;
  if (parent === undefined) return;
  const keys = keysOf(parent);
  const reads = [keys.cancellation(parent.id), keys.steps(parent.id) + PATHS.cleanups];
  try {
    const found = await readKeys(
      store,
      reads.map((key) => getOp(key, { keysOnly: true })),
      ctx,
    );
    if (found.size < reads.length) return;
  } catch (error) {
    // The parent may have cleanup steps.
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
  }
  await endsWithin(store.clock, ended, { timeoutMs: ABORTED_WORK_MS, signal });
}

/** Call it once the parent's groups are stopped. It returns at once if a cleanup step may have started. */
export async function awaitRunningMembers(
  typeContext: TaskTypeContext,
  data: StepData,
  isClosing: () => boolean,
  ctx: OperationContext,
): Promise<void> {
  if (decodeCleanups(data.get(PATHS.cleanups)).startedAfter !== undefined) return;
  const { clock } = typeContext.store;
  const endsAt = clock.now() + ABORTED_WORK_MS;
  for (const group of groupsIn(data.keys())) {
    while (clock.now() < endsAt && !isClosing() && (await mayBeRunning(typeContext, group, ctx)))
      await ctx.sleep(POLL_MS);
  }
}

/** Without a worker, the members stay unfinished, and the parent would hold its slot in vain. */
async function mayBeRunning({ store, type }: TaskTypeContext, group: Group, ctx: OperationContext): Promise<boolean> {
  const claims = getPrefixOp(keysOf(group).claims, { keysOnly: true, limit: 2, maxCount: 0 });
  const found = await readNamed(store, { open: unfinishedOp(group), claims }, ctx);
  const ownClaims = group.type === type ? 1 : 0;
  return found.open.kvs.length > 0 && found.claims.kvs.length > ownClaims;
}
