/** Finds what keeps a task from starting. The number of reads does not depend on the backlog. */

import type { CallOptions, ReadOptions } from "../../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { sampleWorkerOp, totalOutage } from "../../handlers/outages/registered-outages.ts";
import { carriedOver, defaultsOf } from "../admin/listing/key-capacity.ts";
import { taskOfClaim, taskOfMessage } from "../admin/listing/sources.ts";
import type { TaskHold, TaskStatus } from "../admin/listing/status.ts";
import { keysOf } from "../format/child-outcome.ts";
import { decodeBlocked, decodeRecord, decodeSlot, isOpenValue } from "../format/task/format.ts";
import { encodeLimitKey } from "../format/task/keys.ts";
import { copiesOf, copyKey } from "../format/task/outcome-copy.ts";
import { needsMailbox, type OpenRecord, type TaskRecord } from "../format/task/record.ts";
import { formerWorkAhead } from "../former-holders/waiting/unique-start.ts";
import { countOf, isReservedIn } from "../limits/rate-window.ts";
import { MAX_DATE_MS } from "../limits/set-limits.ts";
import { MAX_SLOTS_READ } from "../limits/usage-view.ts";
import { overrideAt } from "../store/options/override-format.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { storedTypeLimits } from "../store/type-usage.ts";
import { certainlyAhead } from "./certain-order.ts";

const MAX_NAMED = 3;
const MAX_COUNTED = 1_000;
/** Their records are read in one request, and each can have 48 KiB of errors. */
const MAX_DEPENDENCIES = 64;
const NOBODY = { tasks: [], ahead: 0 } as const;

type Ahead = Pick<TaskHold, "tasks" | "ahead" | "isLowerBound">;

/** Returns the `heldBy` of a detailed status, without reading the task's input and steps. */
export async function readHeldByOf(
  { typeContext, id }: { readonly typeContext: TaskTypeContext; readonly id: string },
  status: TaskStatus<unknown>,
  options: CallOptions = {},
): Promise<{ readonly heldBy?: TaskHold }> {
  if (status.state !== "waiting" && status.state !== "blocked") return {};
  const { store, keys } = typeContext;
  using ctx = new OperationContext(store.clock, options);
  const [kv] = (await readNamed(store, { record: getOp(keys.record(id)) }, ctx)).record.kvs;
  const heldBy = kv && (await readHeldBy(typeContext, id, status, decodeRecord(kv.key, kv.value), ctx));
  return heldBy ? { heldBy } : {};
}

/** Returns undefined if nothing holds the task, or this client's role may not read what does. */
export async function readHeldBy(
  typeContext: TaskTypeContext,
  id: string,
  status: TaskStatus<unknown>,
  record: TaskRecord,
  ctx: OperationContext,
): Promise<TaskHold | undefined> {
  if (record.state !== "open" || status.state === "running") return undefined;
  const isDependant = status.stage === "blockedByDependencies";
  try {
    const unfinished = isDependant ? await unfinishedDependencies(typeContext, id, ctx) : undefined;
    if (unfinished !== undefined) return { cause: "dependencies", ...unfinished };
    const byLimits = await readLimits(typeContext, id, status, record, ctx);
    if (byLimits !== undefined || isDependant) return byLimits;
    const former = await formerWorkAhead(typeContext, id, record, ctx);
    return former && { cause: "formerHolder", tasks: [former], ahead: 1 };
  } catch (error) {
    if (!hasCode(error, "PERMISSION_DENIED", "MALFORMED")) throw error;
    return isDependant ? { cause: "dependencies", ...NOBODY, isLowerBound: true } : undefined;
  }
}

async function unfinishedDependencies(
  { store, keys }: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<Ahead | undefined> {
  const reads = { blocked: getOp(keys.blocked(id)), copies: getPrefixOp(keys.outcomeCopies(id), { keysOnly: true }) };
  const { blocked, copies } = await readNamed(store, reads, ctx);
  if (blocked.kvs[0] === undefined) return undefined;
  const { after, messageId, run = messageId } = decodeBlocked(blocked.kvs[0].key, blocked.kvs[0].value);
  const [prefix, copied] = [copiesOf(keys, { id, run }), new Set(copies.kvs.map(({ key }) => key))];
  const pending = after.filter((_, at) => !copied.has(copyKey(prefix, at, "done")));
  const records = pending.slice(0, MAX_DEPENDENCIES).map((task) => getOp(keysOf(task).record(task.id)));
  const found = (await readNamed(store, { records }, ctx)).records;
  const open = pending.filter((_, at) => isOpenValue(found[at]?.kvs[0]?.value ?? ""));
  const isLowerBound = pending.length > MAX_DEPENDENCIES;
  if (open.length === 0 && !isLowerBound) return undefined;
  return { tasks: open.slice(0, MAX_NAMED), ahead: open.length, ...(isLowerBound && { isLowerBound }) };
}

async function readLimits(
  typeContext: TaskTypeContext,
  id: string,
  status: TaskStatus<unknown>,
  record: OpenRecord,
  ctx: OperationContext,
): Promise<TaskHold | undefined> {
  const { store, layout, settings } = typeContext;
  const reads = {
    paused: getOp(layout.paused),
    consumers: getPrefixOp(layout.consumers, { countOnly: true }),
    worker: sampleWorkerOp(layout),
    claims: getPrefixOp(layout.allClaims, { keysOnly: true, limit: MAX_NAMED, maxCount: 0 }),
    window: getOp(layout.limitWindow),
  };
  const { paused, consumers, worker, claims, window } = await settings.readWithRecord(reads, ctx);
  if (paused.kvs.length > 0) return { cause: "pause", scope: "type", ...NOBODY };
  const isDue = status.state === "blocked" || status.stage === "ready" || record.waitsForKey === true;
  const byKey = await readKeyHold(typeContext, id, status, record, ctx);
  if (!isDue) return byKey?.cause === "pause" && isDueBy(byKey.until, status, record) ? byKey : undefined;
  if (byKey?.cause === "pause") return byKey;
  // Without a worker, the tasks ahead do not move either.
  if (consumers.count === 0 || (await totalOutage(typeContext, worker.kvs, ctx.callOptions())) !== undefined)
    return { cause: "noWorker", ...NOBODY };
  if (byKey !== undefined || status.stage === "blockedByDependencies") return byKey;
  const { concurrency, rate } = storedTypeLimits(typeContext);
  if (concurrency !== undefined) {
    const { count } = (await readNamed(store, { all: getPrefixOp(layout.allClaims, { countOnly: true }) }, ctx)).all;
    if (count >= concurrency) {
      const running = await Promise.all(claims.kvs.map((kv) => taskOfClaim(typeContext, kv, () => ctx.callOptions())));
      const tasks = running.flatMap((task) => (task === null ? [] : [{ type: typeContext.type, id: task.id }]));
      return { cause: "concurrency", scope: "type", limit: concurrency, tasks, ahead: count };
    }
  }
  if (rate === undefined || countOf({ kv: window.kvs[0] }) < rate.limit) return undefined;
  return { cause: "rate", scope: "type", ...rate, ...(await endOf(typeContext, window.kvs[0], ctx)), ...NOBODY };
}

/** Whether a task that is not due may become so before a pause ends. */
function isDueBy(until: number | undefined, status: TaskStatus<unknown>, { dueMs = 0 }: OpenRecord): boolean {
  const waits = status.state === "waiting" ? status.waitingFor : undefined;
  return until === undefined || dueMs <= until || waits?.some(needsMailbox) === true;
}

async function readKeyHold(
  typeContext: TaskTypeContext,
  id: string,
  { stage }: TaskStatus<unknown>,
  { key, priority, messageId }: OpenRecord,
  ctx: OperationContext,
): Promise<TaskHold | undefined> {
  if (key === undefined) return undefined;
  const { store, keys, type } = typeContext;
  const limitKey = encodeLimitKey(key);
  const [backlog, own] = [keys.keyed(limitKey), keys.slot(limitKey, id)];
  const earlier = { rangeEnd: keys.keyedMessage(limitKey, priority, messageId), limit: MAX_NAMED };
  const reads = {
    override: getPrefixOp(keys.override(limitKey)),
    slot: getOp(own),
    slots: getPrefixOp(keys.slots(limitKey), { limit: MAX_SLOTS_READ, maxCount: 0 }),
    taken: getPrefixOp(keys.slots(limitKey), { countOnly: true }),
    window: getOp(keys.window(limitKey)),
    waiting: getOp(backlog, { ...earlier, maxCount: MAX_COUNTED + 1 }),
  };
  const { override, slot, slots, taken, window, waiting } = await readNamed(store, reads, ctx);
  const [[ownSlot], [kv]] = [slot.kvs, window.kvs];
  const isAdmitted = ownSlot !== undefined || stage === "ready";
  const readAhead = async (): Promise<Ahead> => {
    if (isAdmitted) return NOBODY;
    const nextRead = (): ReadOptions => ctx.callOptions();
    const holders = slots.kvs.slice(0, MAX_NAMED).map((each) => textOfPart(each.key.split("/").at(-1) ?? ""));
    const position = { backlog, peers: keys.keyedMessage(limitKey, priority, ""), own: earlier.rangeEnd };
    const certain = await certainlyAhead(typeContext, { ...position, front: waiting.kvs }, MAX_COUNTED, ctx);
    const messages = (certain?.first ?? waiting.kvs).slice(0, MAX_NAMED - holders.length);
    const first = await Promise.all(messages.map((message) => taskOfMessage(typeContext, message, nextRead)));
    const tasks = [...holders, ...first.flatMap((task) => task?.id ?? [])].map((each) => ({ type, id: each }));
    const count = taken.count + (certain ?? waiting).count;
    const isLowerBound = count > MAX_COUNTED || certain !== undefined;
    return { tasks, ahead: Math.min(count, MAX_COUNTED), ...(isLowerBound && { isLowerBound }) };
  };
  const limits = { ...defaultsOf(typeContext), ...overrideAt(override.kvs, store.clock.wallClock()) };
  const { concurrency, rate, pausedUntil: until } = limits;
  if (until !== undefined)
    return { cause: "pause", scope: "key", ...(until < MAX_DATE_MS && { until }), ...(await readAhead()) };
  if (!isAdmitted && concurrency !== undefined && taken.count >= concurrency)
    return { cause: "concurrency", scope: "key", limit: concurrency, ...(await readAhead()) };
  const hasReservation = ownSlot !== undefined && decodeSlot(ownSlot) !== null && isReservedIn({ kv }, ownSlot);
  const used = countOf({ kv }) + (isAdmitted ? 0 : carriedOver(slots.kvs, kv));
  if (rate === undefined || hasReservation || used < rate.limit) return undefined;
  const end = countOf({ kv }) >= rate.limit ? await endOf(typeContext, kv, ctx) : {};
  return { cause: "rate", scope: "key", ...rate, ...end, ...(await readAhead()) };
}

/** A window ends with its lease. */
async function endOf(
  { store }: TaskTypeContext,
  window: KeyValue | undefined,
  ctx: OperationContext,
): Promise<Pick<TaskHold, "until">> {
  if (window === undefined) return {};
  const { ttlSeconds } = await ctx.race(store.leaseState(window.lease, false, ctx.callOptions()));
  return { until: Math.floor(store.clock.wallClock()) + Math.max(0, ttlSeconds) * 1_000 };
}
