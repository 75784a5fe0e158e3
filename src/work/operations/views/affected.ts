/**
 * Finds the other tasks that a cancellation or a removal concerns, so that a confirmation can name them. No index leads
 * from a task to its dependants, so it reads the blocked tasks of all types, up to a limit.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { hasKeys } from "../../../client/kv/list-names.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { prefixRange } from "../../../client/kv/requests.ts";
import { nameOf } from "../../../shared/task-order/rounds.ts";
import { scanRange } from "../../tasks/admin/listing/record-scan.ts";
import { childrenOf, parseMarker, readMarkers } from "../../tasks/admin/repair/cancel-descendants.ts";
import { decodeBlocked } from "../../tasks/format/task/format.ts";
import { groupNameOf, isGroupId, memberOf } from "../../tasks/format/task/group-format.ts";
import type { Blocked, TaskReference } from "../../tasks/format/task/record.ts";
import { readRecords } from "../../tasks/store/dependencies.ts";
import { countMembers } from "../../tasks/store/steps/groups.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
import type { Operator } from "../operator.ts";
import { MAX_NAMES, mapBatched, namesOf, nullIfDenied } from "./names.ts";
import { type WaitingParent, waitingParents } from "./waiting-parents.ts";

/** Unfinished tasks, other than those that were asked about. */
export interface Affected {
  /** The groups of the tasks and of their descendants. */
  readonly groups: readonly { readonly name: string; readonly unfinished: number }[];
  /** At any depth. */
  readonly children: readonly TaskReference[];
  /** The blocked tasks that depend on one that ends, or on a dependant or a calling parent that then fails. */
  readonly dependants: readonly (TaskReference & Pick<Blocked, "join">)[];
  /** The workflows that wait for a task that ends or fails, at any depth. Each fails unless it catches the error. */
  readonly parents: readonly WaitingParent[];
  /** Set if there may be others, because of a limit on reads or a missing permission. */
  readonly isPartial: boolean;
}

/** The most tasks whose steps are read. */
const MAX_PARENTS = 250;
const MAX_CHILDREN = 2_000;
const MAX_BLOCKED = 5_000;

type Dependant = TaskReference & Blocked;

/** A cancellation ends the tasks and their descendants. A removal leaves the descendants running. */
export type EndingAction = "cancel" | "cancelDescendants" | "remove";

export async function affectedBy(
  operation: EndingAction,
  tasks: readonly TaskReference[],
  operator: Operator,
): Promise<Affected> {
  using ctx = new OperationContext(operator.q.store.clock, operator.call);
  const search = new Search(operator, tasks, ctx);
  const [blocked] = await Promise.all([search.readBlocked(), search.findDescendants(tasks)]);
  const descendants = operation === "remove" ? [] : await search.descendantsFor(blocked);
  const ending = [...(operation === "cancelDescendants" ? [] : tasks), ...descendants];
  const [groups, { children }] = [[...search.groups.values()], search];
  // A parent that fails has dependants too, and each of those can have a waiting parent.
  for (let dependants = dependantsOf(ending, blocked); ;) {
    const failing = dependants.filter(({ join }) => join === "all");
    const { parents, isPartial } = await waitingParents(operator.q.store, [...ending, ...failing], ctx);
    const all = dependantsOf([...ending, ...parents.filter(({ isSpawner }) => !isSpawner)], blocked);
    if (all.length <= dependants.length)
      return { groups, children, dependants, parents, isPartial: isPartial || search.isPartial };
    dependants = all;
  }
}

function dependantsOf(ending: readonly TaskReference[], blocked: readonly Dependant[]): Affected["dependants"] {
  const edges = blocked.flatMap((task) => task.after.map((dependency) => ({ dependency, task })));
  const byDependency = Map.groupBy(edges, ({ dependency }) => nameOf(dependency));
  const failing = new Set(ending.map(nameOf));
  const found = new Map<string, Affected["dependants"][number]>();
  // The loop also visits the names that it adds.
  for (const name of failing) {
    for (const { task } of byDependency.get(name) ?? []) {
      if (failing.has(nameOf(task))) continue;
      found.set(nameOf(task), { type: task.type, id: task.id, join: task.join });
      if (task.join === "all") failing.add(nameOf(task));
    }
  }
  return [...found.values()];
}

class Search {
  /** By `nameOf` the group. */
  readonly groups = new Map<string, Affected["groups"][number]>();
  readonly children: TaskReference[] = [];
  isPartial = false;
  readonly #operator: Operator;
  readonly #given: ReadonlySet<string>;
  readonly #ctx: OperationContext;
  readonly #markers = new Set<string>();
  readonly #budget = { parents: MAX_PARENTS, children: MAX_CHILDREN, blocked: MAX_BLOCKED };

  constructor(operator: Operator, tasks: readonly TaskReference[], ctx: OperationContext) {
    this.#operator = operator;
    this.#given = new Set(tasks.map(nameOf));
    this.#ctx = ctx;
  }

  /** Follows the same markers as `cancelDescendants`, except those of a group's members. */
  async findDescendants(parents: readonly TaskReference[]): Promise<void> {
    const examined = parents.slice(0, this.#budget.parents);
    this.#budget.parents -= examined.length;
    if (examined.length < parents.length) this.isPartial = true;
    const next: TaskReference[] = [];
    for (const [type, ofType] of Map.groupBy(examined, (task) => task.type)) {
      const ids = ofType.map(({ id }) => id);
      for (const marker of await readMarkers(this.#contextOf(type), ids, this.#ctx)) {
        if (this.#markers.has(marker)) continue;
        this.#markers.add(marker);
        next.push(...((await this.#unlessDenied(this.#follow(marker))) ?? []));
      }
    }
    if (next.length > 0) await this.findDescendants(next);
  }

  async readBlocked(): Promise<Dependant[]> {
    // `namesOf` omits the types that this role may not read, and they can have dependants too.
    await this.#unlessDenied(hasKeys(this.#operator.q.store, "task/", this.#ctx.callOptions()));
    const names = (await this.#unlessDenied(namesOf("task", this.#operator))) ?? [];
    if (names.length > MAX_NAMES) this.isPartial = true;
    const found = await mapBatched(names.slice(0, MAX_NAMES), (type) => this.#unlessDenied(this.#blockedOf(type)));
    return found.flatMap((tasks) => tasks ?? []);
  }

  /** Returns the unfinished children, and the unfinished members that `blocked` has or depends on. */
  async descendantsFor(blocked: readonly Dependant[]): Promise<TaskReference[]> {
    const isMember = ({ type, id }: TaskReference): boolean =>
      this.groups.has(nameOf({ type, id: memberOf(id)?.group ?? "" }));
    const members = blocked.flatMap((task) => [task, ...task.after].filter(isMember));
    const distinct = [...new Map(members.map((task) => [nameOf(task), task])).values()];
    return [...this.children, ...(await this.#unfinishedAmong(distinct))];
  }

  /** Returns the children that it has not met before. A finished one can have unfinished descendants. */
  async #follow(marker: string): Promise<TaskReference[]> {
    const { type, run } = parseMarker(marker);
    if (isGroupId(run)) {
      const group = { type, id: run };
      const { unfinished } = await countMembers(this.#operator.q.store, group, this.#ctx);
      if (unfinished > 0) this.groups.set(nameOf(group), { name: groupNameOf(run), unfinished });
      return [];
    }
    const found: TaskReference[] = [];
    for await (const ids of childrenOf(this.#contextOf(type), run, this.#ctx)) {
      found.push(...ids.map((id) => ({ type, id })).filter((task) => !this.#given.has(nameOf(task))));
      if (!this.#spend("children", ids.length)) break;
    }
    this.children.push(...(await this.#unfinishedAmong(found)));
    return found;
  }

  async #blockedOf(type: string): Promise<Dependant[]> {
    const { store, keys } = this.#contextOf(type);
    const [range, found] = [prefixRange(keys.allBlocked), [] as Dependant[]];
    for await (const { kvs } of scanRange(store, range, {}, () => this.#ctx.callOptions())) {
      for (const { key, value } of kvs)
        found.push({ ...decodeBlocked(key, value), type, id: textOfPart(key.slice(keys.allBlocked.length)) });
      if (!this.#spend("blocked", kvs.length)) break;
    }
    return found;
  }

  async #unfinishedAmong(tasks: readonly TaskReference[]): Promise<TaskReference[]> {
    const records = await readRecords(this.#operator.q.store, tasks, this.#ctx);
    return tasks.filter((_, at) => records[at]?.state === "open");
  }

  /** Returns false once the limit is exceeded. */
  #spend(kind: "children" | "blocked", count: number): boolean {
    this.#budget[kind] -= count;
    if (this.#budget[kind] < 0) this.isPartial = true;
    return this.#budget[kind] >= 0;
  }

  async #unlessDenied<T>(reading: Promise<T>): Promise<T | null> {
    const result = await reading.catch(nullIfDenied);
    if (result === null) this.isPartial = true;
    return result;
  }

  #contextOf(type: string): TaskTypeContext {
    return this.#operator.q.tasks.type(type).childType.typeContext;
  }
}
