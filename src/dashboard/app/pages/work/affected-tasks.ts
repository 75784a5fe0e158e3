/** The part of a confirmation that names the other tasks which a cancellation or a removal affects. */
import type { TaskReference } from "../../../../index.ts";
import type { Affected, EndingAction } from "../../../../work/operations.ts";
import { messageOf } from "../../api.ts";
import { formatCount, get, quoted } from "../../components/index.ts";
import { plural } from "./parts.tsx";

const MAX_SENT = 5_000;
const EXAMPLES = 3;
const PARTIAL = "There may be other parents, members, children or dependants: not all tasks could be read.";

/**
 * Returns a paragraph for each kind of affected task, or "". A failed search must not prevent the action.
 */
export async function describeAffected(operation: EndingAction, tasks: readonly TaskReference[]): Promise<string> {
  const sent = tasks.slice(0, MAX_SENT).map(({ type, id }) => ({ type, id }));
  const paragraphs = await get("getAffectedTasks", { operation, tasks: sent }).then(
    (affected) => [
      ...(operation === "remove" ? ofRemoval(affected) : ofCancellation(affected)),
      ...ofParents(affected),
      (affected.isPartial || sent.length < tasks.length) && PARTIAL,
    ],
    (error: unknown) => [`Could not look for parents, members, children and dependants: ${messageOf(error)}`],
  );
  return paragraphs.map((text) => (text ? `\n\n${text}` : "")).join("");
}

function ofCancellation({ groups, children, dependants }: Affected): (string | false)[] {
  const withJoin = (join: string): TaskReference[] => dependants.filter((task) => task.join === join);
  return [
    groups.length > 0 && `Cancels ${members(groups)}, and any tasks that members have started.`,
    sentence("Cancels", children, "child task"),
    sentence("Fails", withJoin("all"), "dependent task"),
    sentence("Ends a wait of", withJoin("settled"), "dependent task"),
  ];
}

function ofRemoval({ groups, children, dependants }: Affected): (string | false)[] {
  return [
    groups.length > 0 && `Does not cancel ${members(groups)}.`,
    sentence("Does not cancel", children, "child task"),
    sentence("Can fail or start", dependants, "dependent task"),
  ];
}

function ofParents({ parents }: Affected): (string | false)[] {
  const waiting = sentence(
    "Fails",
    parents.filter(({ isSpawner }) => !isSpawner),
    "waiting parent",
  );
  const spawners = sentence(
    "Can fail",
    parents.filter(({ isSpawner }) => isSpawner),
    "parent",
  );
  return [
    waiting && `${waiting} A parent continues only if it catches the error.`,
    spawners && `${spawners} That happens if the result of a spawned child is awaited.`,
  ];
}

function members(groups: Affected["groups"]): string {
  const count = groups.reduce((sum, { unfinished }) => sum + unfinished, 0);
  const names = examples([...new Set(groups.map(({ name }) => quoted(name)))]);
  return `${plural(count, "unfinished member")} of the group${groups.length > 1 ? "s" : ""} ${names}`;
}

function sentence(verb: string, tasks: readonly TaskReference[], noun: string): string | false {
  const names = examples(tasks.map(({ type, id }) => `${type} ${quoted(id)}`));
  return tasks.length > 0 && `${verb} ${plural(tasks.length, noun)}: ${names}.`;
}

function examples(names: readonly string[]): string {
  const more = names.length > EXAMPLES ? ` and ${formatCount(names.length - EXAMPLES)} more` : "";
  return names.slice(0, EXAMPLES).join(", ") + more;
}
