/** Checks each task type and queue. Its reads are bounded however many tasks have finished, and an idle type takes one request. */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { KeyRange } from "../../../client/kv/list-and-watch.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { getOp, prefixRange } from "../../../client/kv/requests.ts";
import type { KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { readAvailability } from "../../handlers/outages/registered-outages.ts";
import { countStages } from "../../tasks/admin/listing/counts.ts";
import { readKeyCapacities } from "../../tasks/admin/listing/key-capacity.ts";
import { MAX_CLAIMS } from "../../tasks/admin/listing/oldest-ready.ts";
import type { RunnableTasks } from "../../tasks/admin/listing/runnable.ts";
import { delayRanges } from "../../tasks/admin/listing/sources.ts";
import { examineBlocked, unblockedSince } from "../../tasks/admin/listing/unblocked.ts";
import { decodeRecord, startTimeAmong } from "../../tasks/format/task/format.ts";
import { recipientTypeOf } from "../../tasks/format/task/sending-task.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
import { tasksToShow } from "../encryption.ts";
import type { Operator } from "../operator.ts";
import { queueRow } from "../views/counts.ts";
import { MAX_COUNT, MAX_NAMES, mapBatched, namesOf } from "../views/names.ts";
import { findPostponed, type PostponedTasks, postponedRanges } from "./postponed.ts";
import { recentFailures } from "./recent-failures.ts";
import { amount, causeOf, type Finding, GRACE_MS, type Remark, type Result, wholeSeconds } from "./result.ts";

/** A remark about a task type, which the caller names. */
type About<Kind extends Remark> = Omit<Kind, "subject">;

const UNSERVED_MS = 60_000;
const MAX_CLEANUPS = 100;
const MAX_PAUSED_KEYS = 100;

export async function checkTasks(operator: Operator): Promise<Result> {
  const names = await namesOf("task", operator);
  const all = await mapBatched(names.slice(0, MAX_NAMES), (name) =>
    checkType(name, operator).catch((error: unknown): Result => {
      // One damaged type must not hide the incidents of the others.
      if (!hasCode(error, "MALFORMED", "INVALID_ARGUMENT")) throw error;
      return { findings: [], unknown: `the task type ${name} cannot be read: ${(error as Error).message}` };
    }),
  );
  const unread = names.length > MAX_NAMES ? `only the first ${MAX_NAMES} task types were read` : null;
  return {
    findings: all.flatMap(({ findings }) => findings),
    notes: all.flatMap(({ notes = [] }) => notes),
    unknown: all.find(({ unknown }) => unknown !== null)?.unknown ?? unread,
  };
}

export async function checkQueues(operator: Operator): Promise<Result> {
  const { q, call } = operator;
  const names = await namesOf("queue", operator);
  const notes = await mapBatched(names.slice(0, MAX_NAMES), async (name): Promise<Remark[]> => {
    if (!(await q.queue(name).isPaused(call))) return [];
    const { ready, grouped, held, lowerBounds } = await queueRow(name, operator);
    const count = ready + grouped - held;
    const problem = `is paused with ${amount(count, "waiting message", lowerBounds.length > 0)}`;
    return count > 0 ? [{ subject: `Queue ${name}`, kind: "paused", problem, count, params: { name } }] : [];
  });
  const unknown = names.length > MAX_NAMES ? `only the first ${MAX_NAMES} queues were read` : null;
  return { findings: [], notes: notes.flat(), unknown };
}

async function checkType(name: string, operator: Operator): Promise<Result> {
  const { typeContext } = tasksToShow(operator).type(name).childType;
  const { store, keys, layout } = typeContext;
  using ctx = new OperationContext(store.clock, operator.call);
  const now = store.clock.wallClock();
  const exists = ({ key, rangeEnd }: KeyRange): RequestOp => getOp(key, { rangeEnd, countOnly: true, maxCount: 1 });
  const ranges = postponedRanges(typeContext, now);
  const runnable = [keys.readyMessages, keys.allKeyed, keys.allNotices, keys.allBlocked].map((prefix) =>
    prefixRange(prefix),
  );
  const reads = {
    postponed: ranges.map(exists),
    waiting: [...runnable, ...delayRanges(typeContext, now).due].map(exists),
    overrides: exists(prefixRange(keys.overrides)),
    paused: getOp(layout.paused, { countOnly: true }),
    cleanups: getPrefixOp(keys.failedCleanups, { keysOnly: true, limit: MAX_CLEANUPS, maxCount: 0 }),
    failed: exists(prefixRange(keys.histories("failed"))),
    starts: getPrefixOp(keys.startTimes, { limit: MAX_CLAIMS, maxCount: 0 }),
    claims: getPrefixOp(keys.claims, { keysOnly: true, limit: MAX_CLAIMS, maxCount: 0 }),
  };
  const found = await readNamed(store, reads, ctx);
  const hasWaiting = found.waiting.some(({ count }) => count > 0);
  const [postponed, cleanups, failed, backlog, pausedKeys] = await Promise.all([
    findPostponed(
      typeContext,
      ranges.filter((_, at) => found.postponed[at]?.count !== 0),
      ctx,
    ),
    failedCleanups(typeContext, found.cleanups, ctx),
    found.failed.count > 0 ? recentFailures(typeContext, ctx) : [],
    hasWaiting ? unservedTasks(typeContext, found.paused.count > 0, operator, ctx) : [],
    hasWaiting && found.overrides.count > 0 ? pausedBacklogs(typeContext, ctx) : [],
  ]);
  const running = longestAttempt(typeContext, found.starts.kvs, found.claims.kvs);
  const all = [
    ...postponedFinding(typeContext, postponed),
    ...cleanups,
    ...failed,
    ...backlog,
    ...pausedKeys,
    ...running,
  ].map((remark) => ({ subject: `Task type ${name}`, ...remark, params: { type: name, ...remark.params } }));
  const isNote = ({ kind }: Remark): boolean => kind === "failed" || kind === "paused" || kind === "running";
  return { findings: all.filter((remark) => !isNote(remark)), notes: all.filter(isNote), unknown: null };
}

function postponedFinding({ type, codec }: TaskTypeContext, { byId, isLowerBound }: PostponedTasks): About<Finding>[] {
  const [commonest] = [...Map.groupBy(byId, ([, { code }]) => code).values()].sort((a, b) => b.length - a.length);
  if (commonest?.[0] === undefined) return [];
  const [id, { code, message }] = commonest[0];
  const remedy =
    code === "CHANGED_PATH"
      ? "Roll the deploy back or guard the changed steps, and check the handler with quorate task replay."
      : "Fix the cause in the workers.";
  return [
    {
      kind: "postponed",
      problem: `has ${amount(byId.size, "postponed task", isLowerBound)}, such as ${id}`,
      count: byId.size,
      cause: causeOf(`${code}: ${codec.cipher.showText(message)}`),
      remedy: `${remedy} The tasks then continue by themselves.`,
      params: { id },
      lists: { "All postponed tasks": { type, view: "postponed" } },
    },
  ];
}

async function failedCleanups(
  { store, keys, type, codec }: TaskTypeContext,
  { kvs, more }: { readonly kvs: readonly KeyValue[]; readonly more: boolean },
  ctx: OperationContext,
): Promise<About<Finding>[]> {
  if (kvs.length === 0) return [];
  const ids = kvs.map(({ key }) => textOfPart(key.slice(keys.failedCleanups.length)));
  const records = await readKeys(
    store,
    ids.map((id) => keys.record(id)),
    ctx,
  );
  const failed = ids.flatMap((id, at) => {
    const kv = records.get(keys.record(id));
    // If release 0.10 has removed the task, its ID may now belong to another one.
    const record = kv && kv.createRevision <= (kvs[at]?.modRevision ?? 0) ? decodeRecord(kv.key, kv.value) : undefined;
    return record?.state === "failed" ? [{ id, reason: record.reason }] : [];
  });
  const [first] = failed;
  if (first === undefined) return [];
  return [
    {
      kind: "failedCleanup",
      problem: `has ${amount(failed.length, "failed cleanup", more)}, such as that of ${first.id}`,
      count: failed.length,
      cause: causeOf(codec.cipher.showText(first.reason)),
      remedy: "Fix the cause and retry the task, which resumes its cleanup. Or clean up by hand, and remove the task.",
      params: { id: first.id },
      lists: { "All failed cleanups": { type, view: "failedCleanup" } },
    },
  ];
}

/** A type with an available worker has none, however long its backlog and whatever its limits. */
async function unservedTasks(
  typeContext: TaskTypeContext,
  isPaused: boolean,
  { q, call }: Operator,
  ctx: OperationContext,
): Promise<About<Finding>[]> {
  const { type, codec } = typeContext;
  const { available, outages } = await readAvailability(typeContext, ctx.callOptions());
  if (available > 0 && !isPaused) return [];
  const options = { ...call, maxExamined: 0, skipsFinished: true };
  const { counts, runnable, lowerBounds } = await countStages(typeContext, options, MAX_COUNT);
  const [outage] = outages;
  const workers = isPaused || outage !== undefined ? [] : await q.tasks.type(type).workers(call);
  if (isPaused || (workers.length > 0 && workers.every(({ paused }) => paused))) {
    const count = counts.ready + counts.blockedByKey;
    const waiting = amount(count, "waiting task", lowerBounds.length > 0);
    const problem = isPaused ? `is paused with ${waiting}` : `has only paused workers, and ${waiting}`;
    return count > 0 ? [{ kind: "paused", problem, count }] : [];
  }
  const { count, oldestMs, isExact } =
    (runnable.oldestMs ?? 0) >= UNSERVED_MS || counts.blockedByDependencies === 0
      ? runnable
      : await withUnblocked(typeContext, runnable, ctx);
  if (oldestMs === null || oldestMs < UNSERVED_MS) return [];
  const start = `Start a worker of ${recipientTypeOf(type) ?? type}. If the name is wrong, cancel the tasks.`;
  return [
    {
      kind: "noWorker",
      problem: `has ${amount(count, "ready task", !isExact)}, and the oldest has waited for ${wholeSeconds(oldestMs)}`,
      count,
      cause: outage
        ? causeOf(`all workers are unavailable: ${codec.cipher.showText(outage.message)}`)
        : "no worker is running",
      remedy: outage ? "Fix the cause. The workers then continue by themselves." : start,
      // The backlog may be older than a restart of the workers.
      graceMs: GRACE_MS,
    },
  ];
}

/** Adds the tasks whose dependencies have finished, which only a worker makes ready. The first one gives their age. */
async function withUnblocked(
  typeContext: TaskTypeContext,
  runnable: RunnableTasks,
  ctx: OperationContext,
): Promise<RunnableTasks> {
  const now = typeContext.store.clock.wallClock();
  const due = (await examineBlocked(typeContext, ctx)).unblocked.filter(({ dueMs = 0 }) => dueMs <= now);
  if (due[0] === undefined) return runnable;
  const oldestMs = now - (await unblockedSince(typeContext, due[0], ctx));
  return { count: runnable.count + due.length, oldestMs, isExact: false };
}

async function pausedBacklogs(typeContext: TaskTypeContext, ctx: OperationContext): Promise<About<Remark>[]> {
  const { store, keys } = typeContext;
  const { paused, waiting } = await readKeyCapacities(typeContext, store.clock.wallClock(), ctx);
  const isPaused = new Set(paused);
  const all = waiting.filter(({ limitKey }) => isPaused.has(limitKey));
  const examined = all.slice(0, MAX_PAUSED_KEYS);
  if (examined.length === 0) return [];
  const reads = examined.map(({ limitKey }) =>
    getPrefixOp(keys.keyed(limitKey), { countOnly: true, maxCount: MAX_COUNT }),
  );
  const { backlogs } = await readNamed(store, { backlogs: reads }, ctx);
  const sizes = examined
    .map(({ limitKey, dueTimes }, at) => ({ limitKey, count: (backlogs[at]?.count ?? 0) + dueTimes.length }))
    .filter(({ count }) => count > 0)
    .sort((a, b) => b.count - a.count);
  const [largest] = sizes;
  if (largest === undefined) return [];
  const count = sizes.reduce((sum, size) => sum + size.count, 0);
  const tasks = amount(count, "waiting task", all.length > examined.length || largest.count >= MAX_COUNT);
  const others = sizes.length > 1 ? ` and ${amount(sizes.length - 1, "other")}` : "";
  return [
    { kind: "paused", problem: `has ${tasks} behind the paused key ${textOfPart(largest.limitKey)}${others}`, count },
  ];
}

function longestAttempt(
  { store, keys }: TaskTypeContext,
  starts: readonly KeyValue[],
  claims: readonly KeyValue[],
): About<Remark>[] {
  // A start time can outlast its claim.
  const fences = new Set(claims.map(({ createRevision }) => createRevision));
  const [first] = starts
    .flatMap((kv) => [startTimeAmong(kv, fences)].flatMap((at) => (at === undefined ? [] : [{ key: kv.key, at }])))
    .sort((a, b) => a.at - b.at);
  const ms = first === undefined ? 0 : store.clock.wallClock() - first.at;
  if (first === undefined || ms < 1_000) return [];
  const id = textOfPart(first.key.slice(keys.startTimes.length));
  const problem = `has ${amount(claims.length, "running attempt")}, and that of ${id} has run longest, for ${wholeSeconds(ms)}`;
  return [{ kind: "running", problem, count: claims.length, params: { id } }];
}
