/** Applies the operator's own keys to what is shown and submitted. */

import type { Codec } from "../../client/kv/codec.ts";
import { encryptionOf, keyIdOf } from "../../client/kv/encryption.ts";
import { QuorateError } from "../../errors.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import { isCiphertext, isKeyMissing } from "../encryption/message-encryption.ts";
import type { Schedule } from "../schedules/schedules.ts";
import { ciphertextOf, isUndecoded } from "../tasks/store/value-envelope.ts";
import type { Tasks, TaskType } from "../tasks/tasks.ts";
import type { Operator } from "./operator.ts";

/** No task type has this name. Reads try the keys of all types. */
const ANY_TYPE = "";

export function tasksToShow({ q, keys }: Operator): Tasks {
  return q.tasks.withCodecs((codecs) => {
    const shown = new Map<string, Codec<unknown>>(keys && [[ANY_TYPE, keys]]);
    for (const [type, codec] of codecs) {
      const { format } = encryptionOf(codec) ?? { format: codec };
      if (format !== undefined) shown.set(type, format);
    }
    return shown;
  });
}

/** @throws QuorateError `ENCRYPTION_KEY_MISSING` if the type is encrypted, and neither the client nor the operator has keys */
export async function writableType(
  name: string,
  { q, keys, call }: Operator,
  remedy: string,
): Promise<TaskType<unknown, unknown>> {
  const type = q.tasks.type(name);
  const { codec, settings } = type.childType.typeContext;
  try {
    if (codec.cipher.encryption === undefined) await settings.verifyPlaintext(call);
    return type;
  } catch (error) {
    if (!isKeyMissing(error)) throw error;
    if (keys !== undefined) return q.tasks.withCodecs(() => new Map([[name, keys]])).type(name);
    const { code, status } = error as QuorateError;
    throw new QuorateError(code, status, `task ${JSON.stringify(name)} is encrypted: ${remedy}`);
  }
}

/** What is known about a value that the operator has no key for. */
export interface Encrypted {
  readonly keyId: string | undefined;
  readonly size: number;
}

/** Returns undefined unless a value that was read from a task or schedule is still encrypted. */
export function asEncrypted(value: unknown): Encrypted | undefined {
  const ciphertext = isUndecoded(value) ? ciphertextOf(value) : undefined;
  return ciphertext === undefined ? undefined : { keyId: keyIdOf(ciphertext), size: ciphertext.length };
}

/** Returns the content of a stored message or key. Bytes that are not encrypted are returned as they are. */
export function decryptBytes(stored: Uint8Array, { keys }: Pick<Operator, "keys">): Uint8Array | Encrypted | "damaged" {
  const text = byteString(stored);
  if (!isCiphertext(text)) return stored;
  const encrypted = { keyId: keyIdOf(text), size: text.length };
  try {
    return encryptionOf(keys)?.decrypt(text) ?? encrypted;
  } catch (error) {
    return isKeyMissing(error) ? encrypted : "damaged";
  }
}

export function schedulesToShow(operator: Operator): Promise<readonly Schedule[]> {
  return operator.q.schedules.listWith((type) => tasksToShow(operator).type(type), operator.call);
}

/** Returns a schedule's input, decrypted if the operator has its key. */
export async function scheduleInput({ task, input }: Schedule, operator: Operator): Promise<unknown> {
  return asEncrypted(input) === undefined ? input : await tasksToShow(operator).type(task).codec.inspect(input);
}
