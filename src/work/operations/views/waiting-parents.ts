/** Finds the workflows that get an error if certain tasks are cancelled, deleted or fail. */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { nameOf } from "../../../shared/task-order/rounds.ts";
import { readLinks } from "../../tasks/admin/repair/task-links.ts";
import { awaitedCall } from "../../tasks/family/waiting-parent.ts";
import { memberOf } from "../../tasks/format/task/group-format.ts";
import type { TaskReference } from "../../tasks/format/task/record.ts";
import { mapBatched, nullIfDenied } from "./names.ts";

/** The most children whose calls are read. */
const MAX_CALLS = 250;

export interface WaitingParent extends TaskReference {
  /** Set if its child, or that of a parent below it, is one of `spawn`. The steps do not say whether it awaits that result. */
  readonly isSpawner: boolean;
}

/** Returns the parents with an open call of one of the tasks, and those with an open call of those. None is one of `ending`. */
export async function waitingParents(
  store: Store,
  ending: readonly TaskReference[],
  ctx: OperationContext,
): Promise<{ readonly parents: WaitingParent[]; readonly isPartial: boolean }> {
  const parents = new Map<string, WaitingParent>();
  const given = new Set(ending.map(nameOf));
  let [budget, isPartial] = [MAX_CALLS, false];
  for (let level: readonly WaitingParent[] = ending.map((task) => ({ ...task, isSpawner: false })); level.length > 0;) {
    // A group counts the outcome of a member, and throws nothing.
    const children = level.filter(({ id }) => memberOf(id) === undefined);
    const links = await readLinks(store, "parents", children, ctx);
    const pairs = children.flatMap((child, at) =>
      (links[at]?.links ?? []).flatMap((parent) => (given.has(nameOf(parent)) ? [] : { child, parent })),
    );
    const examined = pairs.slice(0, budget);
    budget -= examined.length;
    const calls = await mapBatched(examined, ({ parent, child }) =>
      awaitedCall(store, parent, child.id, ctx).catch(nullIfDenied),
    );
    isPartial ||= examined.length < pairs.length || calls.includes(null);
    const found = new Map<string, WaitingParent>();
    for (const [at, { child, parent }] of examined.entries()) {
      const [call, name] = [calls[at], nameOf(parent)];
      if (!call || parents.get(name)?.isSpawner === false) continue;
      const waiting = { type: parent.type, id: parent.id, isSpawner: child.isSpawner || call.isSpawned === true };
      parents.set(name, waiting);
      found.set(name, waiting);
    }
    level = [...found.values()];
  }
  return { parents: [...parents.values()], isPartial };
}
