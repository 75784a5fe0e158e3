/**
 * Tells a running workflow that only waits, for one child or for a step's backoff, from one whose handler is working.
 *
 * Only the holder knows that. It marks the call that its handler awaits alone, or stores until when it is idle. Neither
 * mark is deleted. It holds until the wait ends, unless the task has stored a step since.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../../client/kv/multi-read.ts";
import { comparison, getOp, prefixEnd, prefixRange } from "../../../../client/kv/requests.ts";
import { scanValues } from "../../../../client/kv/value-scan.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { claimKeyOf, type StoredTask } from "../../format/stage.ts";
import { PATHS, type Step, stepsIn } from "../../format/steps/step-format.ts";
import type { TaskTypeContext } from "../type-context.ts";

/** The write of a call can carry the end of the previous step. */
const STEPS_PER_CALL = 4;

/** Returns a claimed task with comparisons that fail once it continues, or null if it may be working. */
export async function ifOnlyWaiting(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<StoredTask | null> {
  if (task.record.state !== "open" || !task.record.hasSteps) return null;
  return (await ifOnlyBackingOff(typeContext, task, ctx)) ?? (await ifOnlyCalling(typeContext, task, ctx));
}

/** Any other open wait proves nothing, because the handler may work beside it, outside steps or without `recordStart`. */
async function ifOnlyCalling(
  { store, keys }: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<StoredTask | null> {
  const root = keys.steps(task.id);
  const range = prefixRange(root + PATHS.steps);
  let latest = 0;
  for await (const { kvs } of scanValues(store, range, { keysOnly: true }, () => ctx.callOptions()))
    for (const { modRevision } of kvs) latest = Math.max(latest, modRevision);
  const read = getPrefixOp(range.key, { minModRevision: latest, limit: STEPS_PER_CALL, maxCount: 0 });
  const written = [...(await readKeys(store, [read], ctx)).values()];
  const call = stepsOf(root, written).find(({ state, isOnly }) => state === "waiting" && isOnly === true);
  // A retry writes all steps at once.
  if (call?.child === undefined || call.restoredFrom !== undefined) return null;
  // The handler can get an outcome before its step is stored.
  const outcome = root + PATHS.outcome(call.child.id);
  if ((await readKeys(store, [getOp(outcome, { keysOnly: true })], ctx)).size > 0) return null;
  const noLaterStep = comparison(range.key, { modRevision: latest + 1 }, "<", range.rangeEnd);
  return { ...task, unchanged: [...task.unchanged, noLaterStep, comparison(outcome, { createRevision: 0 })] };
}

export function stepsOf(root: ByteString, kvs: readonly KeyValue[]): Step[] {
  return stepsIn(new Map(kvs.map(({ key, value }) => [key.slice(root.length), value])), { skipsDamaged: true });
}

/** The idle marker also ends with its claim. Any other end of a backoff is stored before the handler sees it. */
async function ifOnlyBackingOff(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<StoredTask | null> {
  const { store, keys } = typeContext;
  if (task.record.state !== "open") return null;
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
