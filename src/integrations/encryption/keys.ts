/** Validates keys. No error quotes an argument, because a secret may have been passed in the wrong place. */

import { equalBytes, hexToBytes } from "@noble/ciphers/utils.js";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { tagOf } from "../../shared/arguments/describe.ts";

/** A key for `encrypted()`. */
export interface EncryptionKey {
  /** Stored in plain text with each value: 1 to 64 letters, digits, dots, dashes or underscores. */
  readonly id: string;
  /** 32 random bytes, or their base64 or hex encoding, as from `openssl rand -base64 32`. */
  readonly secret: Uint8Array | string;
}

export interface ParsedKey extends EncryptionKey {
  readonly secret: Uint8Array;
}

const SECRET_BYTES = 32;

/**
 * Returns copies of the keys. An ID can have several secrets, so that what a mistyped one has encrypted stays readable.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function parseKeys(keys: unknown): ParsedKey[] {
  if (!Array.isArray(keys) || keys.length === 0) {
    throw invalidArgument("encrypted: keys must be an array of at least one { id, secret }");
  }
  const parsed: ParsedKey[] = [];
  for (const [index, key] of keys.entries()) {
    const name = `encrypted: keys[${index}]`;
    const { id, secret } = Object(key) as Record<string, unknown>;
    if (typeof id !== "string" || !/^[\w.-]{1,64}$/.test(id)) {
      throw invalidArgument(`${name}.id must be a string of 1 to 64 letters, digits, dots, dashes or underscores`);
    }
    if (id === secret) throw invalidArgument(`${name}.id equals its secret, and IDs are not encrypted: choose another`);
    const bytes = parseSecret(secret, `${name}.secret`);
    const earlier = parsed.findIndex((other) => other.id === id && equalBytes(other.secret, bytes));
    if (earlier !== -1) throw invalidArgument(`${name} repeats the ID and the secret of keys[${earlier}]: remove one`);
    parsed.push({ id, secret: bytes });
  }
  return parsed;
}

function parseSecret(secret: unknown, name: string): Uint8Array {
  const refusal = (problem: string): Error =>
    invalidArgument(`${name} ${problem}: pass ${SECRET_BYTES} random bytes, as from "openssl rand -base64 32"`);
  if (secret === undefined || secret === null || secret === "") throw refusal("is missing");
  const bytes = tagOf(secret) === "Uint8Array" ? new Uint8Array(secret as Uint8Array) : decode(secret);
  if (bytes === undefined) throw refusal(`is not a Uint8Array, or the base64 or hex encoding of ${SECRET_BYTES} bytes`);
  if (bytes.length !== SECRET_BYTES) throw refusal(`has ${bytes.length} bytes`);
  if (bytes.every((byte) => byte === 0)) throw refusal("is all zeros");
  return bytes;
}

function decode(secret: unknown): Uint8Array | undefined {
  // A secret from a file usually ends with a newline.
  const text = typeof secret === "string" ? secret.trim() : "";
  if (/^[\da-f]{64}$/i.test(text)) return hexToBytes(text);
  if (!/^[\w+/-]{43}=?$/.test(text)) return undefined;
  return Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (character) => character.charCodeAt(0));
}
