/**
 * Counts tasks by state, and lists them in pages. Each call reads a bounded number of keys, however many tasks exist.
 */
import { badValue, checkOptions, nullable, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { decodeJson } from "../../kv/codec.ts";
import { textOfPart } from "../../kv/names.ts";
import { getOp, prefixEnd, rangeAt, rangeRequest } from "../../kv/requests.ts";
import { decodeLenient } from "../queue/envelope.ts";
import { LOWEST_PRIORITY, messageIdOf } from "../queue/layout.ts";
import { type ListedTask, summarize, type TaskState, type TaskSummary, taskState } from "./list.ts";
import { decodeRecord } from "./record.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Options of `TaskType.page`. */
export interface TaskPageOptions extends CallOptions {
  readonly state?: TaskState;
  /** Only tasks whose ID starts with this. */
  readonly prefix?: string;
  /** Maximum number of tasks, 1 to 500; default 50. */
  readonly limit?: number;
  /** The cursor of the previous page with the same `state` and `prefix`. */
  readonly cursor?: string | null;
}

/** A page of tasks. It can be short or empty although more pages follow. */
export interface TaskPage {
  readonly tasks: readonly TaskSummary[];
  /** Null on the last page. */
  readonly cursor: string | null;
}

const PAGE: Spec<TaskPageOptions> = {
  ...is.CALL,
  state: taskState,
  prefix: is.text,
  limit: is.integer(1, 500),
  cursor: nullable(is.matching(/^[!-~]+$/, "the cursor of the previous page")),
};

/** Small enough for a response of large messages or records to stay under 4 MiB. */
const KEYS_PER_READ = 50;
const MAX_READS = 20;

/** A key range that has a key for each candidate task. */
interface Source {
  readonly prefix: ByteString;
  readonly keysOnly: boolean;
  readonly taskOf: (kv: KeyValue) => ListedTask | null | Promise<ListedTask | null>;
}

export async function countTasks(
  { store, keys, layout }: TaskTypeContext,
  options: ReadOptions,
): Promise<Record<TaskState, number>> {
  const success = [
    keys.records,
    keys.histories("failed"),
    keys.histories("cancelled"),
    keys.blockedMessages,
    keys.allKeyed,
    keys.readyMessages,
    layout.allDelayed,
    keys.allDelayedKeyed,
    keys.claims,
  ].map((prefix) => getOp(prefix, { rangeEnd: prefixEnd(prefix), countOnly: true }));
  const { responses } = await store.txn({ compare: [], success, failure: [] }, options);
  const [
    all = 0,
    failed = 0,
    cancelled = 0,
    blockedByDependencies = 0,
    blockedByLimits = 0,
    ready = 0,
    delayed = 0,
    delayedKeyed = 0,
    running = 0,
  ] = success.map((_, at) => rangeAt(responses, at).count);
  const [blocked, queued] = [blockedByDependencies + blockedByLimits, ready + delayed + delayedKeyed];
  const done = all - failed - cancelled - blocked - queued;
  return { blocked, waiting: queued - running, running, done, failed, cancelled };
}

export async function pageOfTasks(typeContext: TaskTypeContext, options?: TaskPageOptions): Promise<TaskPage> {
  const { state, prefix = "", limit = 50, cursor = null, ...call } = checkOptions("tasks.page", options, PAGE);
  const { store, layout } = typeContext;
  using ctx = new OperationContext(store.clock, call);
  const sources = sourcesOf(typeContext, state, encodeURIComponent(prefix), ctx);
  let last = `${layout.prefix}${cursor ?? ""}`;
  const first = cursor === null ? 0 : sources.findIndex((source) => last.startsWith(source.prefix));
  if (first < 0) throw badValue(cursor, "tasks.page", "cursor", "use a cursor with the state and prefix of its page");
  const tasks = new Map<string, TaskSummary>();
  const page = (isLast: boolean): TaskPage => ({
    tasks: [...tasks.values()],
    cursor: isLast ? null : last.slice(layout.prefix.length),
  });
  let reads = 0;
  for (const { prefix: start, keysOnly, taskOf } of sources.slice(first)) {
    for (let more = true; more; ) {
      if (reads++ === MAX_READS) return page(false);
      const from = last.startsWith(start) ? `${last}\0` : start;
      const request = rangeRequest(from, { rangeEnd: prefixEnd(start), limit: KEYS_PER_READ, keysOnly });
      const found = await ctx.race(store.range(request, ctx.callOptions()));
      if (tasks.size === limit && found.kvs.length > 0) return page(false);
      const listed = await Promise.all(found.kvs.map(async (kv) => await taskOf(kv)));
      const summaries = await summarize(
        typeContext,
        listed.filter((task) => task !== null),
        state,
        ctx.callOptions(),
      );
      for (const [at, { key }] of found.kvs.entries()) {
        if (tasks.size === limit) return page(false);
        last = key;
        const summary = summaries.find(({ id }) => id === listed[at]?.id);
        if (summary !== undefined) tasks.set(summary.id, summary);
      }
      more = found.more;
    }
  }
  return page(true);
}

function sourcesOf(
  typeContext: TaskTypeContext,
  state: TaskState | undefined,
  idPrefix: ByteString,
  ctx: OperationContext,
): readonly Source[] {
  const { keys, layout } = typeContext;
  const index = (prefix: ByteString): Source => ({
    prefix: `${prefix}${idPrefix}`,
    keysOnly: true,
    taskOf: ({ key }) => ({ id: textOfPart(key.slice(prefix.length)) }),
  });
  const messages = (prefix: ByteString): Source => ({
    prefix,
    keysOnly: false,
    taskOf: (kv) => taskOfMessage(typeContext, kv, ctx),
  });
  if (state === "failed" || state === "cancelled") return [index(keys.histories(state))];
  // Messages are not sorted by ID, so a prefix search reads the records.
  if (idPrefix === "") {
    if (state === "blocked") return [index(keys.blockedMessages), messages(keys.allKeyed)];
    if (state === "waiting")
      return [messages(layout.allDelayed), messages(keys.allDelayedKeyed), messages(keys.readyMessages)];
    if (state === "running")
      return [{ prefix: keys.claims, keysOnly: true, taskOf: (kv) => taskOfClaim(typeContext, kv, ctx) }];
  }
  const taskOf = ({ key, value }: KeyValue): ListedTask => ({
    id: textOfPart(key.slice(keys.records.length)),
    record: decodeRecord(key, value),
  });
  return [{ prefix: `${keys.records}${idPrefix}`, keysOnly: false, taskOf }];
}

/**
 * Finds the task of a claim. The claim's key has the partition and message ID but not the priority, so every priority
 * is read.
 */
async function taskOfClaim(
  typeContext: TaskTypeContext,
  { key }: KeyValue,
  ctx: OperationContext,
): Promise<ListedTask | null> {
  const { store, keys, layout } = typeContext;
  const partition = Number.parseInt(key.slice(keys.claims.length), 16);
  const success = Array.from({ length: LOWEST_PRIORITY + 1 }, (_, priority) =>
    getOp(layout.message(partition, priority, messageIdOf(key))),
  );
  const { responses } = await ctx.race(store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
  const [message] = success.flatMap((_, at) => rangeAt(responses, at).kvs);
  return message === undefined ? null : await taskOfMessage(typeContext, message, ctx);
}

/**
 * Finds the task of a message. The task ID is the first field of a job's JSON, so only the first chunk of a large job
 * is read.
 */
async function taskOfMessage(
  { store, layout }: TaskTypeContext,
  { key, value }: KeyValue,
  ctx: OperationContext,
): Promise<ListedTask | null> {
  const { envelope, payload } = decodeLenient(key, value, 0);
  const start =
    envelope.c === undefined
      ? payload
      : (await ctx.race(store.range(rangeRequest(layout.chunk(messageIdOf(key), 0)), ctx.callOptions()))).kvs[0]?.value;
  const quoted = /^\{"id":("(?:[^"\\]|\\.)+")/.exec(start ?? "")?.[1];
  return quoted === undefined ? null : { id: decodeJson(key, quoted) as string };
}
