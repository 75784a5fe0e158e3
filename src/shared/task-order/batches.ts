/** Orders the selection of a bulk action that takes many requests. The dashboard runs this in the browser, so no request holds it all. */

import {
  dependantsFirst,
  type LinkKind,
  nameOf,
  parentsFirst,
  type ReadLinks,
  type Round,
  type TaskLinks,
  type TaskReference,
} from "./rounds.ts";

export const TASKS_PER_BATCH = 50;

export interface ShownTask extends TaskReference {
  readonly state: string;
  readonly stage: string;
}

/** Returns each task once, in batches of one type whose order is that of `retryFailed` for a retry, and otherwise of `cancelAll`. */
export async function batchesFor<Task extends ShownTask>(
  request: RequestLinks,
  operation: string,
  tasks: readonly Task[],
): Promise<Task[][]> {
  const read = inRequests(request);
  const rounds = operation === "retry" ? await retryRounds(read, tasks) : await cancelRounds(read, tasks);
  const pending = new Map(tasks.map((task) => [nameOf(task), task]));
  const batches: Task[][] = [];
  for (const round of rounds.concat([tasks])) {
    for (const name of [...Map.groupBy(round, ({ type }) => type).values()].flat().map(nameOf)) {
      const [task, last] = [pending.get(name), batches.at(-1)];
      if (task === undefined) continue;
      pending.delete(name);
      if (last?.[0]?.type === task.type && last.length < TASKS_PER_BATCH) last.push(task);
      else batches.push([task]);
    }
  }
  return batches;
}

/** A run is named after the task's first message, and message IDs are in time order. */
export function bySubmission(a: Omit<TaskLinks, "links">, b: Omit<TaskLinks, "links">): number {
  const [first, second] = [a.run ?? "", b.run ?? ""];
  return a.createdAt - b.createdAt || Number(first > second) - Number(first < second);
}

async function retryRounds(read: ReadLinks, tasks: readonly TaskReference[]): Promise<Round[]> {
  const found = await read("failedAfter", tasks);
  const failed = tasks.flatMap((task, at) => (found[at] ? { task, ...found[at] } : [])).sort(bySubmission);
  const pending = new Map(failed.map((each) => [nameOf(each.task), each]));
  const rounds: Round[] = [];
  /** Only a reused ID makes a dependency newer than its dependant. */
  const add = (name: string): void => {
    const next = pending.get(name);
    if (next === undefined) return;
    pending.delete(name);
    for (const dependency of next.links) add(nameOf(dependency));
    rounds.push([next.task]);
  };
  for (const name of pending.keys()) add(name);
  return rounds;
}

/** The steps of `work/tasks/bulk/cancel.ts`. They leave out the finished tasks, and can have ancestors that are not selected. */
async function cancelRounds(read: ReadLinks, tasks: readonly ShownTask[]): Promise<Round[]> {
  const inStep = Map.groupBy(tasks, ({ state, stage }) => (state === "blocked" ? stage : state));
  const steps = [await dependantsFirst(read, inStep.get("blockedByDependencies") ?? [])];
  for (const step of ["blockedByKey", "waiting", "running"])
    steps.push(await parentsFirst(read, inStep.get(step) ?? [], { startsWithRoots: step !== "running" }));
  return steps.flat();
}

/** Requests the links of some tasks of one type. */
export type RequestLinks = (request: {
  kind: LinkKind;
  type: string;
  ids: string[];
}) => Promise<readonly (TaskLinks | null)[]>;

/** Makes no request larger than that for a batch. */
function inRequests(request: RequestLinks): ReadLinks {
  return async (kind, tasks) => {
    const found = new Map<TaskReference, TaskLinks | null>();
    for (const [type, ofType] of Map.groupBy(tasks, ({ type }) => type)) {
      for (let from = 0; from < ofType.length; from += TASKS_PER_BATCH) {
        const batch = ofType.slice(from, from + TASKS_PER_BATCH);
        const links = await request({ kind, type, ids: batch.map(({ id }) => id) });
        for (const [at, task] of batch.entries()) found.set(task, links[at] ?? null);
      }
    }
    return tasks.map((task) => found.get(task) ?? null);
  };
}
