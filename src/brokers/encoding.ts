/**
 * Encodes and decodes message bodies and headers for brokers. There is no envelope, so native clients can read and
 * write them.
 */

import { reasonOf } from "../client/context/error-message.ts";
import { type Codec, plain } from "../client/kv/codec.ts";
import { callDecode, callEncode } from "../client/kv/codec-calls.ts";
import { invalidArgument } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";
import { decodingError, tombstoneError } from "../work/encryption/message-encryption.ts";

/**
 * Encodes a message body. Bytes are copied, because the caller may reuse its buffer before the message is written.
 * @throws QuorateError `INVALID_ARGUMENT`, or the codec's error
 */
export function encodeBody<In>(codec: Codec<In, unknown>, value: In, call: string, maxBytes: number): Buffer {
  const encoded: unknown = callEncode(codec, value);
  if (typeof encoded !== "string" && !(encoded instanceof Uint8Array)) {
    throw invalidArgument(
      `${call}: the value is of type ${typeof encoded}: pass a string or a Uint8Array, or set { codec: json() }`,
    );
  }
  const body = typeof encoded === "string" ? Buffer.from(is.text(encoded, call, "value")) : Buffer.from(encoded);
  if (body.length > maxBytes) {
    throw invalidArgument(
      `${call}: message is ${body.length} bytes, limit is ${maxBytes}; store the payload externally and send a reference`,
    );
  }
  return body;
}

/**
 * Returns the decoded value or, if decoding fails, the reason to record in the dead letter. A missing body, or the null
 * of a Kafka tombstone, is read as an empty one.
 */
export function decodeBody<Out>(
  codec: Codec<never, Out>,
  body: Uint8Array | null | undefined,
): { readonly value: Out } | { readonly reason: string; readonly error: unknown } {
  try {
    // Codecs other than `plain` get a copy: the handler may modify it, and a retry or dead letter needs the original
    // bytes.
    return { value: callDecode(codec, body && codec.decode === plain.decode ? body : new Uint8Array(body ?? [])) };
  } catch (thrown) {
    const error =
      body === null ? tombstoneError(thrown) : decodingError(codec, Buffer.from(body ?? []).toString("latin1"), thrown);
    return { reason: `the message cannot be read: ${reasonOf(error)}`, error };
  }
}

/** Converts header values to strings. Values other than strings become JSON text. */
export function encodeHeaders(headers: Readonly<Record<string, unknown>> | undefined): Record<string, string> {
  if (headers === undefined) return {};
  return decodeHeaders(Object.entries(headers).filter(([, value]) => value !== undefined));
}

/**
 * Converts received headers to strings. Bytes are read as UTF-8, and other values become JSON text. The last value of a
 * repeated name is used.
 */
export function decodeHeaders(
  entries: Iterable<readonly [string | Uint8Array, unknown]>,
  isInternal?: (name: string) => boolean,
): Record<string, string> {
  const visible: [string, string][] = [];
  for (const [key, value] of entries) {
    const name = headerText(key);
    if (isInternal?.(name) !== true) visible.push([name, headerText(value)]);
  }
  return Object.fromEntries(visible);
}

const lenientUtf8 = new TextDecoder("utf-8", { ignoreBOM: true });

function headerText(value: unknown): string {
  if (typeof value === "string") return value;
  if (value instanceof Uint8Array) return lenientUtf8.decode(value);
  if (typeof value === "bigint") return String(value);
  return JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? String(part) : part)) ?? "";
}
