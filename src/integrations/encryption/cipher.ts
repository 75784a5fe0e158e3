/** XChaCha20-Poly1305 with a random nonce, in the format of `client/kv/encryption.ts`. The tag also covers the header. */

import { xchacha20poly1305 } from "@noble/ciphers/chacha.js";
import { bytesToHex, randomBytes } from "@noble/ciphers/utils.js";
import { byteStringOf } from "../../client/kv/codec.ts";
import { CIPHERTEXT_PREFIX, type Encryption, keyIdOf, keyMissing } from "../../client/kv/encryption.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { byteString, bytesOf } from "../../shared/wire/byte-string.ts";
import type { ParsedKey } from "./keys.ts";

const VERSION = `${CIPHERTEXT_PREFIX}1:`;
const NONCE_BYTES = 24;
const CHECK_BYTES = 4;

interface Key extends ParsedKey {
  readonly header: string;
}

type Cipher = Required<Pick<Encryption, "fingerprints" | "hasKey" | "encrypt" | "decrypt">>;

/** The first key encrypts. Only closures hold the secrets, so inspection and JSON cannot show them. */
export function cipherOf(parsed: readonly ParsedKey[]): Cipher {
  const keys = parsed.map((key) => ({ ...key, header: headerOf(key.id, key.secret) }));
  const { secret, header } = keys[0] as Key;
  return {
    fingerprints: keys.map((key) => key.header.slice(VERSION.length, -1)),
    hasKey: (ciphertext) => keys.some((key) => ciphertext.startsWith(key.header)),
    encrypt(plaintext) {
      const nonce = randomBytes(NONCE_BYTES);
      const bytes = bytesOf(byteStringOf(plaintext, "the codec's output"));
      const sealed = xchacha20poly1305(secret, nonce, bytesOf(header)).encrypt(bytes);
      return header + btoa(byteString(nonce) + byteString(sealed));
    },
    decrypt(ciphertext) {
      const id = keyIdOf(ciphertext);
      if (id === undefined) throw altered();
      if (!ciphertext.startsWith(VERSION)) throw keyMissing(id, "in a later format: upgrade quorate in this process");
      const key = keys.find((each) => ciphertext.startsWith(each.header)) ?? keys.find((each) => each.id === id);
      if (key === undefined) throw keyMissing(id);
      const plaintext = open(key, ciphertext.slice(key.header.length));
      const isSameKey = ciphertext.startsWith(key.header);
      if (plaintext !== undefined && isSameKey) return plaintext;
      if (plaintext !== undefined || isSameKey || ciphertext[key.header.length - 1] !== ":") throw altered();
      throw keyMissing(
        id,
        "for which this client has a different secret: correct it, or list both in encrypted({ keys })",
      );
    },
  };
}

/** The key check tells a wrong secret, which must not fail any work, from altered data. */
function headerOf(id: string, secret: Uint8Array): string {
  const check = xchacha20poly1305(secret, new Uint8Array(NONCE_BYTES)).encrypt(new Uint8Array(CHECK_BYTES));
  return `${VERSION}${id}:${bytesToHex(check.subarray(0, CHECK_BYTES))}:`;
}

function open({ secret, header }: Key, base64: string): Uint8Array | undefined {
  try {
    const body = atob(base64);
    // `atob` ignores white space and the unused bits of the last character.
    if (btoa(body) !== base64) return undefined;
    const [nonce, sealed] = [bytesOf(body.slice(0, NONCE_BYTES)), bytesOf(body.slice(NONCE_BYTES))];
    return xchacha20poly1305(secret, nonce, bytesOf(header)).decrypt(sealed);
  } catch {
    return undefined;
  }
}

function altered(): QuorateError {
  const message = "the encrypted value was altered or damaged: restore it from a backup, or write it again";
  return new QuorateError("DECRYPTION_FAILED", GrpcStatus.dataLoss, message);
}
