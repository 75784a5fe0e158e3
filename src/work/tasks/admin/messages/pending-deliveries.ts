/**
 * Finds the messages of `tx.send` that are committed but not yet in a workflow's mailbox; see `../../sending-tasks.ts`.
 * A message only moves forward, so reading these in this order misses none:
 *
 *     the inbox ─▶ the backlog of the recipient's key ─▶ that key's slot ─▶ the mailbox
 */

import { messageOf } from "../../../../client/context/error-message.ts";
import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { decodeJson } from "../../../../client/kv/codec.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { ORDERED_ID_LENGTH } from "../../../../client/kv/ordered-ids.ts";
import { getOp, prefixEnd } from "../../../../client/kv/requests.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { decodeStored } from "../../../queue/store/envelope.ts";
import { readChunks } from "../../../storage/chunks.ts";
import type { StoredTask } from "../../format/stage.ts";
import { MAX_MAILBOX_BYTES, MAX_MESSAGES, PATHS, totalsOf } from "../../format/steps/step-format.ts";
import { encodeLimitKey } from "../../format/task/keys.ts";
import type { Job } from "../../format/task/record.ts";
import { SENT, type SendingInput, sendingTypeOf } from "../../format/task/sending-task.ts";
import { readerFor } from "../../store/steps/read-steps.ts";
import { changeOf, changeTasks, readTasks, type TaskChange } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** Each message can have 256 KiB. */
export const PAGE = 16;
/** How long a wake-up waits for a running delivery, which may have read the workflow's earlier state. */
const MAX_RUNNING_MS = 2_000;
const RUNNING_CHECK_MS = 20;

export interface PendingDelivery {
  /** The ID of the sending task. */
  readonly id: string;
  readonly name: string;
  /** When `tx.send` was called, in Unix milliseconds. */
  readonly sentAt: number;
  readonly bytes: number;
}

export interface PendingDeliveries {
  /** The next of them that has one of the names. */
  readonly next: PendingDelivery | undefined;
  /** The stored totals of the mailbox, as of the same revision. Null if it may have got a message since. */
  readonly totals: ByteString | undefined | null;
}

/** False if no message of `tx.send` can be on its way to this type, as far as that is known without a read. */
export function mayHaveDeliveries({ store, state }: TaskTypeContext): boolean {
  return store.databaseServer?.inbox !== undefined || state.hasSendingMarker !== false;
}

/**
 * Reads the sending tasks, not the inbox. It leaves out those that do not fit into the mailbox, or wait behind such a task.
 * Makes the first one due if it is snoozed. Returns null if the type has never had one.
 */
export async function findDelivery(
  recipient: TaskTypeContext,
  id: string,
  names: ReadonlySet<string>,
  ctx: OperationContext,
): Promise<PendingDeliveries | null> {
  const { store, keys, state } = recipient;
  // Without the marker, a role needs no access to the sending type.
  if (store.databaseServer?.inbox === undefined && state.hasSendingMarker !== true) {
    if ((await readKeys(store, [keys.sendingMarker], ctx)).size === 0) return null;
  }
  const sending = recipient.otherType(sendingTypeOf(recipient.type));
  const backlog = sending.keys.keyed(encodeLimitKey(id));
  const seen = new Set<string>();
  let used: { messages: number; bytes: number } | undefined;
  for (let from = backlog; ;) {
    const reads = {
      slots: slotsOp(sending, id),
      page: getOp(from, { rangeEnd: prefixEnd(backlog), limit: PAGE, maxCount: 0 }),
      totals: getOp(keys.steps(id) + PATHS.totals),
      received: getOp(keys.steps(id) + PATHS.received),
    };
    const { slots, page, totals, received } = await readNamed(store, reads, ctx);
    if (slots.kvs.length + page.kvs.length === 0) return { next: undefined, totals: totals.kvs[0]?.value };
    const [all, earlier] = [totalsOf(totals.kvs[0]?.value), totalsOf(received.kvs[0]?.value)];
    used ??= { messages: all.messages - earlier.messages, bytes: all.bytes - earlier.bytes };
    const holders = await readHolders(sending, slots.kvs, ctx);
    const messages = [...holders.flatMap(({ message }) => message ?? []), ...page.kvs];
    for (const message of messages) {
      const next = await readDelivery(sending, message, ctx);
      if (next === undefined || seen.has(next.id)) continue;
      seen.add(next.id);
      used = { messages: used.messages + 1, bytes: used.bytes + next.bytes };
      if (used.messages > MAX_MESSAGES || used.bytes > MAX_MAILBOX_BYTES) return { next: undefined, totals: null };
      if (!names.has(next.name)) continue;
      await endSnoozes(sending, holders, ctx);
      return { next, totals: null };
    }
    if (page.kvs.length < PAGE) return { next: undefined, totals: null };
    from = `${page.kvs.at(-1)?.key}\0`;
  }
}

/**
 * Makes the delivery due that waits for a workflow, after that was retried or removed. Never rejects, because the
 * caller's change has succeeded, and the delivery also checks by itself.
 */
export async function wakeDelivery(recipient: TaskTypeContext, id: string, ctx: OperationContext): Promise<void> {
  const { store, state, type } = recipient;
  if (store.databaseServer?.inbox === undefined && state.hasSendingMarker !== true) return;
  const sending = recipient.otherType(sendingTypeOf(type));
  try {
    const { slots } = await readNamed(store, { slots: slotsOp(sending, id) }, ctx);
    for (const until = store.clock.now() + MAX_RUNNING_MS; ; await ctx.sleep(RUNNING_CHECK_MS)) {
      const holders = await readHolders(sending, slots.kvs, ctx);
      if (holders.some(({ position }) => position === "claimed") && store.clock.now() < until) continue;
      return await endSnoozes(sending, holders, ctx);
    }
  } catch (error) {
    const problem = `any message of tx.send that waits for the task ${id} can take another hour: ${messageOf(error)}`;
    const fields = { taskType: type, taskId: id };
    logOf(store.clock).warnOnce(
      `task ${JSON.stringify(type)}: ${problem}`,
      "QUORATE_NO_PROGRESS",
      `wake-up of a delivery in task ${type}`,
      fields,
    );
  }
}

function slotsOp({ keys }: TaskTypeContext, id: string): ReturnType<typeof getPrefixOp> {
  return getPrefixOp(keys.slots(encodeLimitKey(id)), { keysOnly: true });
}

/** Returns the tasks that hold these slots, and have not delivered their message. */
async function readHolders(
  sending: TaskTypeContext,
  slots: readonly KeyValue[],
  ctx: OperationContext,
): Promise<StoredTask[]> {
  if (slots.length === 0) return [];
  const { store, keys } = sending;
  const ids = slots.map(({ key }) => textOfPart(key.slice(key.lastIndexOf("/") + 1)));
  const checkpoints = ids.map((id) => keys.checkpoint(id));
  const [tasks, found] = await Promise.all([readTasks(sending, ids, true, ctx), readKeys(store, checkpoints, ctx)]);
  return tasks.filter(({ id }) => found.get(keys.checkpoint(id))?.value !== SENT);
}

async function endSnoozes(
  sending: TaskTypeContext,
  holders: readonly StoredTask[],
  ctx: OperationContext,
): Promise<void> {
  const ids = holders.flatMap(({ id, stage }) => (stage === "delayed" ? id : []));
  const makeDue: TaskChange = (task) =>
    task.stage === "delayed" ? changeOf(sending, task, { type: "reschedule", delayMs: 0, priority: undefined }) : null;
  await changeTasks(sending, ids, makeDue, ctx, { withValues: true });
}

/** Returns undefined if the task will fail without a delivery, or has just ended. */
export async function readDelivery(
  sending: TaskTypeContext,
  { key, value }: Pick<KeyValue, "key" | "value">,
  ctx: OperationContext,
): Promise<PendingDelivery | undefined> {
  try {
    const { envelope, payload } = decodeStored(key, value);
    const chunks = sending.layout.chunks(key.slice(-ORDERED_ID_LENGTH));
    const whole = envelope.c === undefined ? payload : await readChunks(readerFor(sending, ctx), chunks, envelope.c);
    const job = decodeJson(key, whole) as Job | null;
    const input = job?.input as Partial<SendingInput> | null | undefined;
    if (job === null || typeof input?.name !== "string" || typeof input.value !== "string") return undefined;
    return { id: job.id, name: input.name, sentAt: envelope.at, bytes: byteStringOfText(input.value).length };
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return undefined;
  }
}
