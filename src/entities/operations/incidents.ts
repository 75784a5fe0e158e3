/**
 * Checks for alarms and messages that are overdue or failing. It reads the types' tasks, and only the records that a sample
 * of those names: a wake-up can outlast its alarm, or come an hour before it.
 */
import { OperationContext } from "../../client/context/operation-context.ts";
import { readAvailability } from "../../work/handlers/outages/registered-outages.ts";
import { tasksToShow } from "../../work/operations/encryption.ts";
import { recentFailures } from "../../work/operations/incidents/recent-failures.ts";
import {
  amount,
  causeOf,
  type Finding,
  GRACE_MS,
  type Remark,
  type Result,
  wholeSeconds,
} from "../../work/operations/incidents/result.ts";
import type { Operator } from "../../work/operations/operator.ts";
import { pauseRevisionOf } from "../../work/operations/revisions.ts";
import { MAX_COUNT, mapBatched, nullIfDenied } from "../../work/operations/views/names.ts";
import { findRetried } from "../../work/operations/views/retried-tasks.ts";
import { countStages } from "../../work/tasks/admin/listing/counts.ts";
import type { TaskPageEntry } from "../../work/tasks/admin/listing/page-details.ts";
import { messageTypeOf, wakeTypeOf } from "../background/task-types.ts";
import { readEntity } from "./records.ts";
import { entityTypesAmong, namesWithTasks } from "./types.ts";

/** A finding about an entity type, which the caller names. `key` is that of an example. */
type About = Omit<Finding, "subject" | "params"> & { readonly key?: string | undefined };

export interface EntityResult extends Result {
  /** The task types whose waits and failures this result covers. */
  readonly taskTypes: readonly string[];
}

const OVERDUE_MS = 60_000;
/** The default, which wake-ups have. That of messages is shorter. */
const MAX_BACKOFF_MS = 300_000;
const SAMPLE = 25;

export async function checkEntities(operator: Operator): Promise<EntityResult> {
  const names = await entityTypesAmong(await namesWithTasks(operator), operator);
  const types = names.flatMap((name) => [wakeTypeOf(name), messageTypeOf(name)].map((type) => ({ name, type })));
  const results = await mapBatched(types, ({ name, type }) => checkTasksOf(name, type, operator).catch(nullIfDenied));
  const all = results.filter((result) => result !== null);
  return {
    findings: all.flatMap(({ findings }) => findings),
    unknown: all.find(({ unknown }) => unknown !== null)?.unknown ?? null,
    taskTypes: all.flatMap(({ taskTypes }) => taskTypes),
  };
}

/** Removes what the check of tasks says of the same waits and failures. Its advice would be to start a task's worker. */
export function withoutEntityTasks(result: Result, entities: (Result & Partial<EntityResult>) | undefined): Result {
  const covered = new Set(entities?.taskTypes);
  const isOwn = ({ kind, params }: Remark): boolean =>
    !((kind === "noWorker" || kind === "failed") && covered.has(params?.["type"] ?? ""));
  return { ...result, findings: result.findings.filter(isOwn), notes: result.notes?.filter(isOwn) ?? [] };
}

async function checkTasksOf(name: string, taskType: string, operator: Operator): Promise<EntityResult> {
  const { typeContext } = tasksToShow(operator).type(taskType).childType;
  using ctx = new OperationContext(typeContext.store.clock, operator.call);
  const isAlarms = taskType === wakeTypeOf(name);
  const [overdue, retried, failed] = await Promise.all([
    findOverdue(name, taskType, operator),
    findRetried(typeContext, MAX_BACKOFF_MS, ctx),
    isAlarms ? [] : recentFailures(typeContext, ctx),
  ]);
  // Tasks that a worker has postponed are an incident of their own.
  const retries = retried.tasks.filter(({ postponed }) => postponed === undefined);
  const failing = isAlarms ? await withDueAlarms(name, retries, 0, operator) : retries;
  const all: About[] = [
    ...overdue,
    ...failingFinding(failing, isAlarms, retried.isPartial),
    ...failed.map(({ count = 0, cause = null }) => ({
      kind: "failedMessage" as const,
      problem: `has ${amount(count, "message")} that failed in the last day`,
      count,
      cause,
      remedy: `Fix the cause and retry the failed tasks of ${taskType}, or remove them.`,
    })),
  ];
  const findings = all.map(({ key, ...finding }) => ({
    ...finding,
    subject: `Entity type ${name}`,
    params: { type: name, ...(key !== undefined && { key }) },
  }));
  const isUnknown = retried.isPartial && failing.length === 0;
  return { findings, unknown: isUnknown ? `not all retries of ${taskType} were read` : null, taskTypes: [taskType] };
}

function failingFinding(tasks: readonly TaskPageEntry[], isAlarms: boolean, isPartial: boolean): About[] {
  const [first] = tasks;
  if (first === undefined) return [];
  const count = isAlarms ? new Set(tasks.map((task) => keyOf(task) ?? task)).size : tasks.length;
  const finding = { count, key: keyOf(first), cause: causeOf(first.reason ?? null), graceMs: GRACE_MS };
  if (isAlarms) {
    const problem = `has ${amount(count, "key", isPartial)} with a failing alarm, whose calls are refused`;
    const remedy = "Deploy a fix of the alarm, which then runs by itself, or erase the entity.";
    return [{ ...finding, kind: "failingAlarm", problem, remedy }];
  }
  const problem = `has ${amount(count, "message", isPartial)} that cannot be delivered, ahead of the sender's later ones`;
  const remedy = "Fix the cause, such as a method that the workers lack. The messages then continue by themselves.";
  return [{ ...finding, kind: "failingMessage", problem, remedy }];
}

/** A pause is deliberate, and the check of tasks notes it. */
async function findOverdue(name: string, taskType: string, operator: Operator): Promise<About[]> {
  const type = tasksToShow(operator).type(taskType);
  const [{ typeContext }, { call }] = [type.childType, operator];
  const { runnable } = await countStages(typeContext, { ...call, maxExamined: 0, skipsFinished: true }, MAX_COUNT);
  if (runnable.oldestMs === null || runnable.oldestMs < OVERDUE_MS) return [];
  if ((await pauseRevisionOf("task", taskType, operator)) > 0) return [];
  const isAlarms = taskType === wakeTypeOf(name);
  let [count, isLowerBound, key] = [runnable.count, !runnable.isExact, undefined as string | undefined];
  if (isAlarms) {
    const page = await type.page({ ...call, stage: "ready", details: true, limit: SAMPLE });
    const due = await withDueAlarms(name, page.tasks, OVERDUE_MS, operator);
    if (page.cursor === null) [count, isLowerBound] = [new Set(due.map((task) => keyOf(task) ?? task)).size, false];
    key = due[0] && keyOf(due[0]);
  }
  if (count === 0) return [];
  const { available, outages } = await readAvailability(typeContext, call);
  const waiting = amount(count, isAlarms ? "overdue wake-up" : "overdue message", isLowerBound);
  const [outage] = outages;
  let [cause, remedy] = ["no process has called start()", "Call start() in a process that keeps running."];
  if (available > 0) [cause, remedy] = ["its workers are busy or paused", "Add workers, or raise their concurrency."];
  else if (outage !== undefined) {
    cause = `all workers are unavailable: ${typeContext.codec.cipher.showText(outage.message)}`;
    remedy = "Fix the cause. The workers then continue by themselves.";
  }
  return [
    {
      kind: isAlarms ? "overdueAlarm" : "overdueMessage",
      problem: `has ${waiting}${isAlarms ? " of alarms" : ""}, and the oldest has waited for ${wholeSeconds(runnable.oldestMs)}`,
      count,
      key,
      cause: causeOf(cause),
      remedy,
      // The backlog may be older than a restart of the workers.
      graceMs: GRACE_MS,
    },
  ];
}

/** Keeps the wake-ups whose entity has an alarm that has been due for `ms`, or cannot be read. */
async function withDueAlarms(
  name: string,
  wakes: readonly TaskPageEntry[],
  ms: number,
  operator: Operator,
): Promise<TaskPageEntry[]> {
  const dueBy = operator.q.store.clock.wallClock() - ms;
  const isDue = await mapBatched(wakes, async (wake) => {
    const key = keyOf(wake);
    if (key === undefined) return true;
    const entity = await readEntity(name, key, operator);
    return entity !== null && ("unreadable" in entity || entity.alarms.some(({ at }) => at <= dueBy));
  });
  return wakes.filter((_, at) => isDue[at]);
}

/** Returns the key of the entity that a wake-up or message is for. That of a message can be encrypted. */
function keyOf({ input }: TaskPageEntry): string | undefined {
  const { key } = Object(input) as { readonly key?: unknown };
  return typeof key === "string" && key !== "" ? key : undefined;
}
