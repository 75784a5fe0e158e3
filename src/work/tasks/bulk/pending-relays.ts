/**
 * Lets a bulk cancellation or purge take the submissions of `tx.submit` that a relay has yet to make; see
 * `../submit/relay.ts`. The filter is tested on the task that the relay would submit. A relay submits nothing
 * once it is cancelled or deleted, so a search that follows finds the tasks of all others.
 *
 * The caller does not run the relays instead: that can need the type's encryption key, and capacity in its queue.
 */

import { parseStoredText } from "../../../client/codec/serialize.ts";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { decodeJson } from "../../../client/kv/codec.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { keyPart } from "../../../client/kv/names.ts";
import { comparison, rangeRequest } from "../../../client/kv/requests.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { batchesOf } from "../../storage/bulk.ts";
import { cancelTasks } from "../admin/changes/cancel.ts";
import { removal } from "../admin/changes/remove.ts";
import { isUnfinished, isWithin, type Search, STATES } from "../admin/listing/filter.ts";
import { scanTasks } from "../admin/listing/list.ts";
import { scanRange } from "../admin/listing/record-scan.ts";
import { indexSource, taskOfMessage } from "../admin/listing/sources.ts";
import { cancelPermitted, readMarkers } from "../admin/repair/cancel-descendants.ts";
import { STATE_OF, type StoredTask, type TaskStage } from "../format/stage.ts";
import { isOpenAt, isRecordOf } from "../format/task/format.ts";
import { encodeLimitKey } from "../format/task/keys.ts";
import type { OpenRecord } from "../format/task/record.ts";
import {
  encodedRelayKey,
  isReceipt,
  isSubmittingType,
  type RelayedSubmission,
  recipientTypeOf,
  submittingTypeOf,
} from "../format/task/sending-task.ts";
import { decodeMarker, holdsKey, revokePermits, type UniqueMarker } from "../format/unique-marker.ts";
import { readRecords } from "../store/dependencies.ts";
import { readOpenHistory } from "../store/history.ts";
import type { SubmitOptions } from "../store/options/options.ts";
import { changeTasks, commit, TASKS_PER_CHANGE, type TaskChange } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { uniqueLookups } from "../store/unique-lookups.ts";
import type { RelayInput } from "../submit/relay.ts";
import { isReplacedByMark } from "../submit/relay-order.ts";
import type { BulkTotals, Selection } from "./selection.ts";

interface PendingRelay {
  readonly id: string;
  readonly record: OpenRecord;
  readonly submittedAt: number | undefined;
  readonly options: SubmitOptions;
  readonly stage: TaskStage;
  /** Whether its task gets that mark. */
  readonly isCleanupWork: boolean;
}

/** One bulk operation. */
interface Withdrawal {
  readonly action: "cancel" | "remove";
  readonly search: Search;
  readonly totals: BulkTotals;
  readonly onReceipt: Selection["onReceipt"];
  readonly sparesCleanupRelays: boolean | undefined;
  readonly ctx: OperationContext;
}

/** Returns the type of a type's relays, if it has ever had one. */
export async function relaysOf(typeContext: TaskTypeContext, ctx: OperationContext): Promise<TaskTypeContext[]> {
  const { store, keys, type, state } = typeContext;
  if (store.databaseServer?.inbox === undefined && state.internalHandlers.submitting === undefined) return [];
  const { kvs } = await ctx.race(store.range(rangeRequest(keys.submittingMarker), ctx.callOptions()));
  return kvs.length === 0 ? [] : [typeContext.otherType(submittingTypeOf(type))];
}

/** Cancels or deletes the selected relays in those of the types that have relays as their tasks. Call `moveInbox` first. */
export async function withdrawRelays(types: readonly TaskTypeContext[], withdrawal: Withdrawal): Promise<void> {
  const { search, totals, sparesCleanupRelays = false, ctx } = withdrawal;
  const canMatch = search.states.some((state) => state === "blocked" || state === "waiting");
  if (!canMatch || (search.finished ?? search.step) !== undefined) return;
  // A relay has the labels of its task.
  const anyPending = { ...search, states: STATES.filter(isUnfinished), stage: undefined, prefix: "", key: undefined };
  for (const relays of types.filter(({ type }) => isSubmittingType(type))) {
    if (totals.remaining <= 0) return;
    for await (const { tasks, examined } of scanTasks(relays, { ...anyPending, submitted: undefined }, ctx)) {
      totals.add({ examined });
      const pending = await Promise.all(tasks.map(({ id }) => readRelay(relays, id, ctx)));
      const selected = pending
        .filter((relay) => relay !== null)
        .filter((relay) => matches(relay, search) && !(sparesCleanupRelays && relay.isCleanupWork));
      while (selected.length > 0 && totals.remaining > 0)
        await withdraw(relays, selected.splice(0, totals.remaining), withdrawal);
      if (totals.remaining <= 0) return;
    }
  }
}

/** Returns null if the relay has ended. */
async function readRelay(
  relays: TaskTypeContext,
  id: string,
  ctx: OperationContext,
  missed?: OpenRecord,
): Promise<PendingRelay | null> {
  const [record] = await readRecords(relays.store, [{ type: relays.type, id }], ctx);
  if (record?.state !== "open") return null;
  const { input, submittedAt, isCleanupWork = false } = await readOpenHistory(relays, id, record, ctx);
  // A failed attempt moves the message. If it has not moved, it is damaged, and submits nothing.
  if (input === undefined)
    return missed !== undefined && missed.dueMs === record.dueMs ? null : await readRelay(relays, id, ctx, record);
  const relayed = input === "" ? null : relays.codec.revive(parseStoredText(input), "the input of a relay");
  const { options = {}, dueMs }: Partial<RelayInput> = relayed ?? {};
  const stage = firstStage(options, dueMs, relays.store.clock.wallClock());
  return { id, record, submittedAt, options, stage, isCleanupWork: isCleanupWork && stage !== "delayed" };
}

/** Returns the stage in which a submission at `now` leaves its task. */
function firstStage(
  { after = [], debounce, runAt, key }: SubmitOptions,
  dueMs: number | undefined,
  now: number,
): TaskStage {
  if (after.length > 0) return "blockedByDependencies";
  if ((debounce?.windowMs ?? 0) > 0 || Number(runAt ?? dueMs ?? 0) > now) return "delayed";
  return key === undefined ? "ready" : "blockedByKey";
}

/** The relay's ID stands in for one that has yet to be generated. */
function matches({ id, submittedAt, options, stage }: PendingRelay, search: Search): boolean {
  return (
    search.states.includes(STATE_OF[stage]) &&
    stage === (search.stage ?? stage) &&
    options.key === (search.key ?? options.key) &&
    (options.id ?? id).startsWith(search.prefix) &&
    isWithin(submittedAt, search.submitted)
  );
}

async function withdraw(
  relays: TaskTypeContext,
  selected: readonly PendingRelay[],
  withdrawal: Withdrawal,
): Promise<void> {
  const replacing = selected
    .filter(({ options }) => options.unique?.onConflict === "replace")
    .toSorted((a, b) => (a.record.messageId < b.record.messageId ? -1 : 1));
  const newest = [...new Map(replacing.map((relay) => [relay.record.key, relay])).values()];
  const others = selected.filter((relay) => !newest.includes(relay));
  const dropCounted = async (some: readonly PendingRelay[]): Promise<void> => {
    const ids = some.map(({ id }) => id);
    if (ids.length > 0) withdrawal.totals.add({ changed: await drop(relays, ids, withdrawal) });
  };
  await dropCounted(others);
  // In this order, a repetition of an interrupted call does the rest.
  await Promise.all(newest.map((relay) => cancelReplaced(relays, relay, withdrawal))).catch(
    unlessPurgeOfFullStore(withdrawal),
  );
  await dropCounted(newest);
}

/** Ends what the relay would replace, which would otherwise run in its place: its key's earlier relays, the holder, and retries. */
async function cancelReplaced(relays: TaskTypeContext, relay: PendingRelay, withdrawal: Withdrawal): Promise<void> {
  const { ctx } = withdrawal;
  const { id, unique } = relay.options;
  const target = relays.otherType(recipientTypeOf(relays.type) ?? relays.type);
  const { store, keys, state } = target;
  // A submission whose ID is in use replaces nothing.
  if (unique === undefined || (id !== undefined && (await readKeys(store, [keys.record(id)], ctx)).size > 0)) return;
  const isEarlier = ({ record }: StoredTask): boolean =>
    record.state === "open" && record.messageId < relay.record.messageId;
  for await (const ids of relaysAhead(relays, relay, ctx)) await drop(relays, ids, withdrawal, isEarlier);

  const name = keyPart(unique.key, "a unique key");
  const markerKey = keys.uniqueMarker(name);
  const found = await (state.uniqueLookups ??= uniqueLookups(target)).read({ markerKey, id: undefined }, ctx);
  const holder = decodeMarker(found.get(markerKey));
  // If the relay has run meanwhile, or a plain replacement has passed it, the holder is its own task or a later one.
  const [recordKey, receiptKey] = [relays.keys.record(relay.id), relays.keys.checkpoint(relay.id)];
  const markKey = relays.keys.relayMark(encodedRelayKey({ unique }));
  const own = await readKeys(store, [recordKey, receiptKey, markKey], ctx);
  const record = own.get(recordKey);
  if (record === undefined || !isRecordOf(record.value, relay.record.messageId)) return;
  if (isReceipt(own.get(receiptKey)?.value) || isReplacedByMark(record, own.get(markKey))) return;
  if (holder !== null && holdsKey(target, holder, found)) await cancelHolder(target, holder, ctx);
  const hasNotRun = [
    isOpenAt(recordKey),
    comparison(receiptKey, { modRevision: own.get(receiptKey)?.modRevision ?? 0 }),
  ];
  await commit(target, [revokePermits(keys, name, hasNotRun)], ctx);
}

/** Like a replacement, it also cancels the descendants that this client may write, and ignores the others. */
async function cancelHolder(
  target: TaskTypeContext,
  { id, messageId }: UniqueMarker,
  ctx: OperationContext,
): Promise<void> {
  const before = await readMarkers(target, [id], ctx);
  const { changed } = await cancelTasks(target, [id], ({ recordKv }) => isRecordOf(recordKv.value, messageId), ctx);
  if (changed > 0 && before.size > 0) await cancelPermitted(target, [id], before, ctx, false);
}

/** Yields the IDs of the relays before this one in its key's backlog, and then of the one that has the key's slot. */
async function* relaysAhead(
  relays: TaskTypeContext,
  { record: { key = "", priority, messageId } }: PendingRelay,
  ctx: OperationContext,
): AsyncGenerator<readonly string[]> {
  const { store, keys } = relays;
  const [limitKey, nextRead] = [encodeLimitKey(key), () => ctx.callOptions()];
  const backlog = {
    range: { key: keys.keyed(limitKey), rangeEnd: keys.keyedMessage(limitKey, priority, messageId) },
    keysOnly: false,
    taskOf: (kv: KeyValue) => taskOfMessage(relays, kv, nextRead),
  };
  for (const { range, keysOnly, taskOf } of [backlog, indexSource(keys.slots(limitKey), "")]) {
    for await (const { kvs } of scanRange(store, range, { keysOnly }, nextRead)) {
      for (const batch of batchesOf(kvs, TASKS_PER_CHANGE)) {
        const tasks = await Promise.all(batch.map(async (kv) => await taskOf(kv)));
        yield tasks.flatMap((task) => task?.id ?? []);
      }
    }
  }
}

/** Returns the number of submissions that it has prevented. A relay that a worker holds can only be cancelled. */
async function drop(
  relays: TaskTypeContext,
  ids: readonly string[],
  withdrawal: Withdrawal,
  isSelected: (task: StoredTask) => boolean = () => true,
): Promise<number> {
  const { action, ctx } = withdrawal;
  const prevented = new Set<string>();
  const held = new Set<string>();
  const confirm = async (task: StoredTask): Promise<StoredTask | null> => {
    prevented.delete(task.id);
    if (task.record.state !== "open" || task.cancellation !== undefined || !isSelected(task)) return null;
    const key = relays.keys.checkpoint(task.id);
    const checkpoint = (await readKeys(relays.store, [key], ctx)).get(key);
    // The search that follows counts the task of a relay that has its receipt.
    if (checkpoint === undefined || !isReceipt(checkpoint.value)) prevented.add(task.id);
    else withdrawal.onReceipt?.(relays.type, decodeJson(key, checkpoint.value) as RelayedSubmission);
    return { ...task, unchanged: [...task.unchanged, comparison(key, { modRevision: checkpoint?.modRevision ?? 0 })] };
  };
  const cancel = (some: readonly string[]): Promise<unknown> => cancelTasks(relays, some, () => true, ctx, confirm);
  const remove = (isStoreFull: boolean): Promise<unknown> => {
    const change: TaskChange = async (found) => {
      if (found.state === "running") held.add(found.id);
      const task = held.has(found.id) ? null : await confirm(found);
      return task && (await removal(relays, task, ctx, isStoreFull));
    };
    return changeTasks(relays, ids, change, ctx);
  };
  if (action === "cancel") await cancel(ids);
  else {
    await remove(false).catch((error: unknown) => (hasCode(error, "NO_SPACE") ? remove(true) : Promise.reject(error)));
    if (held.size > 0) {
      await cancel([...held]).catch((error: unknown) => {
        unlessPurgeOfFullStore(withdrawal)(error);
        for (const id of held) prevented.delete(id);
      });
    }
  }
  return prevented.size;
}

/** A cancellation needs space, and a purge is how space is freed. */
function unlessPurgeOfFullStore({ action }: Withdrawal): (error: unknown) => void {
  return (error) => {
    if (action !== "remove" || !hasCode(error, "NO_SPACE")) throw error;
  };
}
