/** Reads what the metrics report about a type. It examines none of its tasks that are finished or not due. */

import type { CallOptions } from "../../../../client/connection/store.ts";
import { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import type { Backlog } from "../../../../client/telemetry/queue-depth.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { startTimeAmong } from "../../format/task/format.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { countStages } from "./counts.ts";
import { MAX_CLAIMS } from "./oldest-ready.ts";
import { examineBlocked } from "./unblocked.ts";

export async function readBacklog(typeContext: TaskTypeContext, options: CallOptions): Promise<Backlog> {
  const { store, layout, keys } = typeContext;
  using ctx = new OperationContext(store.clock, options);
  const bounded = { limit: MAX_CLAIMS, maxCount: 0 };
  const reads = {
    starts: getPrefixOp(keys.startTimes, bounded),
    claims: getPrefixOp(keys.claims, { ...bounded, keysOnly: true }),
    paused: getOp(layout.paused, { countOnly: true }),
    workers: getPrefixOp(layout.consumers, { countOnly: true }),
  };
  const [{ counts, unexamined, oldestReadyMs, runnable }, { paused, workers, starts, claims }] = await Promise.all([
    countStages(typeContext, { ...options, maxExamined: 0, skipsFinished: true }),
    readNamed(store, reads, ctx),
  ]);
  const { ready, running, blockedByKey, blockedByDependencies } = counts;
  const length = { blocked: blockedByKey + blockedByDependencies, waiting: ready + unexamined, running };
  const unserved =
    workers.count > 0 ? 0 : ready + blockedByKey + (await countUnblocked(typeContext, blockedByDependencies, ctx));
  return {
    length,
    ready,
    runnable,
    unserved,
    oldestReadyMs: oldestReadyMs ?? 0,
    oldestRunningMs: longestRunMs(starts.kvs, claims.kvs, store.clock.wallClock()),
    isPaused: paused.count > 0,
  };
}

function longestRunMs(starts: readonly KeyValue[], claims: readonly KeyValue[], now: number): number {
  // A start time can outlast its claim.
  const fences = new Set(claims.map(({ createRevision }) => createRevision));
  return starts.reduce((longest, kv) => Math.max(longest, now - (startTimeAmong(kv, fences) ?? now)), 0);
}

/** Returns how many of the `blocked` tasks are not known to wait for a dependency. In doubt, a missing worker is reported. */
async function countUnblocked(typeContext: TaskTypeContext, blocked: number, ctx: OperationContext): Promise<number> {
  return blocked === 0 ? 0 : Math.max(0, blocked - (await examineBlocked(typeContext, ctx)).waiting);
}
