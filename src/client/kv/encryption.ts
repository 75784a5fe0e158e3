/**
 * What the library knows of `quorate/encryption`, which it does not import. A ciphertext is ASCII that JSON does not escape:
 *
 *     quorate.enc:1:<key ID>:<key check>:<base64 of nonce, encrypted bytes and tag>
 *
 * Later versions must keep the first three fields, so that key IDs can be found without a key.
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { Codec, Encoded } from "./codec.ts";

export const CIPHERTEXT_PREFIX = "quorate.enc:";
const HEADER = /^quorate\.enc:\d{1,4}:([\w.-]{1,64}):/;

/** On a codec's `encode` function, holds its `Encryption`. It is global, because the codec can come from another copy of the package. */
export const ENCRYPTION: unique symbol = Symbol.for("quorate.encryption");

export interface Encryption {
  /** The codec whose output is encrypted, without its schema, or undefined if none was given. */
  readonly format: Codec<unknown> | undefined;
  /** Whether values that are not encrypted are accepted. */
  readonly allowPlaintext: boolean;
  /** Whether values are written plain. It implies `allowPlaintext`. `encrypt` ignores it, so writers use `forWriting`. */
  readonly decryptOnly?: boolean;
  /** `<key ID>:<key check>` of each key, in order. */
  readonly fingerprints: readonly string[];
  /** Whether plain values are accepted, but no option names their codec. */
  readonly lacksPlaintextCodec?: boolean;
  /** Checks only the header. */
  hasKey(ciphertext: string): boolean;
  encrypt(plaintext: Encoded): string;
  /** @throws QuorateError `ENCRYPTION_KEY_MISSING`, `DECRYPTION_FAILED` */
  decrypt(ciphertext: string): Uint8Array;
}

/** Returns undefined unless the codec is from `encrypted()`. */
export function encryptionOf(codec: { readonly encode: object } | undefined): Encryption | undefined {
  const encode: { readonly [ENCRYPTION]?: Encryption } | undefined = codec?.encode;
  return encode?.[ENCRYPTION];
}

/** Returns undefined if new values are stored plain. */
export function forWriting(encryption: Encryption | undefined): Encryption | undefined {
  return encryption?.decryptOnly ? undefined : encryption;
}

/** Returns undefined unless the text starts like a ciphertext. */
export function keyIdOf(text: string): string | undefined {
  return HEADER.exec(text)?.[1];
}

export function keyMissing(
  id: string,
  problem = "which this client lacks: add it to encrypted({ keys })",
): QuorateError {
  const message = `the value is encrypted with the key ${JSON.stringify(id)}, ${problem}`;
  return new QuorateError("ENCRYPTION_KEY_MISSING", GrpcStatus.failedPrecondition, message);
}

export function notEncrypted(name: string): QuorateError {
  const message = `${name} is not encrypted: write it with the codec, or accept it with encrypted({ allowPlaintext: true })`;
  return new QuorateError("NOT_ENCRYPTED", GrpcStatus.failedPrecondition, message);
}

/**
 * Queues, topics and keys hold text by default, but the default of `encrypted()` is JSON, and a stored `123` can be either.
 * @throws QuorateError `INVALID_ARGUMENT` if plain values are accepted, and no option names their codec
 */
export function checkPlaintextCodec(codec: { readonly encode: object }, description: string): void {
  if (encryptionOf(codec)?.lacksPlaintextCodec) throw plaintextCodecMissing(description);
}

export function plaintextCodecMissing(description: string): QuorateError {
  return invalidArgument(
    `${description}: with decryptOnly or allowPlaintext, the codec cannot tell whether plain values are text or JSON: in encrypted(), set codec to text or json(), or set plaintextCodec instead if values are already encrypted`,
  );
}
