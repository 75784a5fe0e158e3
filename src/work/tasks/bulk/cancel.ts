/**
 * Cancels the selected tasks, in one type or in several. The end of a task wakes its parent, releases or fails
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
import type { CallOptions } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import {
  dependantsFirst,
  type OpenLinkKind,
  parentsFirst,
  type ReadLinks,
  type Round,
} from "../../../shared/task-order/rounds.ts";
import type { BulkOptions } from "../../storage/bulk.ts";
import { completeRequested } from "../admin/changes/cancel.ts";
import { checkFilter, isUnfinished, STATES, type TaskScanOptions } from "../admin/listing/filter.ts";
import { CANCEL, cancelAllFailed, cancelAllWithDescendants } from "../admin/repair/cancel-descendants.ts";
import { readLinks } from "../admin/repair/task-links.ts";
import { hasOpenCall } from "../family/waiting-parent.ts";
import type { StoredTask, TaskState } from "../format/stage.ts";
import { memberOf } from "../format/task/group-format.ts";
import type { TaskReference } from "../format/task/record.ts";
import { ifOnlyWaiting } from "../store/steps/idle-runs.ts";
import { TASKS_PER_CHANGE } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { selectedDependants } from "./selected-dependants.ts";
import {
  BulkTotals,
  changeCandidates,
  type Pass,
  passesOf,
  type Select,
  type SelectedType,
  type Selection,
  selectorOf,
  specFor,
} from "./selection.ts";
import { type Scope, startBulk } from "./start.ts";

/** Options of `TaskType.cancelAll`. */
export interface CancelAllOptions extends BulkOptions, Omit<TaskScanOptions, "state"> {
  /**
   * Only tasks in these states; default: that of `stage`, or else `blocked` and `waiting`. Without a `stage`, `waiting`
   * includes a running workflow that only waits for one child or for the backoff of a step, or whose child is selected.
   *
   * An ancestor of a selected task is included if it has an open `call` or `settled()`. That call need not be to the
   * selected child, and it does not matter whether the parent would catch the child's error. A call that has lost a
   * race is not open until the handler awaits it again. One inside an async function or a `Promise.all` stays open.
   */
  readonly state?: Exclude<TaskState, "done" | "cancelled"> | readonly Exclude<TaskState, "done" | "cancelled">[];
  /** Also cancels the selected failed tasks in which steps followed the failure, as in `TaskHandle.cancel`. Default: false. */
  readonly keepSteps?: boolean;
}

type CheckedCancelAll = Selection & CallOptions & Pick<CancelAllOptions, "keepSteps">;

/** Bounds the memory for tasks that are set aside. Their ancestors go first whenever they are cancelled. */
const MAX_SET_ASIDE = 10_000;

export function checkCancelAll({ store }: Scope, options: CancelAllOptions | undefined): CheckedCancelAll {
  const spec = { ...specFor("blocked", "waiting", "running", "failed"), keepSteps: CANCEL.keepSteps };
  return checkFilter("tasks.cancelAll", options, spec, store.clock.wallClock(), ["blocked", "waiting"]);
}

export async function cancelAll(scope: Scope, checked: CheckedCancelAll): Promise<number> {
  using ctx = new OperationContext(scope.store.clock, checked);
  const { candidates, totals } = await startBulk("cancel", scope, checked, ctx);
  return await cancelSelected(candidates, checked, ctx, totals);
}

/** Returns the number of cancelled tasks, without the descendants that those have cancelled. */
export async function cancelSelected(
  typeContexts: readonly TaskTypeContext[],
  given: CheckedCancelAll,
  ctx: OperationContext,
  totals: BulkTotals = new BulkTotals(given),
): Promise<number> {
  const [first] = typeContexts;
  if (first === undefined) return totals.changed;
  const { header } = await ctx.race(first.store.range(rangeRequest(first.keys.records), ctx.callOptions()));
  const { states: named, stage } = given.search;
  const addsIdle = (given.shown ?? stage) === undefined && named.includes("waiting") && !named.includes("running");
  const states = STATES.filter((state) => named.includes(state) || (addsIdle && state === "running"));
  const inStates = (some: readonly TaskState[]): Selection => ({ ...given, search: { ...given.search, states: some } });
  const types = typeContexts.map((typeContext): CancelledType => {
    const matches = selectorOf(typeContext, inStates(states), header.revision, ctx);
    const select = async (found: StoredTask, isAncestor: boolean): Promise<StoredTask | null> => {
      const task = await matches(found);
      if (!addsIdle || task?.state !== "running") return task;
      // The end of its child would fail it, without its cleanup steps.
      if (isAncestor && (await hasOpenCall(typeContext, task.id, ctx))) return task;
      return await ifOnlyWaiting(typeContext, task, ctx);
    };
    return { typeContext, select: (task) => select(task, false), selectAncestor: (task) => select(task, true) };
  });
  const cancellation = new BulkCancellation(types, totals, ctx);
  const inEachType = async (
    passes: (typeContext: TaskTypeContext) => Iterable<Pass>,
    apply: (type: CancelledType, ids: readonly string[]) => Promise<void>,
  ): Promise<void> => {
    for (const type of types)
      await changeCandidates(type, passes(type.typeContext), (ids) => apply(type, ids), totals, ctx);
    await cancellation.cancelSetAside();
  };

  const hasBlocked = states.includes("blocked");
  if (hasBlocked && stage !== "blockedByKey" && totals.remaining > 0) {
    const blocked = await selectedDependants(types, given, totals, ctx);
    await cancellation.cancelDependants(blocked);
  }
  const unfinished = states.filter(isUnfinished);
  const passes = (typeContext: TaskTypeContext): Pass[] => [...passesOf(typeContext, inStates(unfinished), ctx)];
  const cancelPage = (type: CancelledType, ids: readonly string[]): Promise<void> => cancellation.cancelPage(type, ids);
  if (hasBlocked) await inEachType((typeContext) => passes(typeContext).slice(0, 1), cancelPage);
  if (unfinished.length > 0)
    await inEachType((typeContext) => passes(typeContext).slice(hasBlocked ? 1 : 0), cancelPage);
  if (states.includes("failed")) {
    await inEachType(
      (typeContext) => passesOf(typeContext, inStates(["failed"]), ctx),
      (type, ids) => cancellation.cancelFailed(type, ids, given),
    );
  }
  return totals.changed;
}

interface CancelledType extends SelectedType {
  /** Replaces `select` for the ancestor of a selected task. */
  readonly selectAncestor: Select;
}

/** The writes of one bulk cancellation. It changes only the tasks that their type selects. */
class BulkCancellation {
  readonly #types: ReadonlyMap<string, CancelledType>;
  readonly #totals: BulkTotals;
  readonly #ctx: OperationContext;
  readonly #setAside: TaskReference[] = [];
  /** A task that runs or has steps may not finish at once, and a later page can find it again. */
  readonly #unfinished = new Map<string, Set<string>>();

  constructor(types: readonly CancelledType[], totals: BulkTotals, ctx: OperationContext) {
    this.#types = new Map(types.map((type) => [type.typeContext.type, type]));
    this.#totals = totals;
    this.#ctx = ctx;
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
    if (this.#setAside.length >= Math.min(MAX_SET_ASIDE, this.#totals.remaining)) await this.cancelSetAside();
  }

  cancelSetAside(): Promise<void> {
    return this.#cancelInOrder(this.#setAside.splice(0), parentsFirst);
  }

  async cancelFailed(
    { typeContext, select }: CancelledType,
    ids: readonly string[],
    { keepSteps, onRefused }: CheckedCancelAll,
  ): Promise<void> {
    this.#totals.add({ changed: await cancelAllFailed(typeContext, ids, this.#ctx, select, keepSteps, onRefused) });
  }

  async #cancelInOrder(tasks: readonly TaskReference[], order: typeof dependantsFirst): Promise<void> {
    const store = this.#types.get(tasks[0]?.type ?? "")?.typeContext.store;
    if (store === undefined || this.#totals.remaining === 0) return;
    const read: ReadLinks<OpenLinkKind> = (kind, some) => readLinks(store, kind, some, this.#ctx);
    for (const round of await order(read, tasks)) await this.#cancelRound(round);
  }

  async #cancelRound(round: Round): Promise<void> {
    for (const [name, tasks] of Map.groupBy(round, ({ type }) => type)) {
      const type = this.#types.get(name);
      const ids = tasks.map(({ id }) => id);
      if (type === undefined) continue;
      const ancestors = new Set(tasks.flatMap(({ id, isAncestor }) => (isAncestor === true ? id : [])));
      const select: Select = (task) => (ancestors.has(task.id) ? type.selectAncestor(task) : type.select(task));
      while (ids.length > 0 && this.#totals.remaining > 0) {
        await this.#cancel(type, ids.splice(0, Math.min(TASKS_PER_CHANGE, this.#totals.remaining)), select);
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
    this.#totals.add(await cancelAllWithDescendants(typeContext, ids, isSelected, this.#ctx, select));
    // They are not counted, but their cancellation may have been interrupted.
    await completeRequested(typeContext, cancelledChildren, this.#ctx);
  }
}

function isChild({ id, record }: StoredTask): boolean {
  return record.state === "open" && (record.parent ?? memberOf(id)) !== undefined;
}
