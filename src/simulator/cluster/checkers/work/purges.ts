/**
 * Checks that a task is deleted only by a purge that selects it, and never while a worker holds it. A purged task does
 * not start again and leaves no key.
 */
import { messageIdOf } from "../../../../work/storage/layout.ts";
import type { ReferenceHistory } from "../../history.ts";
import { lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import type { Purge, WorkChecker } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { runText } from "./describe.ts";
import { type PurgedTask, purgedTasks } from "./task-records.ts";

const NAME = "purged tasks are gone";
/** A task's inbox and notices also name its children, which do not own those keys. */
const OWNED_PREFIX = /^(?:steps|g\/w)\/[^/]+/;

export const purges: WorkChecker = {
  name: NAME,
  source: "docs/jobs/managing.md",
  check({ purges: calls, runs }, reference) {
    const purged = purgedTasks(reference);
    for (const task of purged) {
      const { type, id, deleted } = task;
      const subject = `the task ${id} of ${type} was deleted at ${deleted.revision}`;
      if (!calls.some((call) => mayDelete(call, task))) return violation(NAME, `${subject}, but no purge selected it`);
      const late = runs.find((run) => run.type === type && run.id === id && run.fence > deleted.revision);
      if (late !== undefined) return violation(NAME, `${subject}, before ${runText(late)}`);
      const problem = checkKeys(task, reference);
      if (problem !== null) return violation(NAME, `${subject}, ${problem}`);
    }
    for (const call of calls) {
      const { length } = purged.filter((task) => mayDelete(call, task));
      if (call.result === null || call.result.count <= length) continue;
      return violation(NAME, `a purge of ${call.type} reported ${call.result.count} tasks, but deleted ${length}`);
    }
    return null;
  },
};

function mayDelete({ type, prefix, includesFinished, invoked, result }: Purge, task: PurgedTask): boolean {
  const { order } = task.deleted.timestamp;
  const isSelected = type === task.type && task.id.startsWith(prefix) && (includesFinished || task.wasOpen);
  return isSelected && invoked.order < order && (result === null || order < result.returned.order);
}

function checkKeys({ type, id, messageIds, deleted: purge }: PurgedTask, reference: ReferenceHistory): string | null {
  const prefix = `task/${type}//`;
  for (const { key, created, deleted } of lifetimesUnder(reference, prefix)) {
    const path = key.slice(prefix.length);
    const namesTask = (OWNED_PREFIX.exec(path)?.[0] ?? path).split("/").includes(encodeURIComponent(id));
    if (!namesTask && !messageIds.some((messageId) => messageIdOf(key) === messageId)) continue;
    if (deleted === null) return `but ${key} remains`;
    if (created.revision > purge.revision || deleted.revision < purge.revision) continue;
    if (path.startsWith("c/")) return `while a worker held ${key}`;
    if (deleted.revision > purge.revision) return `but ${key} remained until ${deleted.revision}`;
  }
  return null;
}
