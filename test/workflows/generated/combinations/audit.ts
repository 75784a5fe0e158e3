/** The rules about what a client reads: counts agree with the tasks, and each task says why it waits or has failed. */
import { namePrefix } from "../../../../src/client/kv/names.ts";
import { prefixEnd, rangeRequest } from "../../../../src/client/kv/requests.ts";
import type { TaskDetails, TaskSummary } from "../../../../src/index.ts";
import { TaskKeys } from "../../../../src/work/tasks/format/task/keys.ts";
import { except, type Operator, UNFINISHED } from "./operator.ts";
import { SHORT_KEEP_MS } from "./options.ts";
import { type Trial, TYPES, type Type } from "./trial.ts";

type Problem = readonly [kind: string, detail: string];

/** The failures that a plan causes, directly or in a child or a dependency. */
const EXPECTED =
  /injected <|run timeout|start timeout|heartbeat|deadline|queue timeout|no longer exists|worker crashed|timeoutMs|cancelled|(retry|rewind)\(\{/;
/** The loser of a race keeps running, and the worker refuses a write of the handler beside it. */
const BESIDE_LOSER = /may belong to the handler or to the step "RunningTask\.race /;
/** How many tasks of each stage have their status read. */
const SAMPLE = 3;

export async function audit(operator: Operator): Promise<void> {
  const { trial, observer } = operator;
  const { keyspace } = trial.world.server;
  for (const name of TYPES) {
    // Reading a status can complete a cancellation.
    for (let revision = -1; revision !== keyspace.revision;) {
      revision = keyspace.revision;
      const [type, tasks] = [observer.types[name], await operator.list({}, [name])];
      const problems = [
        ...(await Array.fromAsync(counts(type, tasks))),
        ...(await Array.fromAsync(statuses(type, tasks))),
        ...outcomes(trial, name, tasks),
        ...heldKeys(operator, tasks, await cancelling(operator, name, tasks)),
      ];
      if (revision === keyspace.revision)
        for (const [kind, detail] of problems) trial.report(kind, `${name}: ${detail}`);
    }
  }
}

async function* counts(type: Type, tasks: readonly TaskSummary[]): AsyncGenerator<Problem> {
  const sources = [
    ["counts()", "state", await type.counts()],
    ["length()", "state", await type.length()],
    ["stages()", "stage", (await type.stages()).counts],
  ] as const;
  for (const [call, field, counted] of sources) {
    for (const [value, count] of Object.entries(counted)) {
      const listed = tasks.filter((task) => task[field] === value).length;
      if (count !== listed) yield [`counts: ${call} differs from list()`, `${count} are ${value}, not ${listed}`];
      if (call === "length()" || listed === 0) continue;
      const matches = await type.count({ [field]: value });
      if (matches !== listed) yield ["counts: count() differs from list()", `${matches} are ${value}, not ${listed}`];
    }
  }
  let [paged, cursor]: [number, string | null] = [0, null];
  do {
    const page: Awaited<ReturnType<Type["page"]>> = await type.page({ cursor, limit: 100 });
    [paged, cursor] = [paged + page.tasks.length, page.cursor];
  } while (cursor !== null);
  if (paged !== tasks.length) yield ["counts: page() differs from list()", `${paged} tasks, not ${tasks.length}`];
}

async function* statuses(type: Type, tasks: readonly TaskSummary[]): AsyncGenerator<Problem> {
  for (const [stage, group] of Map.groupBy(tasks, (task) => task.stage)) {
    for (const { id } of group.slice(0, SAMPLE)) {
      const status = await type.handle(id).status({ details: true }).catch(except("TASK_UNKNOWN"));
      if (!status || status.stage !== stage)
        yield ["counts: status() differs from list()", `${id} is ${status?.stage}, not ${stage}`];
      else if (!saysWhy(status))
        yield ["endings: a task does not say why it waits", `${id} is ${stage}: ${JSON.stringify(status)}`];
    }
  }
}

function saysWhy(status: TaskDetails<string>): boolean {
  if (status.stage === "blockedByDependencies") return status.after.length > 0;
  if (status.stage === "blockedByKey") return status.key !== undefined;
  if (status.state !== "waiting" || status.stage === "ready" || status.postponed) return true;
  if (status.stage === "suspended") return (status.waitingFor ?? []).length > 0;
  return status.dueAt !== undefined && (status.stage === "delayed" || status.reason !== undefined);
}

/** Compares the listed tasks with what the producers and the workers have seen. */
function* outcomes(trial: Trial, type: string, tasks: readonly TaskSummary[]): Generator<Problem> {
  for (const { id, state, reason = "" } of tasks) {
    if (trial.completed.has(id) && state !== "done")
      yield ["counts: a completed task is not done", `${id} is ${state}`];
    if (state === "failed" && !EXPECTED.test(reason) && !BESIDE_LOSER.test(reason))
      yield ["endings: a task failed without a cause", `${id}: ${reason}`];
  }
  const { keepMs, keepMsByState, keepLatest } = trial.settings.type;
  const listed = new Set(tasks.map(({ id }) => id));
  for (const { task, submittedAt } of trial.families) {
    if (task?.type !== type || listed.has(task.id) || trial.removed.has(task.id)) continue;
    const age = trial.now - (trial.completed.get(task.id) ?? submittedAt);
    if (!(keepMs ?? keepMsByState ?? keepLatest) || age < SHORT_KEEP_MS) yield ["counts: a task has vanished", task.id];
  }
}

/** Returns the IDs of the tasks that have a cancellation request. */
async function cancelling({ observer }: Operator, type: string, tasks: readonly TaskSummary[]): Promise<Set<string>> {
  const keys = new TaskKeys(namePrefix("task", type));
  const { kvs } = await observer.store.range(rangeRequest(keys.signals, { rangeEnd: prefixEnd(keys.signals) }));
  return new Set(tasks.map(({ id }) => id).filter((id) => kvs.some(({ key }) => key === keys.cancellation(id))));
}

/** Checks the limits that also count tasks which are not running. */
function* heldKeys(
  { trial, fleet }: Operator,
  tasks: readonly TaskSummary[],
  cancelled: Set<string>,
): Generator<Problem> {
  const { holdWhileWaiting, concurrency = Infinity } = trial.settings.type.perKey ?? {};
  const started = tasks.filter(({ stage, key }) => holdWhileWaiting && key && stage === "suspended");
  for (const [key, { length }] of Map.groupBy(started, ({ type, key }) => `${type}/${key}`)) {
    if (length > concurrency && !fleet.limits.overridden.has(key))
      yield ["limits: the slots held while waiting", `${length} tasks of ${key}`];
  }
  // A cancellation frees a unique key.
  const open = new Set(
    tasks.flatMap(({ id, state }) => (UNFINISHED.some((each) => each === state) && !trial.hastened.has(id) ? id : [])),
  );
  const holders = trial.families.filter(
    ({ task, options }) =>
      task && open.has(task.id) && !cancelled.has(task.id) && options.unique?.until === "finished" && !options.queueMs,
  );
  for (const [key, group] of Map.groupBy(holders, ({ options }) => options.unique?.key)) {
    if (new Set(group.map(({ task }) => task?.id)).size > 1) yield ["limits: two tasks hold a unique key", `${key}`];
  }
}

/** Call it when all tasks have been finished for longer than a short retention. */
export async function auditRetention({ trial, observer }: Operator): Promise<void> {
  const { keepMs, keepMsByState, keepLatest } = trial.settings.type;
  // A child can stay for its parent.
  const kept = await observer.types.flow.counts();
  for (const state of ["done", "failed", "cancelled"] as const) {
    const limit = (keepMsByState?.[state] ?? keepMs) === SHORT_KEEP_MS ? 0 : (keepLatest?.[state] ?? Infinity);
    if (kept[state] > limit)
      trial.report("limits: tasks outlived their retention", `${kept[state]} are ${state}; the limit is ${limit}`);
  }
}
