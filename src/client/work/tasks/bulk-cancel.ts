/**
 * Cancels the tasks that match a filter, in one type or in several. The end of a task wakes its parent, releases or fails
 * its dependants, and frees its slots. So each of these steps covers all types before the next begins:
 *
 * 1. the tasks that wait for dependencies, dependants first;
 * 2. those that wait for their key;
 * 3. those that are waiting or running;
 * 4. the failed ones.
 *
 * Steps 2 and 3 cancel a page at a time, but set aside children and running tasks until their end. Those are then
 * cancelled after their selected ancestors, which in most cases have cancelled them already.
 */
import { OperationContext } from "../../context/operation-context.ts";
import { prefixEnd, rangeRequest } from "../../kv/requests.ts";
import { type BulkOptions } from "../storage/bulk.ts";
import { completeRequested } from "./admin/changes/cancel.ts";
import { checkFilter, isUnfinished, type Search, STATES, type TaskScanOptions } from "./admin/listing/filter.ts";
import { scanTasks } from "./admin/listing/list.ts";
import { CANCEL, cancelAllFailed, cancelAllWithDescendants } from "./admin/repair/cancel-descendants.ts";
import { dependantsFirst, parentsFirst, type Round } from "./admin/repair/cancel-order.ts";
import {
  type Checked,
  changeCandidates,
  type Pass,
  passesOf,
  type Select,
  selectorOf,
  specFor,
} from "./bulk-changes.ts";
import type { StoredTask, TaskState } from "./format/stage.ts";
import { memberOf } from "./format/task/group-format.ts";
import type { TaskReference } from "./format/task/record.ts";
import { ifOnlyBackingOff } from "./store/steps/backoff-marker.ts";
import { TASKS_PER_CHANGE } from "./store/stored-task.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

/** Options of `TaskType.cancelAll`. */
export interface CancelAllOptions extends BulkOptions, Omit<TaskScanOptions, "state"> {
  /**
   * Only tasks in these states; default: that of `stage`, or else `blocked` and `waiting`. Without a `stage`, `waiting`
   * includes a running workflow that only waits for the backoff of a step.
   */
  readonly state?: Exclude<TaskState, "done" | "cancelled"> | readonly Exclude<TaskState, "done" | "cancelled">[];
  /** Also cancels the selected failed tasks in which steps followed the failure, as in `TaskHandle.cancel`. Default: false. */
  readonly keepSteps?: boolean;
}

type CheckedCancelAll = Checked & Pick<CancelAllOptions, "keepSteps">;

/** Bounds the memory for tasks that are set aside. Their ancestors go first whenever they are cancelled. */
const MAX_SET_ASIDE = 10_000;

export function checkCancelAll(options: CancelAllOptions | undefined, now: number): CheckedCancelAll {
  const spec = { ...specFor("blocked", "waiting", "running", "failed"), keepSteps: CANCEL.keepSteps };
  return checkFilter("tasks.cancelAll", options, spec, now, ["blocked", "waiting"]);
}

export async function cancelAllOfType(typeContext: TaskTypeContext, options?: CancelAllOptions): Promise<number> {
  const checked = checkCancelAll(options, typeContext.store.clock.wallClock());
  using ctx = new OperationContext(typeContext.store.clock, checked);
  return await cancelAll([typeContext], checked, ctx);
}

/** Returns the number of cancelled tasks, without the descendants that those have cancelled. */
export async function cancelAll(
  typeContexts: readonly TaskTypeContext[],
  { search: given, limit = Number.POSITIVE_INFINITY, onProgress, keepSteps }: CheckedCancelAll,
  ctx: OperationContext,
): Promise<number> {
  const [first] = typeContexts;
  if (first === undefined) return 0;
  const { header } = await ctx.race(first.store.range(rangeRequest(first.keys.records), ctx.callOptions()));
  const addsBackoffs =
    given.stage === undefined && given.states.includes("waiting") && !given.states.includes("running");
  const states = STATES.filter((state) => given.states.includes(state) || (addsBackoffs && state === "running"));
  const search: Search = { ...given, states };
  const types = typeContexts.map((typeContext): CancelledType => {
    const matches = selectorOf(typeContext, search, header.revision, ctx);
    const select: Select = async (found) => {
      const task = found.id.startsWith(search.prefix) ? await matches(found) : null;
      return addsBackoffs && task?.state === "running" ? await ifOnlyBackingOff(typeContext, task, ctx) : task;
    };
    return { typeContext, select };
  });
  let examined = 0;
  const report = (): void => onProgress?.({ examined, matched: cancellation.count });
  const cancellation: BulkCancellation = new BulkCancellation(types, ctx, limit, report);
  const onExamined = (count: number): void => {
    examined += count;
    report();
  };
  const remaining = (): number => cancellation.remaining;
  const inEachType = async (
    passes: (typeContext: TaskTypeContext) => Iterable<Pass>,
    apply: (type: CancelledType, ids: readonly string[]) => Promise<void>,
  ): Promise<void> => {
    for (const type of types) {
      const change = {
        select: type.select,
        apply: (ids: readonly string[]) => apply(type, ids),
        remaining,
        onExamined,
      };
      await changeCandidates(type.typeContext, passes(type.typeContext), change, ctx);
    }
    await cancellation.cancelSetAside();
  };

  const hasBlocked = states.includes("blocked");
  if (hasBlocked && search.stage !== "blockedByKey" && limit > 0) {
    const blocked: TaskReference[] = [];
    for (const typeContext of typeContexts) {
      for await (const batch of withDependencies(typeContext, search, ctx)) {
        for (const { id } of batch.tasks) blocked.push({ type: typeContext.type, id });
        onExamined(batch.examined);
      }
    }
    await cancellation.cancelDependants(blocked);
  }
  const unfinished = states.filter(isUnfinished);
  const passes = (typeContext: TaskTypeContext): Pass[] => [
    ...passesOf(typeContext, { ...search, states: unfinished }, ctx),
  ];
  const cancelPage = (type: CancelledType, ids: readonly string[]): Promise<void> => cancellation.cancelPage(type, ids);
  // The first pass is that of the blocked tasks.
  if (hasBlocked) await inEachType((typeContext) => passes(typeContext).slice(0, 1), cancelPage);
  if (unfinished.length > 0)
    await inEachType((typeContext) => passes(typeContext).slice(hasBlocked ? 1 : 0), cancelPage);
  if (states.includes("failed")) {
    await inEachType(
      (typeContext) => passesOf(typeContext, { ...search, states: ["failed"] }, ctx),
      (type, ids) => cancellation.cancelFailed(type, ids, keepSteps),
    );
  }
  return cancellation.count;
}

/** Most types have no task with dependencies, and a search by labels would examine all others to find that out. */
async function* withDependencies(typeContext: TaskTypeContext, search: Search, ctx: OperationContext): Pass {
  const prefix = typeContext.keys.blockedMessages;
  const any = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), keysOnly: true, limit: 1, maxCount: 0 });
  if ((await ctx.race(typeContext.store.range(any, ctx.callOptions()))).kvs.length === 0) return;
  yield* scanTasks(typeContext, { ...search, states: ["blocked"], stage: "blockedByDependencies" }, ctx);
}

export interface CancelledType {
  readonly typeContext: TaskTypeContext;
  readonly select: Select;
}

/** The writes of one bulk cancellation. It changes only the tasks that their type's `select` accepts. */
export class BulkCancellation {
  count = 0;
  readonly #types: ReadonlyMap<string, CancelledType>;
  readonly #ctx: OperationContext;
  readonly #limit: number;
  readonly #onChange: (() => void) | undefined;
  readonly #setAside: TaskReference[] = [];
  /** A task that runs or has steps may not finish at once, and a later page can find it again. */
  readonly #unfinished = new Map<string, Set<string>>();

  constructor(
    types: readonly CancelledType[],
    ctx: OperationContext,
    limit: number = Number.POSITIVE_INFINITY,
    onChange?: () => void,
  ) {
    this.#types = new Map(types.map((type) => [type.typeContext.type, type]));
    this.#ctx = ctx;
    this.#limit = limit;
    this.#onChange = onChange;
  }

  get remaining(): number {
    return this.#limit - this.count;
  }

  /** Takes all the selected tasks that wait for dependencies. */
  cancelDependants(tasks: readonly TaskReference[]): Promise<void> {
    return this.#cancelInOrder(tasks, dependantsFirst);
  }

  /** Takes at most `remaining` tasks. Call `cancelSetAside` after the last page. */
  async cancelPage(type: CancelledType, ids: readonly string[]): Promise<void> {
    await this.#cancel(type, ids, async (found) => {
      const task = await type.select(found);
      if (task === null || (task.state !== "running" && !isChild(task))) return task;
      this.#setAside.push({ type: type.typeContext.type, id: task.id });
      return null;
    });
    if (this.#setAside.length >= Math.min(MAX_SET_ASIDE, this.remaining)) await this.cancelSetAside();
  }

  cancelSetAside(): Promise<void> {
    return this.#cancelInOrder(this.#setAside.splice(0), parentsFirst);
  }

  async cancelFailed(
    { typeContext, select }: CancelledType,
    ids: readonly string[],
    keepSteps?: boolean,
  ): Promise<void> {
    this.#add(await cancelAllFailed(typeContext, ids, this.#ctx, select, keepSteps));
  }

  async #cancelInOrder(tasks: readonly TaskReference[], order: typeof parentsFirst): Promise<void> {
    const store = this.#types.get(tasks[0]?.type ?? "")?.typeContext.store;
    if (store === undefined || this.remaining === 0) return;
    for (const round of await order(store, tasks, this.#ctx)) await this.#cancelRound(round);
  }

  async #cancelRound(round: Round): Promise<void> {
    for (const [name, tasks] of Map.groupBy(round, ({ type }) => type)) {
      const type = this.#types.get(name);
      const ids = tasks.map(({ id }) => id);
      while (type !== undefined && ids.length > 0 && this.remaining > 0) {
        await this.#cancel(type, ids.splice(0, Math.min(TASKS_PER_CHANGE, this.remaining)), type.select);
      }
    }
  }

  async #cancel({ typeContext }: CancelledType, ids: readonly string[], select: Select): Promise<void> {
    this.#ctx.throwIfDone();
    const unfinished = this.#unfinished.get(typeContext.type) ?? new Set();
    this.#unfinished.set(typeContext.type, unfinished);
    const counted = new Set(ids.filter((id) => unfinished.has(id)));
    const cancelledChildren: string[] = [];
    const isSelected = (task: StoredTask): boolean => {
      const { id, state, position, record, cancellation } = task;
      if (cancellation !== undefined && (state === "running" || counted.has(id))) return false;
      if (cancellation !== undefined && isChild(task)) {
        cancelledChildren.push(id);
        return false;
      }
      if (position === "claimed" || (record.state === "open" && record.hasSteps)) unfinished.add(id);
      return true;
    };
    this.#add((await cancelAllWithDescendants(typeContext, ids, isSelected, this.#ctx, select)).changed);
    // They are not counted, but their cancellation may have been interrupted.
    await completeRequested(typeContext, cancelledChildren, this.#ctx);
  }

  #add(count: number): void {
    this.count += count;
    this.#onChange?.();
  }
}

function isChild({ id, record }: StoredTask): boolean {
  return record.state === "open" && (record.parent ?? memberOf(id)) !== undefined;
}
