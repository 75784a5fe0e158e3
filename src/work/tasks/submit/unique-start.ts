/**
 * The check before a run of a task that holds its unique key until it has finished. The task waits until the key's former
 * holders have ended. With `onConflict: "replace"`, it also makes sure that no replacement is on its way.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp } from "../../../client/kv/multi-read.ts";
import { ORDERED_ID_LENGTH, timeOfStamp } from "../../../client/kv/ordered-ids.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Task } from "../format/stage.ts";
import { cancels } from "../format/task/format.ts";
import { encodeLimitKey } from "../format/task/keys.ts";
import type { UniqueKey } from "../format/task/record.ts";
import { relayKeyOf, submittingTypeOf } from "../format/task/sending-task.ts";
import { HOLDERS_PER_READ, unfinishedHolders } from "../store/steps/former-holders.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { startReads } from "../store/unique-lookups.ts";

/** An obstacle often ends within a few requests, so a task first waits for it without giving up its claim. */
const HELD_WAITS_MS = [10, 30, 100, 300];
/** A former holder that has not ended after this long is not about to. */
const BRIEF_MS = 1_000;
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
  if (record?.state !== "open" || record.unique === undefined) return "run";
  const { messageId, unique, hasSteps } = record;
  // A task with steps has started, and its key gains no earlier holders.
  if (hasSteps && unique.isReplaceable !== true) return "run";
  const { store } = typeContext;
  const inbox = unique.isReplaceable === true ? store.databaseServer?.inbox : undefined;
  using ctx = clusterContext(store, { signal });
  if ((await inbox?.moveUpTo(store.clock.wallClock(), ctx.callOptions())) === false)
    return { type: "snooze", delayMs: MIN_SNOOZE_MS };
  for (let round = 0; ; round++) {
    const obstacle = await findObstacle(typeContext, { id, messageId, unique }, ctx);
    if (typeof obstacle === "string") return obstacle;
    const waitMs = obstacle.isBrief ? HELD_WAITS_MS[round] : undefined;
    if (waitMs === undefined) return snoozeFor(typeContext, id, obstacle);
    await ctx.sleep(waitMs);
  }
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
  const formerHolder = (formerId: string, needsRun: boolean): Obstacle => ({
    description: `the end of the cancelled task ${JSON.stringify(formerId)}, which held its unique key: check that task`,
    ageMs: ageOf(messageId),
    // Its run may need this task's slots.
    isBrief: !needsRun && ageOf(messageId) < BRIEF_MS,
    keepsSlot: !needsRun,
  });
  for (;;) {
    const found = await (state.uniqueStartReads ??= startReads(store)).read(reads, ctx, reads.length);
    if (cancels(found.get(keys.cancellation(id))?.value, messageId)) return "cancelled";
    const entries = [...found.values()].filter(({ key }) => key.startsWith(holders));
    const [former] = await unfinishedHolders(typeContext, entries.slice(0, HOLDERS_PER_READ), ctx);
    if (former !== undefined) return formerHolder(former.id, former.needsRun);
    // The entries were stale, and may have hidden others.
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
  const relayKey = encodeLimitKey(relayKeyOf("unique", decodeURIComponent(name)));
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
