/**
 * Checks that a unique key never has two holders, that a submission is dropped only for a task that held its key during
 * the call, that a task starts after the key's former holders have ended, and that no marker or entry outlasts its task.
 * Holders are derived from records, claims and runs, not from the markers.
 */
import { TaskKeys } from "../../../../work/tasks/format/task/keys.ts";
import type { Coverage } from "../../coverage.ts";
import type { ReferenceHistory, Violation } from "../../history.ts";
import { type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { type TaskRun, UNIQUE_TYPE, type UniqueSubmission } from "../../work/history.ts";
import { violation } from "../describe.ts";
import { purgedTasks, taskHistories } from "./task-records.ts";

const PREFIX = `task/${UNIQUE_TYPE}//`;
const KEYS = new TaskKeys(PREFIX);

type Commit = KeyLifetime["created"];

interface UniqueTask extends Pick<UniqueSubmission, "id" | "until" | "onConflict"> {
  readonly created: Commit;
  readonly claimed: Commit | undefined;
  /** Its ending, or the earlier request to cancel it. These tasks have no cleanups. */
  readonly ended: Commit | undefined;
  /** Its ending or removal. */
  readonly finished: Commit | undefined;
}

export function checkUniqueKeys(
  { unique: calls, runs }: { readonly unique: readonly UniqueSubmission[]; readonly runs: readonly TaskRun[] },
  reference: ReferenceHistory,
  coverage: Coverage,
): Violation | null {
  const tasks = tasksOf(calls, reference);
  for (const [at, { id, until, onConflict, created }] of tasks.entries()) {
    const before = tasks.slice(0, at).findLast((other) => other.until === until);
    const precedes = (commit: Commit | undefined): boolean =>
      commit !== undefined && commit.revision < created.revision;
    if (before === undefined || precedes(before.ended)) continue;
    if (onConflict === "replace" && before.ended?.revision === created.revision) {
      coverage.hit("tasks: holder of a unique key replaced");
      continue;
    }
    if (until === "finished" || !precedes(before.claimed))
      return violation(
        "a unique key has one holder",
        `${id} was created at ${created.revision}, while ${before.id} held its key`,
      );
    coverage.hit("tasks: unique key taken from a started task");
  }
  for (const call of calls) {
    const problem = problemOf(call, tasks, runs);
    if (problem !== null) return violation("no unique task is dropped", `the submission of ${call.id} ${problem}`);
    if (call.holder !== null) coverage.hit(`tasks: duplicate until ${call.until}`);
  }
  for (const { key, last, deleted } of lifetimesUnder(reference, `${PREFIX}unique/`)) {
    // A retry permit lasts as long as its failed task.
    if (key.startsWith(`${PREFIX}unique/retry/`)) continue;
    const { id } = JSON.parse(last) as { readonly id: string };
    const task = tasks.find((each) => each.id === id);
    if (deleted?.revision !== (key.startsWith(KEYS.allFormerHolders) ? task?.finished : task?.ended)?.revision)
      return violation("an ending frees its unique key", `${key} was not deleted together with the end of ${id}`);
  }
  return checkStarts(tasks, runs, coverage);
}

function checkStarts(tasks: readonly UniqueTask[], runs: readonly TaskRun[], coverage: Coverage): Violation | null {
  const holders = tasks.filter(({ until }) => until === "finished");
  for (const [at, { id, created, claimed }] of holders.entries()) {
    const run = runs.find((each) => each.type === UNIQUE_TYPE && each.id === id);
    if (run === undefined) continue;
    for (const { id: former, finished } of holders.slice(0, at)) {
      if (finished === undefined || finished.timestamp.order > run.began.order)
        return violation("a unique task waits for former holders", `${id} began before ${former} had ended`);
      if (finished.revision > (claimed ?? created).revision) coverage.hit("tasks: start waited for a former holder");
    }
  }
  return null;
}

/** Returns the tasks that were stored, in that order. */
function tasksOf(calls: readonly UniqueSubmission[], reference: ReferenceHistory): readonly UniqueTask[] {
  const [histories, purged] = [taskHistories(reference), purgedTasks(reference)];
  const claims = lifetimesUnder(reference, `${PREFIX}c/`);
  const requests = lifetimesUnder(reference, `${KEYS.signals}z/`);
  const tasks = calls.flatMap(({ id, until, onConflict }) => {
    const [created, outcome] = histories.get(`${UNIQUE_TYPE} ${id}`)?.records ?? [];
    if (created === undefined) return [];
    const claimed = claims.find(({ key }) => key.endsWith(`/${created.token}`))?.created;
    const cancelled = requests.find(({ first }) => first === created.token)?.created;
    const finished = outcome ?? purged.find((task) => task.id === id)?.deleted;
    return [{ id, until, onConflict, created, claimed, ended: cancelled ?? finished, finished }];
  });
  return tasks.sort((a, b) => a.created.revision - b.created.revision);
}

function problemOf(call: UniqueSubmission, tasks: readonly UniqueTask[], runs: readonly TaskRun[]): string | null {
  const { until, invoked, returned, outcome } = call;
  const isStored = tasks.some(({ id }) => id === call.id);
  if (outcome === "refused" && isStored) return "was refused, but stored";
  if (outcome !== "acknowledged" || returned === null) return null;
  if (call.holder === null) return isStored ? null : "was acknowledged, but not stored";
  if (isStored) return "was a duplicate, but stored";
  const holder = tasks.find(({ id }) => id === call.holder);
  const dropped = `was dropped for ${call.holder}, which`;
  if (holder?.until !== until || holder.created.timestamp.order > returned.order)
    return `${dropped} did not have its key`;
  if (holder.ended !== undefined && holder.ended.timestamp.order < invoked.order) return `${dropped} had ended`;
  const hasBegun = runs.some(({ id, began }) => id === holder.id && began.order < invoked.order);
  return until === "started" && hasBegun ? `${dropped} had begun` : null;
}
