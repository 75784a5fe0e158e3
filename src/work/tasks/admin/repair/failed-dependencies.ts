/** Refuses a retry that would fail again without running, because a dependency is still failed. */
import type { Store } from "../../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { getOp } from "../../../../client/kv/requests.ts";
import { nameOf } from "../../../../shared/task-order/rounds.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { retryRefused } from "../../format/ambiguity.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { copiesOf, copyKey } from "../../format/task/outcome-copy.ts";
import type { TaskReference } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { FailedTask } from "./failed-task.ts";

/** Each takes two reads, and etcd allows 128 operations in a transaction. */
const DEPENDENCIES_PER_READ = 64;

/** The single retries that each client has in flight. */
const inFlight = new WeakMap<Store, Map<string, Promise<unknown>>>();

/** Makes the retries of a task's dependants wait for `retry`, so that a program can call them all in one `Promise.all`. */
export async function announced<T>({ store, type }: TaskTypeContext, id: string, retry: Promise<T>): Promise<T> {
  const [retries, name] = [inFlight.get(store) ?? new Map<string, Promise<unknown>>(), nameOf({ type, id })];
  inFlight.set(store, retries.set(name, retry));
  try {
    return await retry;
  } finally {
    if (retries.get(name) === retry) retries.delete(name);
  }
}

/** @throws QuorateError `FAILED_PRECONDITION` */
export async function refuseIfDependencyFailed(
  typeContext: TaskTypeContext,
  task: FailedTask,
  ctx: OperationContext,
): Promise<void> {
  // The retry of any other task only waits for its dependencies to settle.
  if (task.history.blocked !== true) return;
  const awaited = new Set<Promise<unknown>>();
  for (;;) {
    const failed = await findFailed(typeContext, task, ctx);
    if (failed === undefined) return;
    const { type, id, hasFailedEarlier } = failed;
    // A reused ID can form a cycle, in which each retry would wait for the next.
    const retry = hasFailedEarlier ? inFlight.get(typeContext.store)?.get(nameOf(failed)) : undefined;
    if (retry === undefined || awaited.has(retry)) {
      throw retryRefused(
        task.id,
        (say) =>
          `its dependency ${id} of type ${JSON.stringify(type)} is still failed, so it would fail again. ` +
          `For that task, first use ${say.remedy({ action: "retry", type, id })}`,
      );
    }
    awaited.add(retry);
    await ctx.race(Promise.allSettled([retry]));
  }
}

async function findFailed(
  { store, keys }: TaskTypeContext,
  { id, history: { after = [], run = "" }, stored }: FailedTask,
  ctx: OperationContext,
): Promise<(TaskReference & { readonly hasFailedEarlier: boolean }) | undefined> {
  const copies = copiesOf(keys, { id, run });
  const dependencies = after.map((task, position) => ({
    ...task,
    failure: keysOf(task).history("failed", task.id),
    success: copyKey(copies, position, "done"),
  }));
  // One type for each read, because the user may lack access to some.
  const types = Map.groupBy(dependencies, (task) => task.type);
  for (const batch of [...types.values()].flatMap((ofType) => batchesOf(ofType, DEPENDENCIES_PER_READ))) {
    const reads = batch
      .flatMap(({ failure, success }) => [failure, success])
      .map((key) => getOp(key, { keysOnly: true }));
    const found = await readKeys(store, reads, ctx).catch((error: unknown) => {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    });
    // After a success, the failure is that of a later task with the same ID.
    const failed = batch.find(({ failure, success }) => found?.has(failure) === true && !found.has(success));
    if (failed === undefined) continue;
    const failedAt = found?.get(failed.failure)?.modRevision ?? 0;
    return { type: failed.type, id: failed.id, hasFailedEarlier: failedAt < stored.recordKv.modRevision };
  }
  return undefined;
}
