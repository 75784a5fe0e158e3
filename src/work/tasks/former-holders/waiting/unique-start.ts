/**
 * The check before a run of a task that holds its unique key until it has finished. The task waits until the key's former
 * holders and their cancelled descendants have ended. With `onConflict: "replace"`, it also makes sure that no replacement is on its way.
 */

import { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../../client/kv/multi-read.ts";
import { ORDERED_ID_LENGTH, timeOfStamp } from "../../../../client/kv/ordered-ids.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { Task } from "../../format/stage.ts";
import { cancels } from "../../format/task/format.ts";
import type { OpenRecord, TaskReference, UniqueKey } from "../../format/task/record.ts";
import { encodedRelayKey, submittingTypeOf } from "../../format/task/sending-task.ts";
import { forgetHolders } from "../../format/unique-marker.ts";
import { commit } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { startReads } from "../../store/unique-lookups.ts";
import { HOLDERS_PER_READ } from "../read.ts";
import { findFormerWork } from "./former-work.ts";

/** An obstacle often ends within a few requests, so a task first waits for it without giving up its claim. */
const HELD_WAITS_MS = [10, 30, 100, 300];
/** A former holder that has not ended after this long is not about to. */
const MAX_HELD_AGE_MS = 1_000;
const MIN_SNOOZE_MS = 250;
const MAX_SNOOZE_MS = 5_000;
const REPORTED_MS = 60_000;

interface Holder {
  readonly id: string;
  readonly messageId: ByteString;
  readonly unique: UniqueKey;
}

interface Obstacle {
  /** What the task waits for, and the remedy. */
  readonly description: string;
  readonly ageMs: number;
  /** Whether it is likely to end while the task keeps its claim and its slot. */
  readonly isBrief: boolean;
  /** Whether it can end without the slot of the task's `perKey` limit, which the task then keeps while it snoozes. */
  readonly keepsSlot: boolean;
}

type Snooze = { readonly type: "snooze"; readonly delayMs: number; readonly keepsSlot?: true };

/** Returns whether the task may run or has been cancelled, or else how it must snooze. */
export async function checkUniqueStart(
  typeContext: TaskTypeContext,
  { id, record }: Task,
  signal: AbortSignal,
): Promise<"run" | "cancelled" | Snooze> {
  if (record?.state !== "open" || !needsStartCheck(record)) return "run";
  const { messageId, unique } = record;
  const { store } = typeContext;
  const inbox = unique.isReplaceable === true ? store.databaseServer?.inbox : undefined;
  using moving = clusterContext(store, { signal });
  if ((await inbox?.moveUpTo(store.clock.wallClock(), moving.callOptions())) === false)
    return { type: "snooze", delayMs: MIN_SNOOZE_MS };
  // A former holder can have more descendants than one timeout allows to read.
  using ctx = new OperationContext(store.clock, { signal });
  for (let round = 0; ; round++) {
    const obstacle = await findObstacle(typeContext, { id, messageId, unique }, ctx);
    if (typeof obstacle === "string") return obstacle;
    const waitMs = obstacle.isBrief ? HELD_WAITS_MS[round] : undefined;
    if (waitMs === undefined) return snoozeFor(typeContext, id, obstacle);
    await ctx.sleep(waitMs);
  }
}

/** A task with steps has started, and its key gains no earlier holders, unless a retry has taken that again. */
function needsStartCheck(record: OpenRecord): record is OpenRecord & { readonly unique: UniqueKey } {
  const { unique, hasSteps } = record;
  return unique?.until === "finished" && (!hasSteps || (unique.isReplaceable ?? unique.isRetaken) === true);
}

/** Returns the task for which the check makes this one wait, if that is due or may be snoozing for it. Writes nothing. */
export async function formerWorkAhead(
  typeContext: TaskTypeContext,
  id: string,
  record: OpenRecord,
  ctx: OperationContext,
): Promise<TaskReference | undefined> {
  const { store, keys } = typeContext;
  if (!needsStartCheck(record) || (record.dueMs ?? 0) > store.clock.wallClock() + MAX_SNOOZE_MS) return undefined;
  const holders = getPrefixOp(keys.formerHolders(record.unique.name), { limit: HOLDERS_PER_READ, maxCount: 0 });
  const found = await readKeys(store, [keys.cancellation(id), holders], ctx);
  if (found.has(keys.cancellation(id))) return undefined;
  return (await findFormerWork(typeContext, [...found.values()], ctx)).work?.task;
}

/** Reads the task's own request with the entries, or two cancelled tasks could wait for each other. */
async function findObstacle(
  typeContext: TaskTypeContext,
  { id, messageId, unique }: Holder,
  ctx: OperationContext,
): Promise<"run" | "cancelled" | Obstacle> {
  const { store, keys, type, state } = typeContext;
  const holders = keys.formerHolders(unique.name);
  const relays = relayPrefixes(typeContext, unique);
  const { awaits } = unique;
  const reads = [
    keys.cancellation(id),
    getPrefixOp(holders, { limit: HOLDERS_PER_READ, maxCount: 0 }),
    ...(awaits === undefined ? [] : [keys.cancellation(awaits)]),
    ...relays.map((prefix) => getPrefixOp(prefix, { keysOnly: true, limit: 1, maxCount: 0 })),
  ];
  const ageOf = (orderedId: string): number => store.clock.wallClock() - timeOfStamp(orderedId) || 0;
  const formerHolder = (formerId: string, needsRun: boolean, relation = ", which held"): Obstacle => ({
    description: `the end of the cancelled task ${JSON.stringify(formerId)}${relation} its unique key: check that task`,
    ageMs: ageOf(messageId),
    // Its run may need this task's slots.
    isBrief: !needsRun && ageOf(messageId) < MAX_HELD_AGE_MS,
    keepsSlot: !needsRun,
  });
  for (;;) {
    const found = await (state.uniqueStartReads ??= startReads(store)).read(reads, ctx, reads.length);
    if (cancels(found.get(keys.cancellation(id))?.value, messageId)) return "cancelled";
    const entries = [...found.values()].filter(({ key }) => key.startsWith(holders));
    const { work, obsolete } = await findFormerWork(typeContext, entries.slice(0, HOLDERS_PER_READ), ctx, {
      completesReplacements: true,
    });
    if (obsolete.length > 0) await commit(typeContext, [forgetHolders(obsolete)], ctx);
    if (work !== undefined) {
      const { task, ancestor, needsRun } = work;
      const relation =
        ancestor && ` of type ${JSON.stringify(task.type)}, a descendant of ${JSON.stringify(ancestor)}, which held`;
      return formerHolder(task.id, needsRun, relation);
    }
    // The entries were obsolete, and may have hidden others.
    if (entries.length > 0) continue;
    // A legacy client writes no entry.
    if (awaits !== undefined && found.has(keys.cancellation(awaits))) return formerHolder(awaits, true);
    const relay = [...found.keys()].find((key) => relays.some((prefix) => key.startsWith(prefix)));
    if (relay === undefined) return "run";
    return {
      description: `a committed tx.submit that may replace it: check the tasks of type ${JSON.stringify(submittingTypeOf(type))}`,
      ageMs: ageOf(relay.slice(-ORDERED_ID_LENGTH)),
      isBrief: true,
      keepsSlot: false,
    };
  }
}

/** A submission only moves forward, from the inbox to its key's backlog and slot, and then to the request to cancel. */
function relayPrefixes(typeContext: TaskTypeContext, { name, isReplaceable }: UniqueKey): readonly ByteString[] {
  const { store, type, state } = typeContext;
  const mayHaveRelays = store.databaseServer?.inbox !== undefined || state.internalHandlers.submitting !== undefined;
  if (isReplaceable !== true || !mayHaveRelays) return [];
  const { keys } = typeContext.otherType(submittingTypeOf(type));
  const relayKey = encodedRelayKey({ unique: { key: decodeURIComponent(name) } });
  return [keys.slots(relayKey), keys.keyed(relayKey)];
}

function snoozeFor({ store, type }: TaskTypeContext, id: string, { description, ageMs, keepsSlot }: Obstacle): Snooze {
  if (ageMs >= REPORTED_MS) {
    const problem = `the task ${JSON.stringify(id)} of type ${JSON.stringify(type)} is due, but waits for ${description}`;
    logOf(store.clock).warnOnce(problem, "QUORATE_NO_PROGRESS", `unique start ${type}`, { taskType: type, taskId: id });
  }
  const delayMs = Math.min(MAX_SNOOZE_MS, Math.max(MIN_SNOOZE_MS, Math.ceil(ageMs / 4)));
  return { type: "snooze", delayMs, ...(keepsSlot && { keepsSlot }) };
}
