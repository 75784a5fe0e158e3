/**
 * Sends a workflow a message from an SQL transaction. The transaction submits a task of the type `<type>/tx.send`, and writes
 * a control key of the workflow's type. Each worker that sees this key also runs those tasks.
 *
 * Order: a task's key is the recipient's ID, and it holds that key's only slot until it ends.
 * Exactly once: the write that stores the message also stores the task's checkpoint, under its claim. The message's ID
 * would not be enough, because a continuation or a removal of the recipient forgets it.
 * Time: a message counts from the task's submission, and timeouts wait for it (`run/delivery-waits.ts`).
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, tryOnceIfZeroTimeout } from "../../client/context/operation-context.ts";
import { snooze } from "../../client/context/snooze.ts";
import { identifier } from "../../client/kv/names.ts";
import type { Staging } from "../../client/kv/staging.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { checkOptions, invalidArgument, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import { markNonRetryable, NonRetryableError } from "../handlers/non-retryable.ts";
import { failIfRecipientIsGone } from "./admin/changes/stale-deliveries.ts";
import { checkMessageKeys } from "./admin/messages/key-check.ts";
import {
  checkMessageValue,
  encodeMessageValue,
  type FindTask,
  nullMessage,
  sendMessage,
  type TaskMessageSent,
} from "./admin/messages/mailbox.ts";
import { stepName } from "./format/steps/step-format.ts";
import { type TaskLabels, taskLabels } from "./format/task/labels.ts";
import {
  RECIPIENT_LABEL,
  recipientLabelOf,
  SENT,
  type SendingInput,
  sendingTypeOf,
} from "./format/task/sending-task.ts";
import { readRecords } from "./store/dependencies.ts";
import { type InternalRun, type InternalType, warnOfRetries } from "./store/internal-type.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

/** Options of `tx.send` for a task. */
export interface TransactionMessageOptions extends CallOptions {
  /** The message's ID. Further messages to this task with the same ID are ignored; default: a generated ID. */
  readonly id?: string;
  /** Up to 7 labels of the task that delivers the message, and retains it for a day, or for 14 days if it fails. */
  readonly labels?: TaskLabels;
}

const CALL = "tx.send";
const SEND: Spec<TransactionMessageOptions> = { ...is.CALL, id: identifier, labels: taskLabels };
/** How long a message waits for its recipient to be submitted. */
const MAX_WAIT_MS = 3_600_000;
const MIN_CHECK_MS = 100;
const MAX_CHECK_MS = 30_000;
/** For a recipient that has failed. Its retry makes the task due. */
const MAX_FAILED_CHECK_MS = 3_600_000;
const REPORTED_MS = 60_000;
const SEND_TIMEOUT_MS = 30_000;
/** The backoffs before this attempt add up to about a minute. */
const REPORTED_ATTEMPT = 10;

/** A message whose value was taken at the call. */
export class TransactionMessage {
  readonly input: SendingInput;
  readonly call: CallOptions;
  readonly labels: TaskLabels;
  readonly #recipient: TaskTypeContext;
  readonly #taskId: string;

  /** @throws QuorateError `INVALID_ARGUMENT` */
  constructor(
    recipient: TaskTypeContext,
    taskId: string,
    name: string,
    given: unknown,
    options: (TransactionMessageOptions & { readonly start?: unknown }) | undefined,
  ) {
    name = stepName(name, CALL, "name");
    if (options?.start !== undefined) {
      throw invalidArgument(`${CALL}: start is not supported: first call tx.submit(type, input, { id })`);
    }
    const { id, labels, ...call } = checkOptions<TransactionMessageOptions>(CALL, options, SEND);
    const value = encodeMessageValue(recipient, given, CALL, "value");
    if (value === "null") throw nullMessage(CALL);
    this.input = { name, ...(id !== undefined && { id }), value: textOf(value) };
    this.call = call;
    const withOwn = { ...labels, [RECIPIENT_LABEL]: recipientLabelOf(taskId) };
    this.labels = taskLabels(withOwn, CALL, `labels, with ${RECIPIENT_LABEL},`);
    this.#recipient = recipient;
    this.#taskId = taskId;
  }

  /** Rejects what `handle.send` would reject in any state of the recipient. */
  async check(): Promise<void> {
    const recipient = this.#recipient;
    const { name, id = "", value } = this.input;
    using ctx = clusterContext(recipient.store, tryOnceIfZeroTimeout(this.call));
    await checkMessageValue(recipient, { caller: CALL, name, value: byteStringOfText(value) }, ctx);
    await checkMessageKeys(recipient, this.#taskId, { name, id }, ctx);
    if (recipient.codec.cipher.encryption === undefined) await ctx.race(recipient.settings.verifyStagedPlaintext());
    // An open SQL transaction must not wait for another connection.
    void recipient.checkSecrets();
  }

  /** Returns a staging that also tells the recipient's workers to run the task. */
  announcedIn(staging: Staging): Staging {
    const marker = this.#recipient.keys.sendingMarker;
    return {
      ...staging,
      add: (write, ...rest) => staging.add({ ...write, wakeKeys: [...write.wakeKeys, marker] }, ...rest),
    };
  }
}

export const SENDING_TYPE: InternalType<SendingInput> = {
  kind: "sending",
  call: CALL,
  nameOf: sendingTypeOf,
  outcomeIn: (checkpoint) => (checkpoint === "sent" ? { duplicate: false } : undefined),
  isValid: ({ name, value }, task) => task.info().key !== null && typeof name === "string" && typeof value === "string",
  perform: deliver,
};

/** The checkpoint `waiting` means that the task has found its recipient failed. */
async function deliver({ name, id, value }: SendingInput, run: InternalRun): Promise<TaskMessageSent> {
  const { target: recipient, own: sending, task } = run;
  const { key, submittedAt, labels } = task.info();
  const taskId = key as string;
  const { store, type } = recipient;
  if (task.state === "waiting") {
    using ctx = clusterContext(store, { signal: task.signal, timeoutMs: SEND_TIMEOUT_MS });
    const reason = await failIfRecipientIsGone(recipient, sending, { id: task.id, recipientId: taskId }, ctx);
    if (reason !== null) throw new NonRetryableError(reason);
  }
  const { [RECIPIENT_LABEL]: _recipient, ...given } = labels;
  const receipt = {
    key: sending.keys.checkpoint(task.id),
    value: SENT,
    sentAt: submittedAt,
    labels: Object.keys(given).length === 0 ? undefined : given,
    condition: run.claim(),
  };
  const options = { id: id ?? task.id, signal: task.signal, timeoutMs: SEND_TIMEOUT_MS };
  const findTask: FindTask = (ctx, find) =>
    find().catch(async (error: unknown) => {
      if (!hasCode(error, "TASK_UNKNOWN")) throw error;
      await store.databaseServer?.inbox?.flush(type, [taskId], ctx.callOptions());
      return await find();
    });
  const target = `the task ${JSON.stringify(taskId)} of type ${JSON.stringify(type)}`;
  try {
    const message = { name, value: undefined, encoded: byteStringOfText(value), options, receipt };
    return await sendMessage(recipient, taskId, message, findTask, CALL);
  } catch (error) {
    const waitedMs = store.clock.wallClock() - submittedAt;
    const checkWithin = (maxMs: number): never =>
      snooze(Math.min(maxMs, Math.max(MIN_CHECK_MS, Math.ceil(waitedMs / 4))));
    const fields = { taskType: sending.type, taskId: task.id };
    if (hasCode(error, "TASK_FINISHED")) {
      using ctx = clusterContext(store, { signal: task.signal, timeoutMs: SEND_TIMEOUT_MS });
      const [record] = await readRecords(store, [{ type, id: taskId }], ctx);
      if (record?.state === "done" || record?.state === "cancelled") {
        markNonRetryable(error);
        throw error;
      }
      if (record?.state !== "failed") snooze(MIN_CHECK_MS);
      if (task.state !== "waiting") await task.checkpoint("waiting");
      if (waitedMs >= REPORTED_MS) {
        const problem = `${CALL}: the message ${JSON.stringify(name)} waits for ${target}, which has failed: retry or remove that task`;
        logOf(store.clock).warnOnce(problem, "QUORATE_NO_PROGRESS", `failed recipient ${type}`, fields);
      }
      checkWithin(MAX_FAILED_CHECK_MS);
    }
    if (task.attempt >= REPORTED_ATTEMPT && !hasCode(error, "TASK_UNKNOWN") && !task.signal.aborted) {
      const problem = `${CALL}: the message ${JSON.stringify(name)} for ${target} is retried without limit, and later messages wait for it`;
      warnOfRetries(run, problem, error, task.id);
    }
    // The code of a full mailbox would end the task.
    if (hasCode(error, "INVALID_ARGUMENT")) throw new Error(messageOf(error));
    if (!hasCode(error, "TASK_UNKNOWN")) throw error;
    if (waitedMs < MAX_WAIT_MS) checkWithin(MAX_CHECK_MS);
    const problem = `the message ${JSON.stringify(name)} has waited an hour for ${target}`;
    throw new NonRetryableError(`${problem}: submit that task and then retry this one, or remove this one`);
  }
}
