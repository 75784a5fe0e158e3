/**
 * Sends messages to a task. A message is stored together with its ID and a notice for the workers (`resumer.ts`), on
 * condition that the task is unfinished and the mailbox's totals are unchanged. Those totals number the messages.
 */

import { Backoff } from "../../../../client/connection/backoff.ts";
import { clusterGeneration } from "../../../../client/connection/cluster-change.ts";
import { isResponseLost, noSpaceOf } from "../../../../client/connection/no-space.ts";
import type { CallOptions } from "../../../../client/connection/store.ts";
import { hasCode, type OperationContext, tryOnceIfZeroTimeout } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { identifier } from "../../../../client/kv/names.ts";
import { comparison, deleteOp, isCreatedAt, putOp } from "../../../../client/kv/requests.ts";
import { parseInput } from "../../../../client/kv/standard-schema.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { outcomeUnknown } from "../../../../client/session/errors.ts";
import type { QuorateError } from "../../../../errors.ts";
import {
  checkOptions,
  ignoringFalsy,
  invalidArgument,
  nested,
  type Rule,
  type Spec,
} from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import type { ByteString, Compare, RequestOp } from "../../../../shared/wire/kv.ts";
import { checkPlaintext } from "../../../storage/format-version.ts";
import { sendAlone, sendShared } from "../../../storage/shared-commits.ts";
import { taskFinished, taskUnknown } from "../../format/errors.ts";
import {
  encodeItem,
  MAX_MAILBOX_BYTES,
  MAX_MESSAGE_BYTES,
  MAX_MESSAGES,
  type MailboxTotals,
  PATHS,
  stepName,
  totalsOf,
  valueOf,
} from "../../format/steps/step-format.ts";
import { decodeRecord, isOpenAt } from "../../format/task/format.ts";
import type { TaskLabels } from "../../format/task/labels.ts";
import { encodeJson } from "../../format/task/record.ts";
import { SUBMIT, type SubmitOptions } from "../../store/options/options.ts";
import { rejectUnique } from "../../store/options/unique-options.ts";
import { openArchive } from "../../store/steps/archive-reader.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { checkMessageKeys } from "./key-check.ts";

/** The task that `TaskHandle.send` submits if its ID is unused. `unique` is refused. */
export interface TaskStartOptions extends Omit<SubmitOptions, keyof CallOptions | "id" | "debounce"> {
  readonly input?: unknown;
}

/** Options of `TaskHandle.send` and `TaskHandle.request`. */
export interface TaskMessageOptions extends CallOptions {
  /** The message's ID. Further messages to this task with the same ID are ignored; default: a generated ID. */
  readonly id?: string;
  /** If no task has the handle's ID, submits this one atomically with the message. */
  readonly start?: TaskStartOptions;
}

/** The result of `TaskHandle.send`. */
export interface TaskMessageSent {
  /** True if the task was already sent a message with this ID, so nothing was written. */
  readonly duplicate: boolean;
}

export interface GivenMessage {
  readonly name: string;
  readonly value: unknown;
  /** The result of `encodeMessageValue`, if the value was taken earlier. */
  readonly encoded?: ByteString | undefined;
  readonly options: TaskMessageOptions | undefined;
  /** Set for a message from an SQL transaction, whose sender has applied the schema. */
  readonly receipt?: Receipt | undefined;
  /** Not called for a duplicate, after a lost response, or if the message was stored with a submission. */
  readonly onStored?: ((stored: StoredMessage) => void) | undefined;
}

/** What a sender knows of the write that has stored its message. */
export interface StoredMessage {
  readonly revision: number;
  /** The `clusterGeneration` before the write. */
  readonly generation: number;
  /** The creation revision of the task's record. */
  readonly taskCreatedAt: number;
  readonly number: number;
}

/** A key that is written with the message, and shows that it was sent even after the task has forgotten its ID. */
interface Receipt {
  readonly key: ByteString;
  readonly value: ByteString;
  readonly condition: Compare;
  /** When `tx.send` was called, in Unix milliseconds. */
  readonly sentAt: number;
  readonly labels: TaskLabels | undefined;
}

/** Runs a function again if the task was unknown because it was still in the store's inbox. */
export type FindTask = <T>(ctx: OperationContext, run: () => Promise<T>) => Promise<T>;

interface Outgoing extends Pick<GivenMessage, "receipt" | "onStored"> {
  /** The method, for errors. */
  readonly caller: string;
  readonly taskId: string;
  readonly name: string;
  readonly id: string;
  readonly value: ByteString;
}

interface SendAttempt {
  readonly waitsIfFailing: boolean;
  readonly noSpace: QuorateError | null;
  readonly commit: typeof sendShared;
}

/** How long a send waits for a task that is finishing. Its worker may have crashed. */
const MAX_FAILING_MS = 3_000;
const { attempts, priority, delayMs, runAt, queueMs, affinity, key, labels, after, join } = SUBMIT;
const START: Spec<Omit<TaskStartOptions, "unique">> = {
  input: is.anything,
  attempts,
  priority,
  delayMs,
  runAt,
  queueMs,
  affinity,
  key,
  labels,
  after,
  join,
};
export const startOptions: Rule = ignoringFalsy((value, call, name) => {
  rejectUnique(call, value, "in start");
  return nested(START)(value, call, name);
});
const SEND: Spec<TaskMessageOptions> = {
  ...is.CALL,
  id: identifier,
  start: startOptions,
};

/**
 * Returns the stored form of a message or reply.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function encodeMessageValue(
  { codec }: TaskTypeContext,
  given: unknown,
  caller: string,
  name: string,
  isReply = false,
): ByteString {
  const stored = codec.storeInput(given, caller, name, !isReply);
  const value = stored === undefined ? "" : encodeJson(stored);
  if (value.length > MAX_MESSAGE_BYTES) {
    throw invalidArgument(
      `${caller}: ${name} has ${value.length} bytes, limit is ${MAX_MESSAGE_BYTES}; store the data separately and send a reference`,
    );
  }
  return value;
}

export function nullMessage(caller: string): QuorateError {
  return invalidArgument(
    `${caller}: value is null, which a receive returns for its timeout; leave the value out, or send another`,
  );
}

/** Rejects a value that does not match its schema. Returns a promise only if there is one. */
export function checkMessageValue(
  typeContext: TaskTypeContext,
  { caller, name, value }: Pick<Outgoing, "caller" | "name" | "value">,
  ctx: OperationContext,
): Promise<unknown> | undefined {
  const schema = typeContext.knownMessageSchemas()?.get(name);
  if (schema === undefined) return undefined;
  const description = `${caller}: the value of ${JSON.stringify(name)}`;
  return typeContext.codec
    .read(valueOf({ value }), description)
    .then((read) => ctx.race(parseInput(schema, read, description)));
}

export async function sendMessage(
  typeContext: TaskTypeContext,
  taskId: string,
  given: GivenMessage,
  findTask: FindTask,
  caller = "task.send",
): Promise<TaskMessageSent> {
  const { store } = typeContext;
  const name = stepName(given.name, caller, "name");
  const { id = store.random.uint64().toString(36), start, ...call } = checkOptions(caller, given.options, SEND);
  const value = given.encoded ?? encodeMessageValue(typeContext, given.value, caller, "value");
  if (value === "null" && caller === "task.send" && given.encoded === undefined) throw nullMessage(caller);
  const { input: givenInput, ...submitOptions } = start ?? {};
  const input = start && typeContext.codec.takeInput(givenInput, "task.send: start");
  using ctx = clusterContext(store, tryOnceIfZeroTimeout(call));
  const message = { caller, taskId, name, id, value, receipt: given.receipt, onStored: given.onStored };
  // The schemas run while the call waits for its turn, and a refusal ends that wait.
  const parsing = given.receipt === undefined ? checkMessageValue(typeContext, message, ctx) : undefined;
  const prepare = () => start && typeContext.prepareStart(input);
  const preparing = parsing === undefined ? prepare() : parsing.then(prepare);
  preparing?.catch((error: QuorateError) => ctx.cancel(error));
  const sendInTurn = async (): Promise<TaskMessageSent> => {
    const submit = preparing && (await preparing);
    await checkMessageKeys(typeContext, taskId, { name, id }, ctx);
    const checking = typeContext.checkSecrets();
    if (checking !== undefined) await ctx.race(checking);
    for (;;) {
      try {
        return await findTask(ctx, () => send(typeContext, message, ctx));
      } catch (error) {
        if (submit === undefined || !hasCode(error, "TASK_UNKNOWN")) throw error;
      }
      // As in `submit()`, only a caller that has given a timeout or a signal waits on a full queue.
      const limits = (call.timeoutMs ?? 0) === 0 ? call : ctx.callOptions();
      const writes = messageOps(typeContext, message, { messages: 1, bytes: value.length });
      const origin = { kind: "message", extraOps: { success: writes } } as const;
      if (await submit({ ...submitOptions, ...limits, id: taskId }, origin)) return { duplicate: false };
    }
  };
  return await typeContext.state.sends.run(taskId, sendInTurn, ctx);
}

async function send(typeContext: TaskTypeContext, message: Outgoing, ctx: OperationContext): Promise<TaskMessageSent> {
  const backoff = new Backoff(typeContext.store.random, 2, 100);
  const { clock } = typeContext.store;
  const startedAt = clock.now();
  let lostResponse: unknown = null;
  /** etcd may have applied a write for which it has returned NOSPACE, so the task is read once more. */
  let noSpace: QuorateError | null = null;
  for (;;) {
    try {
      const waitsIfFailing = clock.now() - startedAt < MAX_FAILING_MS;
      // A shared commit whose response was lost may have been too large for the link.
      const commit = lostResponse === null ? sendShared : sendAlone;
      const result = await trySend(typeContext, message, { waitsIfFailing, noSpace, commit }, ctx);
      if (result !== "conflict") return { duplicate: result === "duplicate" && (lostResponse ?? noSpace) === null };
      await ctx.sleep(backoff.next());
    } catch (error) {
      if (isResponseLost(error) && !ctx.isDone) {
        lostResponse = error;
        continue;
      }
      if (hasCode(error, "OUTCOME_UNKNOWN") && !ctx.isDone) {
        noSpace = noSpaceOf(error);
        continue;
      }
      // Only these show that an earlier write has not delivered the message, and never will.
      const isCertain =
        hasCode(error, "TASK_FINISHED", "INVALID_ARGUMENT") ||
        (lostResponse === null && (noSpace === null || error === noSpace));
      throw isCertain ? error : outcomeUnknown("the message", error);
    }
  }
}

async function trySend(
  typeContext: TaskTypeContext,
  message: Outgoing,
  { waitsIfFailing, noSpace, commit }: SendAttempt,
  ctx: OperationContext,
): Promise<"sent" | "duplicate" | "conflict"> {
  const { store, keys } = typeContext;
  const { taskId, id, value, receipt } = message;
  const root = keys.steps(taskId);
  const [totalsKey, idKey, failingKey] = [root + PATHS.totals, root + PATHS.messageId(id), root + PATHS.failing];
  const { layout, codec } = typeContext;
  const reads = [keys.record(taskId), totalsKey, idKey, failingKey, root + PATHS.received];
  if (receipt !== undefined) reads.push(receipt.key);
  const { encryption, writer } = codec.cipher;
  // With `decryptOnly`, a client removes the mark before its first write, and is not refused if it is set again.
  const unmarking = writer === undefined ? typeContext.settings.markEncrypted(encryption) : undefined;
  if (unmarking !== undefined) await ctx.race(unmarking);
  // The sender of an SQL transaction has encrypted the value, so a worker without the keys can deliver it.
  const mark = encryption === undefined && receipt === undefined ? [layout.format] : [];
  const generation = clusterGeneration(store);
  let found: Awaited<ReturnType<typeof readKeys>>;
  try {
    found = await readKeys(store, [...reads, ...mark], ctx);
  } catch (error) {
    // As with submissions, a user who may not read the mark passes.
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    found = await readKeys(store, reads, ctx);
  }
  if (receipt !== undefined && found.get(receipt.key)?.value === receipt.value) return "duplicate";
  checkPlaintext(layout, found.get(layout.format)?.value);
  const [recordKv, totalsKv] = [found.get(keys.record(taskId)), found.get(totalsKey)];
  if (recordKv === undefined) throw taskUnknown(taskId);
  if (found.has(idKey)) return "duplicate";
  const record = decodeRecord(recordKv.key, recordKv.value);
  if (record.state !== "open") {
    using archive = await openArchive(typeContext, taskId, recordKv, record, ctx);
    const sent =
      archive &&
      (await archive.get(PATHS.messageId(id), ctx).catch((error: unknown) => {
        if (!hasCode(error, "MALFORMED")) throw error;
      }));
    // A retry may have moved the message's ID out of the archive.
    if (sent === null) return "conflict";
    if (sent !== undefined) return "duplicate";
    throw taskFinished(taskId, record.state);
  }
  if (noSpace !== null) throw noSpace;
  if (found.has(failingKey) && waitsIfFailing) return "conflict";
  const { messages, bytes } = totalsOf(totalsKv?.value);
  const totals = { messages: messages + 1, bytes: bytes + value.length };
  const received = totalsOf(found.get(root + PATHS.received)?.value);
  checkTotals(message, { messages: totals.messages - received.messages, bytes: totals.bytes - received.bytes });
  const compare = [
    isCreatedAt(recordKv.key, recordKv.createRevision),
    isOpenAt(recordKv.key),
    comparison(totalsKey, { modRevision: totalsKv?.modRevision ?? 0 }),
  ];
  const success = [
    ...messageOps(typeContext, message, totals),
    ...(found.has(failingKey) ? [deleteOp(failingKey)] : []),
  ];
  if (receipt !== undefined) {
    compare.push(receipt.condition);
    success.push(putOp(receipt.key, receipt.value));
  }
  const request = { compare, success, failure: [] };
  const { succeeded, revision } = await ctx.raceWrite("the message", () => commit(store, { request }, ctx));
  if (!succeeded) return "conflict";
  message.onStored?.({ revision, generation, taskCreatedAt: recordKv.createRevision, number: messages });
  return "sent";
}

/**
 * @param totals include this message
 */
function messageOps(
  { store, keys }: TaskTypeContext,
  { taskId, name, id, value, receipt }: Outgoing,
  totals: MailboxTotals,
): RequestOp[] {
  const [root, number] = [keys.steps(taskId), totals.messages - 1];
  const sent = receipt
    ? { sentAt: receipt.sentAt, viaSql: true as const, labels: receipt.labels }
    : { sentAt: store.clock.wallClock() };
  return [
    putOp(root + PATHS.message(name, number), encodeItem({ id, ...sent, value })),
    putOp(root + PATHS.messageId(id), String(number)),
    putOp(root + PATHS.totals, encodeJson(totals)),
    putOp(keys.messageNotice(taskId, name), ""),
  ];
}

function checkTotals({ caller, taskId }: Outgoing, totals: MailboxTotals): void {
  if (totals.messages <= MAX_MESSAGES && totals.bytes <= MAX_MAILBOX_BYTES) return;
  throw invalidArgument(
    `${caller}: the task ${taskId} would have ${totals.messages} messages of ${totals.bytes} bytes, ` +
      `limits are ${MAX_MESSAGES} and ${MAX_MAILBOX_BYTES}; receive them and call task.continueWith(), or use a queue`,
  );
}
