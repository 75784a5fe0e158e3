/** Adds times and inputs to the tasks of a page. */
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { decodeHistory, decodeRecord } from "../../format/task/format.ts";
import type { History } from "../../format/task/record.ts";
import { readInput, readOpenHistory } from "../../store/history.ts";
import { currentDueAt } from "../../store/steps/current-waits.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { TaskSummary } from "./list.ts";
import { readHolder, type TaskHolder } from "./status.ts";

/** A task of a page. The additional fields need `details: true`, and are those of `TaskHandle.status`. */
export interface TaskPageEntry extends TaskSummary {
  /** Absent if it is large, or was not retained. */
  readonly input?: unknown;
  /** When a waiting task's delay, backoff or first wait ends. */
  readonly dueAt?: number;
  /** When a finished task's last attempt started. */
  readonly startedAt?: number;
  readonly worker?: TaskHolder;
}

/** Limits the size of the responses in flight. */
const CONCURRENCY = 25;

export async function withDetails(
  typeContext: TaskTypeContext,
  tasks: readonly TaskSummary[],
  ctx: OperationContext,
): Promise<TaskPageEntry[]> {
  const entries: TaskPageEntry[] = [];
  for (let at = 0; at < tasks.length; at += CONCURRENCY) {
    entries.push(
      ...(await Promise.all(tasks.slice(at, at + CONCURRENCY).map((task) => entryOf(typeContext, task, ctx)))),
    );
  }
  return entries;
}

async function entryOf(typeContext: TaskTypeContext, task: TaskSummary, ctx: OperationContext): Promise<TaskPageEntry> {
  const { store, keys, codec } = typeContext;
  const { id, state } = task;
  const isFinished = state === "done" || state === "failed" || state === "cancelled";
  const historyKeys = isFinished ? [keys.history(state, id)] : [];
  const found = await readKeys(store, [keys.record(id), ...historyKeys], ctx);
  const [kv, separate] = [found.get(keys.record(id)), found.get(historyKeys[0] ?? "")];
  if (kv === undefined) return task;
  const record = decodeRecord(kv.key, kv.value);
  const history: History =
    record.state === "open"
      ? await readOpenHistory(typeContext, id, record, ctx, { skipLargeInput: true })
      : ((record.state === "done" ? record.history : undefined) ?? decodeHistory(separate));
  const { submittedAt, startedAt, finishedAt, chunks } = history;
  const dueAt = record.state === "open" && state === "waiting" ? currentDueAt(record, task) : undefined;
  const worker = state === "running" ? await readHolder(typeContext, id, record, ctx) : undefined;
  const times = Object.entries({ submittedAt, dueAt, worker, ...(isFinished && { startedAt, finishedAt }) });
  const retained = (chunks?.count ?? 0) > 1 ? null : await readInput(typeContext, history, ctx);
  return {
    ...task,
    ...(retained && { input: await codec.inspect(retained.input) }),
    ...Object.fromEntries(times.filter(([, at]) => at !== undefined)),
  };
}
