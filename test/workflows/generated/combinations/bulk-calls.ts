/** The dimensions that are an operator's calls on many tasks. */
import { rangeRequest } from "../../../../src/client/kv/requests.ts";
import type { KeyLimitChanges, TaskCountOptions, TaskRewindOptions, TaskSummary } from "../../../../src/index.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { TaskKeys } from "../../../../src/work/tasks/format/task/keys.ts";
import { type Call, refused, rewind } from "./calls.ts";
import { except, type Operator, UNFINISHED } from "./operator.ts";
import { MANY } from "./plan.ts";
import { TYPES, type TypeName } from "./trial.ts";

type Method = "cancelAll" | "purge" | "retryFailed" | "removeFailed";
const METHODS: readonly Method[] = ["cancelAll", "purge", "retryFailed", "removeFailed"];
/** Long enough for the tasks that workers had claimed before a pause to start. */
const CLAIMED_MS = 3_000;

/** A task that is already being cancelled, as after its parent's rewind, is unfinished but does not count again. */
async function withoutCancellation({ observer }: Operator, type: TypeName, tasks: readonly TaskSummary[]) {
  const keys = new TaskKeys(`task/${type}//`);
  const found = await Promise.all(tasks.map(({ id }) => observer.store.range(rangeRequest(keys.cancellation(id)))));
  return tasks.filter((_, at) => found[at]?.kvs.length === 0);
}

/** Makes a bulk call, and checks the number that it returns. */
async function change(operator: Operator, type: TypeName, method: Method, filter: TaskCountOptions): Promise<boolean> {
  const { trial, client } = operator;
  const { limit = Infinity, ...selection } = filter;
  const [before, start] = [await operator.list(selection, [type]), trial.now];
  if (method === "retryFailed") for (const task of before) operator.repair(task);
  const all = await operator.list({}, [type]);
  const uncancelled = method === "cancelAll" ? await withoutCancellation(operator, type, before) : before;
  const choice = method === "retryFailed" && operator.checkpointChoice();
  const count = await client.types[type]
    [method]({ ...filter, ...choice } as never)
    .catch(except("QUEUE_FULL"))
    .catch(refused);
  const after = new Map((await operator.list({}, [type])).map(({ id, state }) => [id, state]));
  const detail = `${type}.${method}(${JSON.stringify(filter)}) returned ${count} for ${before.length} tasks`;
  trial.note(detail);
  const gone = all.filter(({ id }) => !after.has(id));
  if (method === "purge" || method === "removeFailed") for (const { id } of gone) trial.removed.add(id);
  if (typeof count !== "number") return false;
  if (count > limit) trial.report("limits: a bulk call exceeded its limit", detail);
  // If the call took time, workers have changed tasks too.
  if (trial.now === start) {
    const changed = before.filter(({ id, state }) => after.get(id) !== state).length;
    // A cancellation does not count the children of selected parents, and takes the running workflows that only back off.
    const roots = before.filter(({ id }) => !id.includes(":call:"));
    const fewest = Math.max(roots.length, Math.min(1, uncancelled.length));
    const addsBackoffs = selection.stage === undefined && ![selection.state].flat().includes("running");
    const mayBackOff = all.filter(({ state }) => addsBackoffs && state === "running");
    const isTrue =
      method === "retryFailed"
        ? count === changed
        : method === "cancelAll"
          ? count >= Math.min(limit, fewest) && count <= before.length + mayBackOff.length
          : count === Math.min(limit, before.length) && count === gone.length;
    if (!isTrue) trial.report(`counts: ${method} returned a wrong number`, `${detail}; ${changed} changed`);
  }
  if (count > 128) trial.use("many tasks");
  return count > 0;
}

/** Without a filter, the call gets many tasks if the plan has that dimension. */
function bulk(methods: readonly Method[], filterAt?: (now: number) => TaskCountOptions): Call {
  return async (operator) => {
    const { random, trial, client, observer } = operator;
    const method = pick(random, methods);
    const given = filterAt?.(client.store.clock.wallClock()) ?? {};
    const type = pick(random, given.step || given.stage ? (["flow", "child"] as const) : TYPES);
    const isBroken = method.endsWith("Failed");
    const states =
      method === "cancelAll"
        ? [UNFINISHED, ["blocked", "waiting"]]
        : [
            ["blocked", "waiting"],
            ["done", "cancelled", "waiting"],
          ];
    const filter = { state: isBroken ? "failed" : pick(random, states), ...given } as TaskCountOptions;
    const count = (): Promise<number> => observer.types[type].count(filter);
    if (!filterAt && trial.has("many tasks")) {
      await operator.submitAll(type, MANY, { isBroken });
      await (isBroken
        ? operator.until(async () => (await count()) >= MANY, 20_000)
        : client.sleep(random.below(1_500)));
    }
    if ((await count()) === 0) {
      const options = { ...operator.plainOptions(), id: `task-${trial.families.length}`, key: "a", delayMs: 100 };
      await operator.submit({ isShort: true, isBroken, options }, type);
      await operator.until(async () => (await count()) > 0, 20_000);
    }
    return await change(operator, type, method, filter);
  };
}

/** Rewinds all tasks that match, as `quorate task rewind --all` does. */
function rewindAll(state: NonNullable<TaskCountOptions["state"]>, options: Partial<TaskRewindOptions>): Call {
  return async (operator) => {
    const filter = { state, step: "first" };
    await operator.find(filter, { isBroken: state === "failed" });
    const rewinds = (await operator.list(filter)).map((task) =>
      rewind(operator.handle(task), operator, options).catch(except("TASK_UNKNOWN", "QUEUE_FULL")),
    );
    return (await Promise.all(rewinds)).includes(true);
  };
}

/** Checks that nothing starts in a paused type or key. */
async function whilePaused(operator: Operator, type: TypeName, scope: string): Promise<void> {
  await operator.client.sleep(CLAIMED_MS);
  operator.fleet.limits.paused.add(scope);
  await operator.submit({ isShort: true, options: { key: "a" } }, type);
  await operator.client.sleep(1_000);
  operator.fleet.limits.paused.delete(scope);
}

function pauseKey(field: "pausedUntil" | "pausedAtLeastUntil"): Call {
  return async (operator) => {
    const [type, { types, store }] = [pick(operator.random, TYPES), operator.client];
    await types[type].setLimits("a", { [field]: store.clock.wallClock() + CLAIMED_MS + 2_000 });
    await whilePaused(operator, type, `${type}/a`);
    return true;
  };
}

/** Changes the limits of a key in use, and of a new key, which must keep them from its first task on. */
function override(limits: KeyLimitChanges): Call {
  return async (operator) => {
    const [type, key] = [pick(operator.random, TYPES), Object.keys(limits).join()];
    operator.fleet.limits.overridden.set(`${type}/b`, {}).set(`${type}/${key}`, limits as object);
    for (const each of ["b", key]) await operator.client.types[type].setLimits(each, limits);
    await operator.client.sleep(100);
    return await operator.submitAll(type, 5, { options: { key } });
  };
}

export const BULK_CALLS: Record<string, Call> = {
  "TaskType.submitAll": (operator) => operator.submitAll(pick(operator.random, TYPES), 4, {}),
  "TaskType.run": async (operator) => {
    const id = `task-${operator.trial.families.length}`;
    const submission = operator.prepare({ isShort: true, options: { ...operator.plainOptions(), id } });
    const { input, ...options } = submission;
    const running = operator.fleet.oldest.client.types.flow.run(input, { ...options, timeoutMs: 1_000 });
    const isSubmitted = await running.then(
      () => true,
      (error) => error.taskId !== undefined || error.code === "TASK_FAILED" || except("QUEUE_FULL")(error),
    );
    if (isSubmitted) operator.accept(submission, { type: "flow", id });
    return isSubmitted;
  },
  "TaskType.joinTransaction": async (operator) => {
    const { q, types } = operator.client;
    const submission = operator.prepare({ isShort: true, options: operator.plainOptions() });
    const { input, ...options } = submission;
    const task = await q.transactions
      .run((tx) => tx.on(types.flow).submit(input, options))
      .catch((error) => except("QUEUE_FULL")(error.cause ?? error));
    if (task) operator.accept(submission, task);
    return task;
  },
  ...Object.fromEntries(METHODS.map((method) => [`TaskType.${method}`, bulk([method])])),
  "BulkOptions.limit": bulk(["cancelAll", "purge"], () => ({ limit: 1 })),
  "FailedTasksOptions.limit": bulk(["retryFailed", "removeFailed"], () => ({ limit: 1 })),
  "TaskFilter.stage": bulk(["cancelAll", "purge"], () => ({ state: "waiting", stage: "suspended" })),
  "TaskFilter.step": bulk(["cancelAll", "purge"], () => ({ step: { name: "hold 0", state: "waiting" } })),
  "TaskFilter.key": bulk(METHODS, () => ({ key: "a" })),
  "TaskFilter.prefix": bulk(METHODS, () => ({ prefix: "task-" })),
  "TaskFilter.submittedAfter": bulk(METHODS, (now) => ({ submittedAfter: now - 3_000 })),
  "TaskFilter.submittedBefore": bulk(METHODS, (now) => ({ submittedBefore: now + 1_000 })),
  "TaskFilter.finishedBefore": bulk(["retryFailed", "removeFailed"], (now) => ({ finishedBefore: now + 10_000 })),
  "TaskFilter.finishedAfter": bulk(["retryFailed", "removeFailed"], (now) => ({ finishedAfter: now - 3_000 })),
  "bulk rewind": rewindAll(UNFINISHED, { id: "bulk" }),
  "TaskRewindOptions.includeFailed": rewindAll("failed", { includeFailed: true }),
  "TaskType.pause": async (operator) => {
    const type = pick(operator.random, TYPES);
    await operator.client.types[type].pause();
    await whilePaused(operator, type, type);
    await operator.client.types[type].resume();
    return true;
  },
  "KeyLimitChanges.concurrency": override({ concurrency: 2 }),
  "KeyLimitChanges.rate": override({ rate: { limit: 2, windowMs: 1_000 } }),
  "KeyLimitChanges.pausedUntil": pauseKey("pausedUntil"),
  "KeyLimitChanges.pausedAtLeastUntil": pauseKey("pausedAtLeastUntil"),
};
