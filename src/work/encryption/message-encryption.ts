/** What the queues and topics of all backends do for a codec from `encrypted()`, besides encoding values with it. */

import { messageOf } from "../../client/context/error-message.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { bytes, type Codec, text } from "../../client/kv/codec.ts";
import { ENCRYPTION, type Encryption, encryptionOf, keyIdOf, keyMissing } from "../../client/kv/encryption.ts";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { byteString } from "../../shared/wire/byte-string.ts";

/** How long a consumer leaves a message whose key it lacks. */
export const MISSING_KEY_DELAY_MS = 5_000;

/** The codec may come from another copy of the package, so the error's class says nothing. */
export function isKeyMissing(error: unknown): boolean {
  return (error as { readonly code?: unknown } | null)?.code === "ENCRYPTION_KEY_MISSING";
}

/** @param source describes the queue or consumer group */
export function warnKeyMissing(clock: Clock, source: string, error: unknown): void {
  const message = `${source}: messages wait without using an attempt, because ${messageOf(error)}`;
  logOf(clock).warnOnce(message, "QUORATE_ENCRYPTION_KEY_MISSING");
}

function isNotEncrypted(error: unknown): boolean {
  return (error as { readonly code?: unknown } | null)?.code === "NOT_ENCRYPTED";
}

const TOMBSTONE_REMEDY = "in encrypted(), set allowPlaintext: true and a plaintextCodec that accepts empty input";
const TOMBSTONE_REFUSED = `a tombstone has no value, so it is not encrypted: ${TOMBSTONE_REMEDY}`;

/** Returns what a codec's error means for a tombstone, for which `allowPlaintext` alone is no remedy. */
export function tombstoneError(error: unknown): unknown {
  if (hasCode(error, "NOT_JSON")) {
    const message =
      "it is a tombstone, which has no value to parse as JSON: to handle deletions, use a codec that accepts empty input";
    return new QuorateError(error.code, error.status, message, { cause: error });
  }
  if (!isNotEncrypted(error)) return error;
  return new QuorateError("NOT_ENCRYPTED", GrpcStatus.failedPrecondition, TOMBSTONE_REFUSED);
}

/** @param error why a message has become a dead letter */
export function warnIfNotEncrypted(clock: Clock, source: string, error: unknown): void {
  if (!isNotEncrypted(error)) return;
  const message =
    messageOf(error) === TOMBSTONE_REFUSED
      ? `${source}: tombstones become dead letters: ${TOMBSTONE_REMEDY}; replay one only if its key has no newer message`
      : `${source}: plain messages become dead letters: set allowPlaintext: true in encrypted(), and replay them`;
  logOf(clock).warnOnce(message, "QUORATE_NOT_ENCRYPTED");
}

/**
 * Returns the stored form of a dead letter's reason, which often quotes the value. A plain reason that looks like a
 * ciphertext gets a trailing space, so that no reader decrypts it.
 * @param maxBytes shortens the reason first, because a shortened ciphertext is unreadable
 */
export function sealReason(
  encryption: Encryption | undefined,
  reason: string,
  maxBytes: number = 3 * reason.length,
): string {
  if (encryption === undefined || encryption.decryptOnly) return isCiphertext(reason.trimEnd()) ? `${reason} ` : reason;
  const encoded = new Uint8Array(maxBytes);
  return encryption.encrypt(encoded.subarray(0, new TextEncoder().encodeInto(reason, encoded).written));
}

/** Returns the stored form, which names its key, if it cannot be decrypted. */
export function openReason(encryption: Encryption | undefined, stored: string): string {
  if (stored.endsWith(" ") && isCiphertext(stored.trimEnd())) return stored.slice(0, -1);
  try {
    return encryption === undefined ? stored : text.decode(encryption.decrypt(stored));
  } catch {
    return stored;
  }
}

export function isCiphertext(payload: string): boolean {
  return keyIdOf(payload) !== undefined && /^[\w.:+/=-]+$/.test(payload);
}

export function plaintextRefused(description: string): Error {
  const message = `${description} is encrypted, and accepts no plain text: write with its encrypted() codec`;
  return new QuorateError("ENCRYPTION_KEY_MISSING", GrpcStatus.failedPrecondition, message);
}

/** Returns what a codec's error means. A ciphertext is not JSON, but it is no dead letter either. */
export function decodingError(codec: { readonly encode: object }, payload: string, error: unknown): unknown {
  const lacksKeys = hasCode(error, "NOT_JSON") && encryptionOf(codec) === undefined && isCiphertext(payload);
  return lacksKeys ? keyMissing(keyIdOf(payload) ?? "") : error;
}

/** Like `bytes`, for a handle that is meant to receive ciphertexts too. */
export const RAW: Codec<Uint8Array> = { ...bytes };

/** Returns the codec for `raw()`. That of an encrypted queue or topic copies ciphertexts, and refuses other values. */
export function rawCodecOf(codec: { readonly encode: object }, description: string): Codec<Uint8Array> {
  const encryption = encryptionOf(codec);
  if (encryption === undefined) return RAW;
  const encode = (value: Uint8Array): Uint8Array => {
    if (encryption.allowPlaintext || (value instanceof Uint8Array && isCiphertext(byteString(value)))) return value;
    throw plaintextRefused(description);
  };
  return { ...bytes, encode: Object.defineProperty(encode, ENCRYPTION, { value: encryption }) };
}
