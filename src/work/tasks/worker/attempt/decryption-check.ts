/**
 * Finds out whether a worker can decrypt what a task starts with, before the attempt is counted or a limit is used.
 * Steps, messages and other tasks' outcomes are checked when the handler reaches them, and abort the attempt.
 */

import { hasCode } from "../../../../client/context/operation-context.ts";
import type { Refusal } from "../../../../client/context/unavailable.ts";
import { CIPHERTEXT_PREFIX, notEncrypted } from "../../../../client/kv/encryption.ts";
import type { QuorateError } from "../../../../errors.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { WarningCode } from "../../../../shared/arguments/warning-codes.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { checkPlaintext, formatGuard } from "../../../storage/format-version.ts";
import { PATHS, valueOf } from "../../format/steps/step-format.ts";
import { parseCheckpoint } from "../../format/task/format.ts";
import { notStoredOf } from "../../format/task/large-value.ts";
import { isCipherError } from "../../store/task-cipher.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { ciphertextOf } from "../../store/value-envelope.ts";
import type { ClaimedTask } from "./claimed-task.ts";

/** How long a task waits for a worker that can read it. */
export const KEY_RECHECK_MS = 5_000;

const WARNINGS: Readonly<Record<string, WarningCode>> = {
  NOT_ENCRYPTED: "QUORATE_NOT_ENCRYPTED",
  CLASS_NOT_REGISTERED: "QUORATE_CLASS_NOT_REGISTERED",
};

export function decryptionErrorOf(
  { codec, layout }: TaskTypeContext,
  task: ClaimedTask,
  checkpoint: ByteString | null,
): QuorateError | null {
  const { encryption } = codec.cipher;
  const { id, input } = task.delivery.value;
  const parsed = task.marker(PATHS.input);
  try {
    if (ciphertextOf(input) !== undefined) codec.decrypt(input, "the input");
    // This worker would store plain results and errors.
    else if (encryption === undefined) checkPlaintext(layout, formatGuard(layout).value);
    else if (!encryption.allowPlaintext) return notEncrypted("the input");
    if (checkpoint !== null && (encryption || checkpoint.includes(CIPHERTEXT_PREFIX)) && !notStoredOf(checkpoint)) {
      codec.decrypt(parseCheckpoint(id, checkpoint), "the checkpoint");
    }
    if (parsed !== undefined && (encryption || parsed.includes(CIPHERTEXT_PREFIX))) {
      codec.decrypt(valueOf({ value: parsed }), "the output of the schema");
    }
    return null;
  } catch (error) {
    if (!isCipherError(error)) throw error;
    return error;
  }
}

/** Whether a worker with other keys, classes or options could read the value. */
export function needsOtherCodec(error: unknown): boolean {
  return hasCode(error, "ENCRYPTION_KEY_MISSING", "NOT_ENCRYPTED", "CLASS_NOT_REGISTERED");
}

/**
 * Whether a task waits for another worker after `decryptionErrorOf`. A plain task fails only if nothing suggests that it
 * is left over from before encryption: a failure would skip its cleanups, or be stored as a step of its parent.
 */
export async function shouldWait(
  { settings }: TaskTypeContext,
  task: ClaimedTask,
  error: QuorateError,
  checkpoint: ByteString | null,
): Promise<boolean> {
  if (error.code !== "NOT_ENCRYPTED") return needsOtherCodec(error);
  const { value, signal } = task.delivery;
  if (task.hasStoredSteps || task.hasCleanups || checkpoint !== null || value.parent !== undefined) return true;
  if (!settings.hasRollout) await settings.read({ signal });
  return settings.hasRollout;
}

/** Returns the refusal of a task that needs another codec, and warns once for each type and key. */
export function refusalToRead({ type, store }: TaskTypeContext, id: string, { code, message }: QuorateError): Refusal {
  const subject = `task ${JSON.stringify(type)}`;
  logOf(store.clock).warnOnce(
    `${subject}: the task ${JSON.stringify(id)} waits for another worker, without using an attempt, because ${message}`,
    WARNINGS[code] ?? "QUORATE_ENCRYPTION_KEY_MISSING",
    `${subject}: ${code === "NOT_ENCRYPTED" ? code : message.split(" cannot be read: ").at(-1)}`,
    { taskType: type, taskId: id },
  );
  return { code, message, scope: "unknown", retryAfterMs: KEY_RECHECK_MS };
}

export function warnPlainTaskFails({ type, store }: TaskTypeContext, id: string): void {
  const message = `task ${JSON.stringify(type)}: plain tasks fail: set allowPlaintext: true in encrypted(), and retry them within keepMs`;
  logOf(store.clock).warnOnce(message, "QUORATE_NOT_ENCRYPTED", message, { taskType: type, taskId: id });
}
