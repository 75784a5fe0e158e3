/** Finds out why an awaited task cannot finish, following its children and dependencies. */

import { type CallerScope, callerScopes } from "../../../../client/context/guesses/caller-scope.ts";
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { monitorWait, type WaitCause } from "../../../../client/context/stuck-waits.ts";
import { readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import type { SharedLimit } from "../../../handlers/shared-limit.ts";
import { unservedCause } from "../../../handlers/wait-causes.ts";
import { countWorkers } from "../../../handlers/worker-registry.ts";
import { decodeRecord } from "../../format/task/format.ts";
import { memberIdAt } from "../../format/task/group-format.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { recipientTypeOf, submittingTypeOf } from "../../format/task/sending-task.ts";
import { readRecords } from "../../store/dependencies.ts";
import { readOpenHistory } from "../../store/history.ts";
import { readGroups, unfinishedOp } from "../../store/steps/groups.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { storedTypeLimits } from "../../store/type-usage.ts";
import { readStatus } from "./status.ts";

/** The limits of one check. */
const MAX_TASKS = 8;
const MAX_DEPENDENCIES = 64;

type HandlerWaits = Set<{ readonly handler: CallerScope }>;

/** The waits of the handlers that have a slot of each limit. */
const limitWaits = new WeakMap<SharedLimit, HandlerWaits>();

/** Monitors a wait for a task's result or output until the result is disposed. */
export function monitorTask(typeContext: TaskTypeContext, id: string): Disposable {
  const { store, type, keys, state } = typeContext;
  const handler = callerScopes().at(-1);
  const limit = handler?.pool?.sharedLimit as SharedLimit | undefined;
  const isOwnType = handler?.pool?.type === type;
  if (handler === undefined || (!isOwnType && limit === undefined))
    return monitorWait(store, keys.records, (ctx) => findCause(typeContext, id, ctx));
  const wait = { handler };
  const waits = isOwnType ? state.handlerWaits.add(wait) : undefined;
  if (limit !== undefined) limitWaits.set(limit, (limitWaits.get(limit) ?? new Set()).add(wait));
  const monitor = monitorWait(store, `handlers of ${type}`, (ctx) =>
    isOwnType && handler.isActive && handler.taskId === id
      ? ownTask({ type, id })
      : findCause(typeContext, id, ctx, limit),
  );
  return {
    [Symbol.dispose](): void {
      waits?.delete(wait);
      if (limit !== undefined) limitWaits.get(limit)?.delete(wait);
      monitor[Symbol.dispose]();
    },
  };
}

async function findCause(
  root: TaskTypeContext,
  rootId: string,
  ctx: OperationContext,
  limit?: SharedLimit,
): Promise<WaitCause | null> {
  const awaited = { type: root.type, id: rootId };
  const tasks: TaskReference[] = [awaited];
  for (const task of tasks) {
    const typeContext = task === awaited ? root : root.otherType(task.type);
    const needs = await readNeeds(typeContext, task.id, ctx);
    if (typeof needs !== "string") {
      // One task of each type, because the causes concern whole types.
      const byType = new Map(needs.map((other) => [other.type, other]));
      tasks.push(...[...byType.values()].slice(0, MAX_TASKS - tasks.length));
      continue;
    }
    const subject = `task type ${JSON.stringify(task.type)}`;
    const problem = `a call waits for ${describeTask(awaited)}${task === awaited ? "" : `, which needs ${describeTask(task)}`}`;
    const cause = await unservedCause(typeContext, subject, problem, ctx);
    const recipient = recipientTypeOf(task.type);
    if (cause?.code === "QUORATE_NO_WORKER" && recipient !== undefined) {
      const isRelay = task.type === submittingTypeOf(recipient);
      const duty = isRelay ? "makes the submissions of tx.submit" : "delivers the messages of tx.send";
      const remedy = `start a worker of task type ${JSON.stringify(recipient)}`;
      return { ...cause, message: `${problem}, but nothing ${duty}: ${remedy}` };
    }
    if (cause !== null) return cause;
    if (limit?.covers(task.type) === true && activeHandlers(limitWaits.get(limit)).size >= limit.concurrency) {
      const message =
        `${problem}, but handlers that wait for tasks fill the shared limit of ${limit.concurrency}, so this ` +
        `process cannot start it: use context.call(), which frees the slot, or run ${subject} outside that limit`;
      return { code: "QUORATE_SELF_WAIT", subject, message };
    }
    if (needs === "handler" && (await areWorkersBlocked(typeContext, ctx))) {
      const message =
        `${problem}, but every handler of ${subject} waits for a task of that type, so none can start: ` +
        "use context.call(), which frees the handler, or another task type, or a higher concurrency";
      return { code: "QUORATE_SELF_WAIT", subject, message };
    }
  }
  return null;
}

/** Returns what a task needs next: a free handler, a worker that unblocks it, or other tasks (none if it runs or sleeps). */
async function readNeeds(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<"handler" | "worker" | readonly TaskReference[]> {
  const { store, keys } = typeContext;
  const kv = (await readKeys(store, [keys.record(id)], ctx)).get(keys.record(id));
  const record = kv && decodeRecord(kv.key, kv.value);
  if (kv === undefined || record?.state !== "open") return [];
  const status = await readStatus(typeContext, id, kv, ctx.callOptions(), () => Promise.resolve(false));
  if (status?.stage === "ready") return "handler";
  if (status?.state === "waiting") {
    const calls = status.waitingFor?.filter(({ kind }) => kind === "call") ?? [];
    const children = calls.flatMap(({ child }) => child ?? []);
    if (children.length === calls.length) return children;
    const needs = [...children, ...(await firstMembers(typeContext, id, ctx))];
    return needs.length > 0 ? needs : "worker";
  }
  if (status?.state !== "blocked") return [];
  if (status.by === "limits") return "worker";
  const { after = [] } = await readOpenHistory(typeContext, id, record, ctx, { skipLargeInput: true });
  const records = await readRecords(store, after.slice(0, MAX_DEPENDENCIES), ctx);
  const open = after.filter((_, at) => records[at]?.state === "open");
  return open.length > 0 ? open : "worker";
}

/** Returns the first unfinished member of each of a task's groups. */
async function firstMembers(typeContext: TaskTypeContext, id: string, ctx: OperationContext): Promise<TaskReference[]> {
  const groups = (await readGroups(typeContext, id, ctx)) ?? [];
  const { open } = await readNamed(typeContext.store, { open: groups.map((group) => unfinishedOp(group)) }, ctx);
  return groups.flatMap(
    (group, at) => open[at]?.kvs.map(({ key }) => ({ type: group.type, id: memberIdAt(group.id, key) })) ?? [],
  );
}

/** Whether this client has all handlers that the type can run, and each of them waits for a task of the type. */
async function areWorkersBlocked(typeContext: TaskTypeContext, ctx: OperationContext): Promise<boolean> {
  const { store, layout, state } = typeContext;
  const handlers = activeHandlers(state.handlerWaits);
  if (handlers.size >= (storedTypeLimits(typeContext).concurrency ?? Number.POSITIVE_INFINITY)) return true;
  const full = [...Map.groupBy(handlers, ({ pool }) => pool)].filter(([pool, all]) => all.length === pool?.concurrency);
  return full.length > 0 && full.length >= (await countWorkers(store, layout, ctx.callOptions()));
}

function activeHandlers(waits: HandlerWaits = new Set()): Set<CallerScope> {
  return new Set([...waits].map(({ handler }) => handler).filter(({ isActive }) => isActive));
}

function ownTask(task: TaskReference): WaitCause {
  const message = `the handler of ${describeTask(task)} waits for its own task, which cannot finish before the handler: wait outside the handler, or give the other task its own ID`;
  return { code: "QUORATE_SELF_WAIT", subject: `a handler of task type ${JSON.stringify(task.type)}`, message };
}

function describeTask({ type, id }: TaskReference): string {
  return `task ${JSON.stringify(id)} of type ${JSON.stringify(type)}`;
}
