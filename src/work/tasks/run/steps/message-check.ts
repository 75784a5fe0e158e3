/**
 * Applies the option `messages` in the worker. A message is checked before a receive takes it, and the check is no step.
 * The receive stores the value as it was sent, which a retry can deliver again, and how the schema's output differs from it.
 */

import { reasonOf } from "../../../../client/context/error-message.ts";
import { hasCode } from "../../../../client/context/operation-context.ts";
import { parseInput } from "../../../../client/kv/standard-schema.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { decodeItem, encodeItem, type Message, type Step, valueOf } from "../../format/steps/step-format.ts";
import { checkSize, encodeJson } from "../../format/task/record.ts";
import type { TaskCipher } from "../../store/task-cipher.ts";
import { changesOf, storedOutput } from "../parsed-input.ts";
import type { Actions, StepCalls, StepRunnerParts } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";
import { warnInputNotStored } from "../step-warnings.ts";
import { refusalOf } from "./requests.ts";

/** A refused request is kept under this name, so that no worker with another schema handles it after all. */
const REFUSED = "quorate.refused";
/** A schema may quote the value. */
const MAX_REASON_LENGTH = 2_000;
/** The part that is stored with the message, where it counts toward no limit of the mailbox. */
const MAX_REJECTION_LENGTH = 300;
/** The `parsed` of a receive whose every replay applies the schema again. */
const NOT_STORED = "";

type MessageActions = Pick<Actions, "checkMessage" | "parsedOf" | "decode">;

export interface MessageRunner extends Pick<StepCalls, "parts" | "isClosed"> {
  readonly scheduler: Pick<Scheduler, "notify">;
  readonly takesMessages: boolean;
}

export function messageActions(runner: MessageRunner, name: string, isRequest: boolean): MessageActions {
  const { parts, scheduler } = runner;
  const { typeContext, log } = parts;
  const schema = typeContext.messageSchemas?.get(name);
  const { codec } = typeContext;
  const description = `the value of ${JSON.stringify(name)}`;
  let passed:
    | { readonly path: ByteString; readonly output: unknown; readonly parsed: ByteString | undefined }
    | undefined;
  /** Null would look like the timeout. */
  const distinct = (output: unknown, { dueAt }: Step): unknown =>
    output === null && dueAt !== undefined && !isRequest ? undefined : output;
  const decode: Actions["decode"] = async (stored, step, onLostRead) => {
    const { parsed, message } = step;
    const sent = (): unknown => codec.revive(stored, description, onLostRead);
    if (parsed === undefined) return await sent();
    const parseAgain = async (): Promise<unknown> => {
      if (passed !== undefined && passed.path === message?.path) return passed.output;
      if (schema === undefined)
        throw invalidArgument(`${description} needs the schema that has converted it: restore it in messages`);
      return distinct(await parseInput(schema, await sent(), description), step);
    };
    if (parsed === NOT_STORED) return await parseAgain();
    return await storedOutput(await codec.revive(valueOf({ value: parsed }), description), await sent(), parseAgain);
  };
  if (schema === undefined || name === REFUSED) return { decode };
  const check = async (step: Step, path: ByteString): Promise<void> => {
    const message = decodeItem<Message>(path, log.data.get(path) ?? "");
    const sent = (): unknown => codec.revive(valueOf(message), description);
    const value = await sent();
    let output: unknown;
    try {
      output = distinct(await parseInput(schema, value, description), step);
    } catch (error) {
      if (!hasCode(error, "INVALID_ARGUMENT")) throw error;
      if (runner.isClosed || !runner.takesMessages) return;
      const reason = (error as Error).message.slice(0, MAX_REASON_LENGTH);
      warnInvalid(parts, { name, id: message.id, reason, isRequest });
      const rejected = withRejection(codec.cipher, message, reason);
      if (!isRequest) return await log.skip(path, rejected);
      await log.rename(path, REFUSED, rejected, refusalOf(runner, step, message.id, reason));
      return scheduler.notify();
    }
    // The schema may have modified its argument.
    const changes = changesOf(output, await sent());
    const parsed = changes === undefined ? undefined : encodeChanges(parts, name, changes, message.value.length);
    passed = { path, output, parsed };
  };
  return {
    decode,
    checkMessage: (step, path) => (path === passed?.path ? null : check(step, path)),
    parsedOf: (path) => (path === passed?.path ? passed.parsed : undefined),
  };
}

/** Keeps the ciphertext of an unchanged reason, so that a replay writes nothing. */
function withRejection(cipher: TaskCipher, message: Message, reason: string): ByteString {
  const start = reason.slice(0, MAX_REJECTION_LENGTH).replace(/\p{Surrogate}/gu, "");
  const text = reason.length > MAX_REJECTION_LENGTH ? `${start}…` : start;
  const isStored = message.rejection !== undefined && cipher.showText(message.rejection) === text;
  return encodeItem(isStored ? message : { ...message, rejection: cipher.storeText(text) });
}

/** A codec that is made for the type's own values may refuse or distort the changes. The message is valid all the same. */
function encodeChanges(
  { typeContext }: StepRunnerParts,
  name: string,
  changes: unknown,
  sentBytes: number,
): ByteString {
  const { codec } = typeContext;
  const subject = `the output of the schema for ${JSON.stringify(name)}`;
  let reason = `${subject} is changed by the codec`;
  try {
    const parsed = codec.encodeWhole(changes, subject);
    checkSize(encodeJson(parsed).length + sentBytes, subject);
    if (JSON.stringify(codec.revive(valueOf({ value: parsed }), subject)) === JSON.stringify(changes)) return parsed;
  } catch (error) {
    reason = reasonOf(error);
  }
  warnInputNotStored(typeContext, codec.cipher.encryption === undefined ? reason : `${subject} cannot be stored`);
  return NOT_STORED;
}

function warnInvalid(
  { typeContext: { type, store, codec }, delivery }: StepRunnerParts,
  { name, id, reason, isRequest }: { name: string; id: string; reason: string; isRequest: boolean },
): void {
  const subject = `task ${JSON.stringify(type)}: a message ${JSON.stringify(name)} is invalid`;
  const why = codec.cipher.encryption === undefined ? ` (${reason})` : "";
  logOf(store.clock).warnOnce(
    `${subject}${why}: ` +
      `the task ${delivery.value.id} has ${isRequest ? "refused" : "skipped"} the one with ID ${JSON.stringify(id)}, ` +
      "and lists it in pendingMessages. Send a valid value with a new ID, and give the sender the option messages",
    "QUORATE_MESSAGE_INVALID",
    subject,
  );
}
