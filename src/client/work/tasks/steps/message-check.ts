/**
 * Applies the option `messages` in the worker, for senders that lack it. A message is checked before a receive takes it
 * and never afterwards, and the check is no step, so a replay does not depend on the schema.
 */
import { isPlainObject } from "../../../../shared/arguments/describe.ts";
import { tagOf } from "../../../../shared/arguments/json.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { hasCode } from "../../../context/operation-context.ts";
import { parseInput } from "../../../kv/standard-schema.ts";
import { decodeItem, type Message, type Step, valueOf } from "../state/step-format.ts";
import { refusalOf } from "./requests.ts";
import type { Call, StepRunnerParts } from "./run-parts.ts";
import type { StepRunner } from "./step-runner.ts";

/** A refused request is kept under this name, so that no worker with another schema handles it after all. */
const REFUSED = "quorate.refused";
/** A schema may quote the value. */
const MAX_REASON_LENGTH = 2_000;
/** The values of a codec may be circular. */
const MAX_COMPARED_DEPTH = 6;

export function messageCheck(runner: StepRunner, name: string, isRequest: boolean): Call["checkMessage"] {
  const { parts, scheduler } = runner;
  const { typeContext, log } = parts;
  const schema = typeContext.messageSchemas?.get(name);
  if (schema === undefined || name === REFUSED) return undefined;
  let passed: ByteString | undefined;
  const check = async (step: Step, path: ByteString): Promise<void> => {
    const message = decodeItem<Message>(path, log.data.get(path) ?? "");
    const description = `the value of ${JSON.stringify(name)}`;
    const value = typeContext.codec.revive(valueOf(message), description);
    try {
      if (!isPartOf(await parseInput(schema, value, description), value)) warnUnusedOutput(parts, name);
      passed = path;
    } catch (error) {
      if (!hasCode(error, "INVALID_ARGUMENT")) throw error;
      if (runner.isClosed || !scheduler.takesMessages) return;
      const reason = (error as Error).message.slice(0, MAX_REASON_LENGTH);
      warnInvalid(parts, { name, id: message.id, reason, isRequest });
      if (!isRequest) return log.skip(path);
      await log.rename(path, REFUSED, refusalOf(runner, step, message.id, reason));
      scheduler.notify();
    }
  };
  return (step, path) => (path === passed ? null : check(step, path));
}

/** Whether a schema has added and converted nothing. Most schemas drop unknown fields, which no handler misses. */
function isPartOf(output: unknown, value: unknown, depth = 0): boolean {
  if (Object.is(output, value) || depth === MAX_COMPARED_DEPTH) return true;
  if (typeof output !== "object" || output === null || tagOf(output) !== tagOf(value)) return false;
  if (!Array.isArray(output) && !isPlainObject(output)) return true;
  return Object.entries(output).every(([key, part]) => isPartOf(part, Reflect.get(value as object, key), depth + 1));
}

function warnUnusedOutput({ typeContext: { type, store } }: StepRunnerParts, name: string): void {
  const subject = `task ${JSON.stringify(type)}: the schema of the message ${JSON.stringify(name)} changes its value`;
  const remedy = "but the handler receives the value as it was sent; move defaults and conversions into the handler";
  logOf(store.clock).warnOnce(`${subject}, ${remedy}`, "QUORATE_MESSAGE_NOT_CONVERTED", subject);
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
