/**
 * Deletes the call IDs of tasks that are gone. Such an ID has no lease, because its task can wait or be retried for any time.
 *
 * About once a day, one client of each task type scans all IDs, and deletes those of the types that it may read. It leaves
 * those that are newer than the previous scan, because a handler that has lost its task may still be running.
 */
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { readPages } from "../../client/kv/range-pages.ts";
import { comparison, deleteOp, isAbsent, prefixEnd, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { inBackground } from "../../shared/arguments/background.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import { taskRecordKey } from "../calls/call-id.ts";
import type { EntityTypeState } from "../store/type-state.ts";

export const SWEEP_CHECK_MS = 3_600_000;
const SWEEP_INTERVAL_MS = 86_400_000;
const PAGE_KEYS = 100;

/** Starts a sweep in the background if one is due. A client asks the store once an hour at most. */
export function sweepIfDue(state: EntityTypeState, taskType: string): void {
  const { clock } = state.store;
  if (clock.now() < (state.nextSweeps.get(taskType) ?? Number.NEGATIVE_INFINITY)) return;
  state.nextSweeps.set(taskType, clock.now() + SWEEP_CHECK_MS);
  outsideTrace(() => sweep(state, taskType)).catch((error: unknown) => {
    if (state.store.state.is === "closed") return;
    const problem = `deleting the call IDs of ended tasks will be repeated: ${messageOf(error)}`;
    logOf(clock).write("warn", {}, `entities ${JSON.stringify(state.name)}: ${problem}`);
  });
}

async function sweep(state: EntityTypeState, taskType: string): Promise<void> {
  const { store, keys } = state;
  using ctx = new OperationContext(store.clock, inBackground({}));
  const key = keys.swept(taskType);
  const [previous] = (await store.range(rangeRequest(key), ctx.callOptions())).kvs;
  const now = Math.floor(store.clock.wallClock());
  // A time in the future is from a wrong clock.
  if (previous !== undefined && Math.abs(now - Number(previous.value)) < SWEEP_INTERVAL_MS) return;
  const compare = [comparison(key, { modRevision: previous?.modRevision ?? 0 })];
  const { succeeded } = await store.txn({ compare, success: [putOp(key, `${now}`)], failure: [] }, ctx.callOptions());
  if (!succeeded || previous === undefined) return;
  const denied = new Set<string>();
  const all = rangeRequest(keys.taskCalls, { rangeEnd: prefixEnd(keys.taskCalls), limit: PAGE_KEYS, keysOnly: true });
  for await (const { kvs } of readPages(store, all, ctx)) {
    const old = kvs.filter(({ modRevision }) => modRevision < previous.modRevision);
    for (const [type, ids] of Map.groupBy(old, (kv) => keys.taskOfCall(kv.key).type)) {
      if (denied.has(type)) continue;
      const request = { compare: [], success: ids.map((kv) => deletionOf(state, kv)), failure: [] };
      await store.txn(request, ctx.callOptions()).catch((error: unknown) => {
        if (!hasCode(error, "PERMISSION_DENIED")) throw error;
        denied.add(type);
      });
    }
  }
}

/** An ID with a lease belongs to a task in another store. */
function deletionOf({ keys }: EntityTypeState, { key, modRevision }: KeyValue): RequestOp {
  const isUnchanged = comparison(key, { modRevision });
  const compare = [isUnchanged, comparison(key, { lease: 0n }), isAbsent(taskRecordKey(keys.taskOfCall(key)))];
  return { type: "txn", request: { compare, success: [deleteOp(key)], failure: [] } };
}
