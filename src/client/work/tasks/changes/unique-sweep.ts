/**
 * Deletes the unique markers of tasks that a process of 0.4 has ended. Such a marker blocks nothing, but its key may never
 * be used again. A sample of the submissions checks the markers after its own. Markers sort by hash, so this covers all of
 * them without a cursor, a timer or an upgraded worker, and checks four for each one that is written.
 */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { Store } from "../../../connection/store.ts";
import { OperationContext } from "../../../context/operation-context.ts";
import { readKeys } from "../../../kv/multi-read.ts";
import { describeNamed } from "../../../kv/names.ts";
import { getOp, prefixEnd } from "../../../kv/requests.ts";
import { warnIfLasting } from "../../retried-errors.ts";
import { decodeMarker, deleteMarkerOp, isUnfinished } from "../state/unique-marker.ts";
import { commit } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

const SUBMISSIONS_PER_SWEEP = 16;
const MARKERS_PER_SWEEP = 64;
/** The submission waits for its sweep, because its process may exit next. */
const TIMEOUT_MS = 2_000;

export function drawsSweep({ random }: Store): boolean {
  return random.uint32() % SUBMISSIONS_PER_SWEEP === 0;
}

/** Never rejects, because the caller's task is already stored. */
export async function sweepMarkers(
  typeContext: TaskTypeContext,
  from: ByteString,
  caller: OperationContext,
): Promise<void> {
  const { store, keys, type } = typeContext;
  try {
    using ctx = new OperationContext(store.clock, { ...caller.callOptions(), timeoutMs: TIMEOUT_MS });
    const page = { limit: MARKERS_PER_SWEEP, maxCount: 0 };
    const reads = [
      getOp(from, { ...page, rangeEnd: prefixEnd(keys.uniqueMarkers) }),
      getOp(keys.uniqueMarkers, { ...page, rangeEnd: from }),
    ];
    const kvs = [...(await readKeys(store, reads, ctx)).values()].slice(0, MARKERS_PER_SWEEP);
    const others = kvs.filter(({ key }) => key !== from).map((kv) => ({ kv, marker: decodeMarker(kv) }));
    if (others.length === 0) return;
    const records = others.flatMap(({ marker }) => (marker === null ? [] : [keys.record(marker.id)]));
    const found = await readKeys(store, records, ctx);
    const strays = others.filter(({ marker }) => marker === null || !isUnfinished(keys, marker, found));
    const success = strays.map(({ kv }) => deleteMarkerOp(kv));
    if (success.length > 0) await commit(typeContext, [{ compare: [], success, wakeKeys: [] }], ctx);
  } catch (error) {
    if (!caller.isDone)
      warnIfLasting(store.clock, describeNamed("task type", type), "delete unused unique keys", error);
  }
}
