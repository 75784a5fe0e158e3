/**
 * Converts a stored value to the form in which a handle writes: under its first key or, with `decryptOnly`, plain.
 * What the handle cannot read stays as it is. So does a plain value that it refuses, which encryption would make acceptable.
 */

import { hasCode } from "../../../client/context/operation-context.ts";
import { bytesOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { isCiphertext } from "../../encryption/message-encryption.ts";
import { fingerprintOf } from "../../encryption/secrets/headers.ts";
import { valueOf } from "../format/steps/step-format.ts";
import { encodeJson } from "../format/task/record.ts";
import { isCipherError } from "./task-cipher.ts";
import type { TaskCodec } from "./task-codec.ts";
import { ciphertextOf, TEXT } from "./value-envelope.ts";

/** Returns `stored` itself if nothing changes. */
export function reencryptInput(codec: TaskCodec, stored: unknown): unknown {
  if (isCurrent(codec, ciphertextOf(stored))) return stored;
  return unlessUnreadable(stored, () => {
    const { writer } = codec.cipher;
    if (ciphertextOf(stored) === undefined && writer?.allowPlaintext === false) return stored;
    const plain = codec.decrypt(stored, "a value");
    if (writer !== undefined) return { [TEXT]: writer.encrypt(bytesOf(encodeJson(plain))) };
    // In a legacy task, a user's value that looks like a ciphertext is not escaped.
    return ciphertextOf(plain) === undefined ? plain : stored;
  });
}

/** For the JSON of any value but an input. Empty ones are never encrypted. */
export function reencryptValue(codec: TaskCodec, value: ByteString): ByteString {
  if (value === "" || value === "null") return value;
  return unlessUnreadable(value, () => {
    const stored = valueOf({ value });
    const converted = reencryptInput(codec, stored);
    return converted === stored ? value : encodeJson(converted);
  });
}

export function reencryptText(codec: TaskCodec, stored: string): string {
  const { cipher } = codec;
  const ciphertext = isCiphertext(stored) ? stored : undefined;
  if (isCurrent(codec, ciphertext)) return stored;
  const read = (): string => (ciphertext ? cipher.decrypt(ciphertext, "a text") : cipher.readText(stored));
  return unlessUnreadable<string>(stored, () => cipher.storeText(read()));
}

function isCurrent({ cipher: { writer } }: TaskCodec, ciphertext: string | undefined): boolean {
  if (ciphertext === undefined) return writer === undefined;
  return fingerprintOf(ciphertext) === writer?.fingerprints?.[0];
}

export function unlessUnreadable<T>(stored: T, convert: () => T): T {
  try {
    return convert();
  } catch (error) {
    if (isCipherError(error) || hasCode(error, "MALFORMED")) return stored;
    throw error;
  }
}
