/**
 * Deletes the finished tasks beyond `keepLatest`, in the background, so that finishing a task costs nothing more.
 *
 *     each minute: count ─▶ scan a state that has too many ─▶ leave out what is still needed ─▶ delete, 64 at a time
 *
 * The revision of a record orders the tasks and shows their age, so no wall clock is involved. A task is still needed for
 * a minute, in which its waiters read the outcome; while an unfinished task depends on it; and while its parent can run.
 * Dependants are read after the surplus is chosen, so none is missed that was submitted before the task became surplus.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { decodeJson } from "../../../../client/kv/codec.ts";
import { listNames } from "../../../../client/kv/list-names.ts";
import { namePrefix, textOfPart } from "../../../../client/kv/names.ts";
import { prefixRange, rangeRequest } from "../../../../client/kv/requests.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import type { FleetView } from "../../../queue/fleet/fleet-view.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { hasEnded, removal } from "../../admin/changes/remove.ts";
import { countTasks } from "../../admin/listing/counts.ts";
import { recordPrefix, scanRange } from "../../admin/listing/record-scan.ts";
import { decodeBlocked } from "../../format/task/format.ts";
import { type GroupHead, memberOf } from "../../format/task/group-format.ts";
import { TaskKeys } from "../../format/task/keys.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { CheckLoop } from "../../store/check-loop.ts";
import { readFinishedHistory } from "../../store/history.ts";
import type { KeepLatest } from "../../store/options/options.ts";
import type { Service } from "../../store/service.ts";
import { readHead } from "../../store/steps/groups.ts";
import { changeTasks, TASKS_PER_CHANGE, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The pause between rounds, and the least time for which a finished task is kept. */
const ROUND_MS = 60_000;
/** The most surplus tasks in memory. */
const MAX_SURPLUS = 10_000;
/** A list of dependencies can be large. */
const DEPENDANTS_PER_READ = 64;

type Finished = readonly [id: string, revision: number];

/** Trims until the service is closed, or the worker starts `draining`. */
export function startTrimming(
  typeContext: TaskTypeContext,
  keep: KeepLatest,
  fleet: FleetView,
  draining: AbortSignal,
): Service {
  const { store, keys } = typeContext;
  /** The store's revision at the end of the previous round. */
  let horizon = 0;
  let skipped = 0;
  const loop = new CheckLoop(
    typeContext,
    "delete the tasks beyond keepLatest",
    async (_, ctx) => {
      if (horizon > 0 && skipped++ >= fleet.delayFor("trim", "keepLatest")) {
        await trim(typeContext, keep, horizon, ctx);
        skipped = 0;
      }
      horizon = (await ctx.race(store.range(rangeRequest(keys.records), ctx.callOptions()))).header.revision;
      loop.after(ROUND_MS);
      return false;
    },
    { isBackground: true },
  );
  const close = (): void => loop.close();
  draining.addEventListener("abort", close);
  if (!draining.aborted) loop.notify("");
  return { close };
}

async function trim(
  typeContext: TaskTypeContext,
  keep: KeepLatest,
  horizon: number,
  ctx: OperationContext,
): Promise<void> {
  const { counts } = await countTasks(typeContext, ctx.callOptions());
  for (const state of ["done", "failed", "cancelled"] as const) {
    const count = keep[state];
    if (count === undefined || counts[state] <= count) continue;
    for await (const found of surplusOf(typeContext, state, count, ctx)) {
      const surplus = new Map(found.filter(([, revision]) => revision <= horizon));
      if (surplus.size === 0) continue;
      for await (const needed of dependenciesInUse(typeContext, ctx)) {
        for (const { type, id } of needed) if (type === typeContext.type) surplus.delete(id);
      }
      await removeAll(typeContext, surplus, ctx);
    }
  }
}

/** Yields the tasks after which at least `count` others have reached the same state. */
async function* surplusOf(
  { store, keys }: TaskTypeContext,
  state: keyof KeepLatest,
  count: number,
  ctx: OperationContext,
): AsyncGenerator<readonly Finished[], void, undefined> {
  const latest: Finished[] = [];
  const takeSurplus = (): Finished[] => latest.sort((a, b) => b[1] - a[1] || (a[0] < b[0] ? 1 : -1)).splice(count);
  for await (const { kvs } of scanRange(store, prefixRange(keys.records), { state }, () => ctx.callOptions())) {
    for (const { key, value, modRevision } of kvs) {
      if (value.startsWith(recordPrefix(state))) latest.push([textOfPart(key.slice(keys.records.length)), modRevision]);
    }
    if (latest.length >= count + MAX_SURPLUS) yield takeSurplus();
  }
  yield takeSurplus();
}

/** Yields the dependencies of the unfinished tasks of all types. */
async function* dependenciesInUse(
  { store }: TaskTypeContext,
  ctx: OperationContext,
): AsyncGenerator<readonly TaskReference[], void, undefined> {
  const scan = (prefix: string): AsyncIterable<{ readonly kvs: readonly KeyValue[] }> =>
    scanRange(store, prefixRange(prefix), { maxPage: DEPENDANTS_PER_READ }, () => ctx.callOptions());
  for await (const type of listNames(store, "task", ctx.callOptions())) {
    const keys = new TaskKeys(namePrefix("task", type));
    // In this order, a task that is released meanwhile is still found.
    for await (const { kvs } of scan(keys.allBlocked))
      yield kvs.flatMap(({ key, value }) => decodeBlocked(key, value).after);
    for await (const { kvs } of scan(keys.allAfter))
      yield kvs.flatMap(({ key, value }) => decodeJson(key, value) as TaskReference[]);
  }
}

/** Keeps a task that has changed since the scan, or whose parent can still run. */
async function removeAll(
  typeContext: TaskTypeContext,
  revisions: ReadonlyMap<string, number>,
  ctx: OperationContext,
): Promise<void> {
  const parents = new Map<string, Promise<boolean>>();
  const heads = new Map<string, Promise<GroupHead | undefined>>();
  const headOf = (group: string): Promise<GroupHead | undefined> => {
    const head = heads.get(group) ?? readHead(typeContext, group, ctx);
    heads.set(group, head);
    return head;
  };
  const change: TaskChange = async (task) => {
    const { id, record, recordKv } = task;
    if (record.state === "open" || recordKv.modRevision !== revisions.get(id)) return null;
    // Done members are deleted, or a large job would defeat the limit.
    const group = record.state === "failed" ? memberOf(id)?.group : undefined;
    const parent =
      group === undefined
        ? (await readFinishedHistory(typeContext, id, record, ctx)).parent
        : (await headOf(group))?.parent;
    if (parent !== undefined) {
      const key = JSON.stringify(parent);
      const ended = parents.get(key) ?? hasEnded(typeContext, parent, ctx);
      parents.set(key, ended);
      if (!(await ended)) return null;
    }
    return await removal(typeContext, task, ctx);
  };
  for (const ids of batchesOf([...revisions.keys()], TASKS_PER_CHANGE))
    await changeTasks(typeContext, ids, change, ctx);
}
