/**
 * Deletes the copies of dependencies' outcomes that no task needs (`../../format/task/outcome-copy.ts`). A task that ends deletes its
 * own, so these are the shared results, and the copies of tasks that have expired, or that a legacy worker has ended.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { comparison, deleteOp, deletePrefixOp, prefixRange } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import type { FleetView } from "../../../queue/fleet/fleet-view.ts";
import { commitEach } from "../../../storage/bulk.ts";
import { scanRange } from "../../admin/listing/record-scan.ts";
import { sourceIn } from "../../format/task/outcome-copy.ts";
import { CheckLoop } from "../../store/check-loop.ts";
import { readRecords } from "../../store/dependencies.ts";
import type { Service } from "../../store/service.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The pause between sweeps, and the least time for which a result is kept after its use. */
const SWEEP_MS = 600_000;
const KEYS_PER_PAGE = 256;

/** Sweeps for as long as there are copies. A worker that may stop soon sweeps once, when it first sees a blocked task. */
export function startSweeping(typeContext: TaskTypeContext, fleet: FleetView): Service {
  let hasSeenBlocked = false;
  const schedule = (): void => {
    if (loop.isScheduled) return;
    loop.after(SWEEP_MS, () => (fleet.delayFor("trim", "outcomes") === 0 ? loop.notify("") : schedule()));
  };
  const check = async (_: string, ctx: OperationContext): Promise<boolean> => {
    if (await sweep(typeContext, ctx)) schedule();
    return false;
  };
  const loop = new CheckLoop(typeContext, "delete the outcomes of dependencies", check, { isBackground: true });
  schedule();
  return {
    onEvent({ type }): void {
      if (type !== "blocked") return;
      if (!hasSeenBlocked) loop.notify("");
      hasSeenBlocked = true;
      schedule();
    },
    close: () => loop.close(),
  };
}

/** Returns whether there were any copies. */
async function sweep(typeContext: TaskTypeContext, ctx: OperationContext): Promise<boolean> {
  const { store, keys } = typeContext;
  const scan = (prefix: ByteString): AsyncIterable<{ readonly kvs: readonly KeyValue[] }> =>
    scanRange(store, prefixRange(prefix), { maxPage: KEYS_PER_PAGE }, () => ctx.callOptions());
  const usedBefore = store.clock.wallClock() - SWEEP_MS;
  const needed = new Set<ByteString>();
  let hasCopies = false;
  for await (const { kvs } of scan(keys.allOutcomeCopies)) {
    hasCopies ||= kvs.length > 0;
    for (const { value } of await dropOrphans(typeContext, kvs, ctx)) {
      if (value.includes('"apart":true')) needed.add(sourceIn(value));
    }
  }
  for await (const { kvs } of scan(keys.resultCopyUses)) {
    hasCopies ||= kvs.length > 0;
    const writes = kvs.flatMap(({ key, value, modRevision }) => {
      const source = key.slice(keys.resultCopyUses.length);
      if (needed.has(source) || Number(value) > usedBefore) return [];
      const success = [deleteOp(key), deletePrefixOp(keys.resultCopies + source)];
      return [{ request: { compare: [comparison(key, { modRevision })], success, failure: [] }, wakeKeys: [] }];
    });
    await Array.fromAsync(commitEach(store, writes, ctx));
  }
  return hasCopies;
}

/** Deletes the copies of the tasks that can never run again, and returns the others. */
async function dropOrphans(
  { store, keys, type }: TaskTypeContext,
  kvs: readonly KeyValue[],
  ctx: OperationContext,
): Promise<readonly KeyValue[]> {
  const idOf = ({ key }: KeyValue): string =>
    textOfPart(key.slice(keys.allOutcomeCopies.length).split("/", 1)[0] ?? "");
  const tasks = [...new Set(kvs.map(idOf))].map((id) => ({ type, id }));
  const records = await readRecords(store, tasks, ctx);
  const ended = new Set(
    tasks.filter((_, at) => !["open", "failed"].includes(records[at]?.state ?? "")).map(({ id }) => id),
  );
  // Each prefix is that of one run, which a later task with the same ID does not share.
  const runs = new Set(
    kvs.filter((kv) => ended.has(idOf(kv))).map(({ key }) => key.slice(0, key.lastIndexOf("/") + 1)),
  );
  const writes = [...runs].map((prefix) => ({
    request: { compare: [], success: [deletePrefixOp(prefix)], failure: [] },
    wakeKeys: [],
  }));
  await Array.fromAsync(commitEach(store, writes, ctx));
  return kvs.filter((kv) => !ended.has(idOf(kv)));
}
