/**
 * HMAC-SHA256 and SHA-256 for signatures. Node's Web Crypto sends each operation to a thread and back, which costs more
 * than hashing a small message, so on Node this file uses `node:crypto`. Both produce the same bytes.
 */
import type * as NodeCrypto from "node:crypto";
import { hexOf, sha256 } from "../sha256.ts";

/** A larger body is hashed on a thread, so that it does not block the event loop. */
const MAX_SYNC_BYTES = 65_536;
const encoder = new TextEncoder();

export interface HmacKey {
  /** Returns the signature in hexadecimal. */
  sign(text: string): string | Promise<string>;
  /**
   * Compares in constant time, to prevent timing attacks.
   * @param hex 64 lowercase hexadecimal digits
   */
  verify(text: string, hex: string): boolean | Promise<boolean>;
}

export function hmacKey(secret: string): HmacKey {
  const node = nodeCrypto();
  if (node === undefined) return webCryptoKey(secret);
  // With plain bytes as the key, each HMAC takes three times as long.
  const key = node.createSecretKey(encoder.encode(secret));
  const sign = (text: string): string => node.createHmac("sha256", key).update(text).digest("hex");
  return { sign, verify: (text, hex) => node.timingSafeEqual(encoder.encode(sign(text)), encoder.encode(hex)) };
}

/** Returns the SHA-256 of a body in hexadecimal. */
export function digestOf(body: Uint8Array): string | Promise<string> {
  const node = body.length <= MAX_SYNC_BYTES ? nodeCrypto() : undefined;
  return node === undefined ? sha256(body) : node.hash("sha256", body, "hex");
}

/** Other runtimes may have only a stub of this module, so they use Web Crypto. */
function nodeCrypto(): typeof NodeCrypto | undefined {
  const isNode = String(globalThis.navigator?.userAgent).startsWith("Node.js");
  return isNode ? globalThis.process?.getBuiltinModule?.("node:crypto") : undefined;
}

function webCryptoKey(secret: string): HmacKey {
  const algorithm = { name: "HMAC", hash: "SHA-256" };
  const key = crypto.subtle.importKey("raw", encoder.encode(secret), algorithm, false, ["sign", "verify"]);
  key.catch(() => undefined);
  return {
    sign: async (text) => hexOf(await crypto.subtle.sign("HMAC", await key, encoder.encode(text))),
    async verify(text, hex) {
      const bytes = new Uint8Array(hex.length / 2);
      for (let i = 0; i < bytes.length; i++) bytes[i] = Number.parseInt(hex.slice(2 * i, 2 * i + 2), 16);
      return await crypto.subtle.verify("HMAC", await key, bytes, encoder.encode(text));
    },
  };
}
