/**
 * Tells a running workflow that only waits for a step's backoff from one whose handler is working.
 *
 * Only the holder knows that, so it stores until when it is idle. The marker is never deleted. It holds until that time,
 * unless the task has been claimed or has stored a step since: any other end of a wait is stored before the handler sees it.
 */
import type { OperationContext } from "../../../../context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../../kv/multi-read.ts";
import { comparison, getOp, prefixEnd } from "../../../../kv/requests.ts";
import { claimKeyOf, type StoredTask } from "../../format/stage.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import type { TaskTypeContext } from "../type-context.ts";

/** Returns a claimed task with comparisons that fail once it continues, or null if it may be working. */
export async function ifOnlyBackingOff(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<StoredTask | null> {
  const { store, keys } = typeContext;
  if (task.record.state !== "open" || !task.record.hasSteps) return null;
  const root = keys.steps(task.id);
  const [markerKey, claimKey, steps] = [
    root + PATHS.idleUntil,
    claimKeyOf(typeContext, task.record),
    root + PATHS.steps,
  ];
  const found = await readKeys(store, [markerKey, getOp(claimKey, { keysOnly: true })], ctx);
  const [marker, claim] = [found.get(markerKey), found.get(claimKey)];
  // The comparisons of `task` fail if the claim has ended meanwhile, so that it is read again.
  if (claim === undefined) return task;
  if (marker === undefined || marker.modRevision < claim.createRevision) return null;
  const minModRevision = marker.modRevision + 1;
  const later = await readKeys(
    store,
    [getPrefixOp(steps, { minModRevision, keysOnly: true, limit: 1, maxCount: 0 })],
    ctx,
  );
  if (later.size > 0 || Number(marker.value) <= store.clock.wallClock()) return null;
  const noLaterStep = comparison(steps, { modRevision: minModRevision }, "<", prefixEnd(steps));
  return { ...task, unchanged: [...task.unchanged, noLaterStep] };
}
