/** A broker cannot store that a queue or topic is encrypted, so each client remembers that for its own handles. */

import { checkPlaintextCodec, encryptionOf } from "../client/kv/encryption.ts";
import { isCiphertext, plaintextRefused } from "../work/encryption/message-encryption.ts";

/** Encrypted, a reason of this size fits the 4,000 characters that a broker's dead letter keeps. */
export const MAX_SEALED_REASON_BYTES = 2_800;

const encrypted = new WeakMap<object, Set<string>>();

/** Returns its argument, or throws `ENCRYPTION_KEY_MISSING` for plain text if another handle of the client encrypts. */
export type BodyCheck = (body: Buffer) => Buffer;

/** @param description identifies the queue, topic or exchange */
export function bodyCheckFor(client: object, description: string, codec: { readonly encode: object }): BodyCheck {
  checkPlaintextCodec(codec, description);
  const names = encrypted.get(client) ?? new Set<string>();
  encrypted.set(client, names);
  const encryption = encryptionOf(codec);
  if (encryption?.allowPlaintext === false) names.add(description);
  else if (encryption?.decryptOnly) names.delete(description);
  return (body) => {
    if (encryption !== undefined || !names.has(description) || isCiphertext(body.toString("latin1"))) return body;
    throw plaintextRefused(description);
  };
}
