/** One-line bugs in the rules for related tasks, each with the cell of `test/jobs/family/rules.ts` that catches it. */
import type { Action, Link } from "../../jobs/family/rules.ts";
import type { Patch } from "./mutant.ts";

export interface RelatedTaskBug {
  readonly action: Action;
  readonly link: Link;
  readonly patch: Patch;
}

const TASKS = "src/work/tasks";
const descendants = "admin/repair/cancel-descendants.ts";

function bug(action: Action, link: Link, file: string, text: string, replacement: string): RelatedTaskBug {
  return { action, link, patch: { file: `${TASKS}/${file}`, text, replacement } };
}

export const RELATED_TASK_BUGS: readonly RelatedTaskBug[] = [
  bug("cancel", "earlierChild", descendants, "if (isCancelled && before === undefined)", "if (isCancelled)"),
  bug(
    "cancelAll",
    "earlierChild",
    descendants,
    "await cancelDescendants(typeContext, [...parents.keys()], before, ctx);",
    "",
  ),
  bug("rewind", "spawn", "admin/repair/rewind-plan.ts", "const { orphans: children,", "const children = [], {"),
  bug("rewind", "member", "admin/repair/retry-refusals.ts", "if (add === undefined) return;", "return;"),
  bug("remove", "sentMessage", "admin/changes/remove.ts", "if (marker.kvs.length > 0)", "if (false)"),
  bug("replace", "relay", "submit/relay-order.ts", "return mayPassRelays ?", "return false ?"),
  bug("cancelAll", "relay", "bulk/start.ts", "if (shown === undefined && takesUnfinished)", "if (false)"),
  bug("erase", "follower", "erase.ts", "deferFollowers(store, types,", "deferFollowers(store, [],"),
  bug(
    "replace",
    "formerHolder",
    "former-holders/waiting/unique-start.ts",
    'return unique?.until === "finished" &&',
    "return false &&",
  ),
];
