/** Finds the failed children that `retryFailed` leaves alone, because their parents may have replaced or undone their work. */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { readParent } from "../../family/waiting-parent.ts";
import type { Wording } from "../../format/advice.ts";
import { retryRefused } from "../../format/ambiguity.ts";
import { keysOf } from "../../format/child-outcome.ts";
import { decodeHistory } from "../../format/task/format.ts";
import { memberOf } from "../../format/task/group-format.ts";
import type { History, TaskReference } from "../../format/task/record.ts";
import { readHead } from "../../store/steps/groups.ts";
import { TASKS_PER_CHANGE } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { wordingOf } from "../changes/client-wording.ts";
import { cancelAllWithDescendants } from "./cancel-descendants.ts";
import type { FailedTask } from "./failed-task.ts";

const REASONS = { missing: "no longer exists", done: "is done", movedOn: "has continued without it" };

/** The skipped children of one call. They are reported together when it ends. */
export class AbandonedChildren implements Disposable {
  readonly #typeContext: TaskTypeContext;
  readonly #say: Wording;
  #count = 0;
  #first: { readonly id: string; readonly reason: string } | undefined;

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
    this.#say = wordingOf(typeContext.store.clock);
  }

  /** Returns true, and counts the task, if it must not be retried. */
  async skips(task: FailedTask, ctx: OperationContext): Promise<boolean> {
    const reason = await whyRetryIsAbandoned(this.#typeContext, task, ctx);
    if (reason === null) return false;
    this.#count += 1;
    this.#first ??= { id: task.id, reason };
    return true;
  }

  /**
   * Cancels the retried children whose parent was cancelled since `skips`. That cancellation may have found them still
   * failed. It changes the parent before it looks for children, so it sees the retry, or this call sees it.
   */
  async cancelOrphans(retried: readonly FailedTask[], ctx: OperationContext): Promise<void> {
    const typeContext = this.#typeContext;
    const families = Map.groupBy(
      retried.filter(({ history }) => history.isCancelled !== true),
      ({ id, history: { parent } }) => (parent ? keysOf(parent).record(parent.id) : memberOf(id)?.group),
    );
    families.delete(undefined);
    const orphansIn = async (family: readonly FailedTask[]): Promise<string[]> => {
      const [first] = family;
      // Only a cancellation abandons a spawned child.
      const reason = first && (await whyAbandoned(typeContext, first.id, { ...first.history, isSpawned: true }, ctx));
      return reason ? family.map(({ id }) => id) : [];
    };
    const orphans = (await Promise.all(Array.from(families.values(), orphansIn))).flat();
    for (const batch of batchesOf(orphans, TASKS_PER_CHANGE)) {
      await cancelAllWithDescendants(
        typeContext,
        batch,
        () => true,
        ctx,
        async (task) => task,
      );
    }
  }

  [Symbol.dispose](): void {
    if (this.#first === undefined) return;
    const [{ type, store }, { id, reason }] = [this.#typeContext, this.#first];
    const skipped = this.#count === 1 ? "1 failed child was" : `${this.#count} failed children were`;
    logOf(store.clock).warn(
      `task ${JSON.stringify(type)}: ${skipped} not retried, because a parent may have replaced or undone that work. ` +
        `For the task ${id}, ${reason}. To run it anyway, use ${this.#say.remedy({ action: "retry", type, id })}. ` +
        "To run them all, set includeAbandoned: true, or add --include-abandoned to the command",
      "QUORATE_RETRY_REFUSED",
      { taskType: type },
    );
  }
}

/** @throws QuorateError `FAILED_PRECONDITION` */
export async function refuseIfAbandoned(
  typeContext: TaskTypeContext,
  task: FailedTask,
  ctx: OperationContext,
): Promise<void> {
  const reason = await whyRetryIsAbandoned(typeContext, task, ctx);
  if (reason === null) return;
  const remedy = { action: "retry", id: task.id } as const;
  throw retryRefused(
    task.id,
    (say) =>
      `${reason}, so this work may have been replaced or undone. To run it anyway, use ${say.remedy(remedy)} for this task alone`,
  );
}

/** The retry of a cancelled task only repeats its failed cleanup steps, so it is always of use. */
export async function whyRetryIsAbandoned(
  typeContext: TaskTypeContext,
  { id, history }: FailedTask,
  ctx: OperationContext,
): Promise<string | null> {
  return history.isCancelled === true ? null : await whyAbandoned(typeContext, id, history, ctx);
}

/** Returns null if the task is no child, or if its retry is still of use. */
export async function whyAbandoned(
  typeContext: TaskTypeContext,
  id: string,
  { parent, isSpawned }: History,
  ctx: OperationContext,
): Promise<string | null> {
  if (parent === undefined) return await whyGroupAbandoned(typeContext, memberOf(id)?.group, ctx);
  const subject = `its parent ${parent.id} of type ${JSON.stringify(parent.type)}`;
  const cancelled = `${subject} was cancelled`;
  const unlessSpawned = (state: string): string | null => (isSpawned ? null : `${subject} ${state}`);
  try {
    const found = await readParent(typeContext.store, parent, id, ctx);
    if (found.state === "failed") {
      const history = decodeHistory(found.history);
      if (history.isCancelled === true) return cancelled;
      // The child's failure may have passed through several parents, to one that has handled it.
      const reason = isSpawned ? null : await whyAbandoned(typeContext, parent.id, history, ctx);
      return reason && `${subject} has failed, and ${reason}`;
    }
    if (found.state !== "calling") return found.state === "cancelled" ? cancelled : unlessSpawned(REASONS[found.state]);
    return found.call.state === "waiting" && !found.hasOutcome ? null : unlessSpawned("already has its failure");
  } catch (error) {
    if (!hasCode(error, "PERMISSION_DENIED", "MALFORMED")) throw error;
    return unlessSpawned(`cannot be read (${(error as Error).message})`);
  }
}

/**
 * Like a spawned child, the member of a group is of use unless its parent was cancelled, or has cancelled the group.
 * @param typeContext that of the members
 * @param knownParent needed for a group without members, which has no head
 */
export async function whyGroupAbandoned(
  typeContext: TaskTypeContext,
  group: string | undefined,
  ctx: OperationContext,
  knownParent?: TaskReference,
): Promise<string | null> {
  if (group === undefined) return null;
  const head = await readHead(typeContext, group, ctx);
  const parent = head?.parent ?? knownParent;
  if (parent === undefined) return null;
  if (head?.isCancelled)
    return `its parent ${parent.id} of type ${JSON.stringify(parent.type)} has cancelled the group`;
  return await whyAbandoned(typeContext, group, { parent, isSpawned: true }, ctx);
}
