/**
 * The reads of `unique.onConflict: "replace"`. The transaction that takes a key also requests its holder's cancellation.
 * Before each run, a task with that option makes sure that no such request exists or is on its way.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { ORDERED_ID_LENGTH, timeOfStamp } from "../../../../client/kv/ordered-ids.ts";
import { comparison, getOp } from "../../../../client/kv/requests.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { patiently } from "../../../../client/session/preliminary-request.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { Compare, KeyValue } from "../../../../shared/wire/kv.ts";
import { PATHS } from "../../format/steps/step-format.ts";
import { cancels, decodeRecord } from "../../format/task/format.ts";
import { encodeLimitKey } from "../../format/task/keys.ts";
import type { History, UniqueKey } from "../../format/task/record.ts";
import { relayKeyOf, submittingTypeOf } from "../../format/task/sending-task.ts";
import { decodeMarker } from "../../format/unique-marker.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** A relay usually takes a few requests, so a task first waits for it without giving up its claim. */
const HELD_WAITS_MS = [10, 30, 100, 300];
const MIN_SNOOZE_MS = 250;
const MAX_SNOOZE_MS = 5_000;
const REPORTED_MS = 60_000;

/** Returns the fields of a holder's successor, and the conditions under which they are right. */
export async function planReplacement(
  { store, keys }: TaskTypeContext,
  id: string,
  recordKv: KeyValue,
  ctx: OperationContext,
): Promise<{ readonly fields: Pick<UniqueKey, "replaces" | "awaits">; readonly compare: readonly Compare[] }> {
  const record = decodeRecord(recordKv.key, recordKv.value);
  const compare = [comparison(recordKv.key, { modRevision: recordKv.modRevision })];
  // A holder that has not started may itself still wait for cleanup steps.
  if (record.state !== "open" || !record.hasSteps)
    return { fields: { replaces: id, awaits: record.state === "open" ? record.unique?.awaits : undefined }, compare };
  const key = keys.steps(id) + PATHS.cleanups;
  const cleanups = (await patiently(store, ctx, () => readKeys(store, [key], ctx))).get(key);
  compare.push(comparison(key, { createRevision: cleanups?.createRevision ?? 0 }));
  return { fields: { replaces: id, awaits: cleanups === undefined ? record.unique?.awaits : id }, compare };
}

/** Returns the task that has taken the key of a cancelled one. */
export async function successorOf(
  { store, keys }: TaskTypeContext,
  id: string,
  { name }: UniqueKey,
  ctx: OperationContext,
): Promise<Pick<History, "replacedBy">> {
  const key = keys.uniqueMarker(name);
  const marker = decodeMarker((await readKeys(store, [key], ctx)).get(key));
  return marker === null || marker.id === id ? {} : { replacedBy: marker.id };
}

interface ClaimedHolder {
  readonly id: string;
  readonly messageId: string;
  readonly unique: UniqueKey;
  readonly signal: AbortSignal;
}

/** Returns whether the task may run or has been cancelled, or else for how many ms it must snooze. */
export async function checkReplacement(
  typeContext: TaskTypeContext,
  { id, messageId, unique, signal }: ClaimedHolder,
): Promise<"run" | "cancelled" | number> {
  const { store, keys, type, state } = typeContext;
  const inbox = store.databaseServer?.inbox;
  using ctx = clusterContext(store, { signal });
  if ((await inbox?.moveUpTo(store.clock.wallClock(), ctx.callOptions())) === false) return MIN_SNOOZE_MS;
  // A submission only moves forward, from the inbox to its key's backlog and slot, and then to the request.
  const relayType = submittingTypeOf(type);
  const mayHaveRelays = inbox !== undefined || state.submittingHandler !== undefined;
  const relayKeys = mayHaveRelays ? typeContext.otherType(relayType).keys : undefined;
  const relayKey = encodeLimitKey(relayKeyOf("unique", decodeURIComponent(unique.name)));
  const relayPrefixes = relayKeys === undefined ? [] : [relayKeys.slots(relayKey), relayKeys.keyed(relayKey)];
  const { awaits } = unique;
  const reads = {
    request: getOp(keys.cancellation(id)),
    relays: relayPrefixes.map((prefix) => getPrefixOp(prefix, { keysOnly: true, limit: 1, maxCount: 0 })),
    cleaning:
      awaits === undefined ? [] : [getOp(keys.cancellation(awaits)), getOp(keys.steps(awaits) + PATHS.cleanups)],
  };
  const snoozeFor = (orderedId: string, obstacle: string): number => {
    const waitedMs = store.clock.wallClock() - timeOfStamp(orderedId) || 0;
    if (waitedMs >= REPORTED_MS) {
      const problem = `the task ${JSON.stringify(id)} of type ${JSON.stringify(type)} is due, but waits for ${obstacle}`;
      logOf(store.clock).warnOnce(problem, "QUORATE_NO_PROGRESS", `replacement ${type}`, {
        taskType: type,
        taskId: id,
      });
    }
    return Math.min(MAX_SNOOZE_MS, Math.max(MIN_SNOOZE_MS, Math.ceil(waitedMs / 4)));
  };
  for (let round = 0; ; round++) {
    const { request, relays, cleaning } = await readNamed(store, reads, ctx);
    if (cancels(request.kvs[0]?.value, messageId)) return "cancelled";
    if (cleaning.length > 0 && cleaning.every(({ kvs }) => kvs.length > 0))
      return snoozeFor(messageId, `the cleanup steps of the replaced task ${JSON.stringify(awaits)}: check that task`);
    const [relay] = relays.flatMap(({ kvs }) => kvs);
    if (relay === undefined) return "run";
    const waitMs = HELD_WAITS_MS[round];
    if (waitMs === undefined) {
      const obstacle = `a committed tx.submit that may replace it: check the tasks of type ${JSON.stringify(relayType)}`;
      return snoozeFor(relay.key.slice(-ORDERED_ID_LENGTH), obstacle);
    }
    await ctx.sleep(waitMs);
  }
}
