/** Sums up all task types and queues: totals, the largest backlogs and the latest failures. */

import type { TaskPageEntry } from "../../tasks/admin/listing/page-details.ts";
import { tasksToShow } from "../encryption.ts";
import type { Operator } from "../operator.ts";
import { queueRow, typeRow } from "./counts.ts";
import { MAX_NAMES, mapBatched, namesOf, nullIfDenied } from "./names.ts";
import type { WorkerStatus } from "./workers.ts";

export interface BacklogRow extends WorkerStatus {
  readonly kind: "task" | "queue";
  readonly name: string;
  /** Includes blocked tasks and delayed messages. */
  readonly waiting: number;
  /** The part of `waiting` that lacks only a worker. */
  readonly backlog: number;
  readonly isBacklogLowerBound: boolean;
  /** Null for a queue, and if no task is ready. */
  readonly oldestReadyMs: number | null;
  readonly oldestRunnableMs: number | null;
  readonly running: number;
  /** Failed tasks or dead letters. */
  readonly failed: number;
  /** The fields whose true values may be higher. */
  readonly lowerBounds: readonly ("waiting" | "failed")[];
}

export interface Totals {
  /** The numbers of task types and of queues that the totals cover. */
  readonly taskTypes: number;
  readonly queues: number;
  /** The first few. */
  readonly typeNames: readonly string[];
  readonly waiting: number;
  /** The sum of `BacklogRow.backlog`. */
  readonly backlogTotal: number;
  readonly isBacklogLowerBound: boolean;
  readonly running: number;
  readonly failedTasks: number;
  readonly deadLetters: number;
  /** Whether `waiting`, and whether `failedTasks` ("failed"), may be higher. */
  readonly lowerBounds: BacklogRow["lowerBounds"];
  /** The number of task types and queues that lack a worker. */
  readonly lackingWorker: number;
  /** Set if task types or queues have unavailable workers: their number, and those with the largest backlogs. */
  readonly outages?: { readonly count: number; readonly rows: readonly BacklogRow[] };
  /** Those that lack a worker first, then the largest. */
  readonly backlog: readonly BacklogRow[];
  readonly backlogCount: number;
  readonly failures: readonly TaskPageEntry[];
  /** The queues with the most dead letters. */
  readonly deadLetterQueues: readonly BacklogRow[];
  /** Set if only the first so many task types or queues are covered. */
  readonly limitedTo: number | null;
  /** The kinds that the user may not read, if any. */
  readonly denied: "task" | "queue" | "both" | null;
}

const ROWS = 10;
const OUTAGES = 3;
const NAMES = 5;

export async function readTotals(operator: Operator): Promise<Totals> {
  const [task, queue] = await Promise.all([
    namesOf("task", operator).catch(nullIfDenied),
    namesOf("queue", operator).catch(nullIfDenied),
  ]);
  const types = await mapBatched(task?.slice(0, MAX_NAMES) ?? [], async (name): Promise<BacklogRow> => {
    const { counts, lowerBounds: states, stages, ...row } = await typeRow(name, operator);
    const { blocked, waiting, running, failed } = counts;
    const lowerBounds = states
      .map((state) => (state === "blocked" ? "waiting" : state))
      .filter((state) => state === "waiting" || state === "failed");
    return {
      ...row,
      kind: "task",
      waiting: waiting + blocked,
      running,
      failed,
      lowerBounds,
      isBacklogLowerBound: !stages.runnable.isExact,
      oldestReadyMs: stages.oldestReadyMs,
      oldestRunnableMs: stages.runnable.oldestMs,
    };
  });
  const queues = await mapBatched(queue?.slice(0, MAX_NAMES) ?? [], async (name): Promise<BacklogRow> => {
    const {
      depth,
      delayed,
      held,
      dead,
      workers,
      paused,
      lacksWorker,
      outage,
      lowerBounds: fields,
    } = await queueRow(name, operator);
    const waiting = Math.max(0, depth - held);
    const lowerBounds = fields.includes("depth") ? (["waiting"] as const) : [];
    return {
      kind: "queue",
      name,
      waiting,
      backlog: Math.max(0, waiting - delayed),
      isBacklogLowerBound: fields.includes("ready") || fields.includes("grouped"),
      oldestReadyMs: null,
      oldestRunnableMs: null,
      running: held,
      failed: dead,
      lowerBounds,
      workers,
      paused,
      lacksWorker,
      ...(outage && { outage }),
    };
  });
  const all = [...types, ...queues];
  const backlog = all
    .filter((row) => row.backlog > 0 || row.lacksWorker)
    .sort((a, b) => Number(b.lacksWorker) - Number(a.lacksWorker) || b.backlog - a.backlog);
  const outages = all.filter(({ outage }) => outage !== undefined).sort((a, b) => b.backlog - a.backlog);
  const failing = types.filter(({ failed }) => failed > 0).map(({ name }) => name);
  return {
    taskTypes: types.length,
    queues: queues.length,
    typeNames: types.slice(0, NAMES).map(({ name }) => name),
    waiting: total(all, "waiting"),
    backlogTotal: total(all, "backlog"),
    isBacklogLowerBound: all.some((row) => row.isBacklogLowerBound),
    running: total(all, "running"),
    failedTasks: total(types, "failed"),
    deadLetters: total(queues, "failed"),
    lowerBounds: [...new Set(all.flatMap(({ lowerBounds }) => lowerBounds))],
    lackingWorker: all.filter(({ lacksWorker }) => lacksWorker).length,
    ...(outages.length > 0 && { outages: { count: outages.length, rows: outages.slice(0, OUTAGES) } }),
    backlog: backlog.slice(0, ROWS),
    backlogCount: backlog.length,
    failures: await recentFailures(failing, operator),
    deadLetterQueues: queues
      .filter(({ failed }) => failed > 0)
      .sort((a, b) => b.failed - a.failed)
      .slice(0, ROWS),
    limitedTo: [task, queue].some((names) => (names?.length ?? 0) > MAX_NAMES) ? MAX_NAMES : null,
    denied: task === null ? (queue === null ? "both" : "task") : queue === null ? "queue" : null,
  };
}

async function recentFailures(types: readonly string[], operator: Operator): Promise<TaskPageEntry[]> {
  const newest = async (names: readonly string[], limit: number): Promise<TaskPageEntry[]> => {
    const options = { ...operator.call, state: "failed", order: "newest", details: true, limit } as const;
    const pages = await mapBatched(names, async (name) => (await tasksToShow(operator).type(name).page(options)).tasks);
    return pages
      .flat()
      .sort((a, b) => (b.finishedAt ?? 0) - (a.finishedAt ?? 0))
      .slice(0, ROWS);
  };
  // The latest failures can only be in the types whose last failure is among the latest.
  return await newest(types.length <= ROWS ? types : (await newest(types, 1)).map(({ type }) => type), ROWS);
}

function total(rows: readonly BacklogRow[], field: "waiting" | "backlog" | "running" | "failed"): number {
  return rows.reduce((sum, row) => sum + row[field], 0);
}
