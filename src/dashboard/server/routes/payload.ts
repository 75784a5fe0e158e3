/**
 * Creates size-limited previews of message bodies and task data. The dashboard does not know the application's codec.
 */

import { isUtf8 } from "node:buffer";
import { StringDecoder } from "node:string_decoder";
import { structured } from "../../../client/codec/index.ts";
import { STRUCTURED_PREFIX } from "../../../client/kv/codec.ts";
import { readable } from "../../../work/display.ts";
import { asEncrypted } from "../../../work/operations.ts";
import { placeholder } from "../encryption.ts";

const MAX_TEXT = 16_384;
const MAX_INDENTED_TEXT = 65_536;
const MAX_BINARY = 1_024;
const MAX_LINE = 200;

export interface Payload {
  readonly text: string;
  readonly format: "text" | "hex";
  /** The size of the whole value in bytes. */
  readonly size: number;
  readonly truncated: boolean;
}

export function previewBytes(value: Uint8Array): Payload {
  const size = value.length;
  const start = Buffer.from(value.subarray(0, MAX_TEXT));
  // A decoder keeps back the start of a character that is cut.
  const text = new StringDecoder().write(start);
  const decoded = text.startsWith(STRUCTURED_PREFIX) ? previewStructured(value) : null;
  if (decoded !== null) return { ...decoded, size };
  if (isUtf8(value) && !/[^\P{Cc}\t\r\n]/u.test(text))
    return { text, format: "text", size, truncated: size > MAX_TEXT };
  const hex = start.toString("hex", 0, MAX_BINARY).replace(/..(?!$)/g, "$& ");
  return { text: hex, format: "hex", size, truncated: size > MAX_BINARY };
}

/** Returns null for undefined. */
export function previewJson(given: unknown, maxText: number = MAX_TEXT): Payload | null {
  if (given === undefined) return null;
  const encrypted = asEncrypted(given);
  if (encrypted !== undefined)
    return { text: placeholder(encrypted), format: "text", size: encrypted.size, truncated: false };
  const value = readable(given) ?? null;
  const compact = JSON.stringify(value);
  const truncated = compact.length > maxText;
  const indented = compact.length > MAX_TEXT ? null : JSON.stringify(value, null, 2);
  // The size of indented text is quadratic in the depth of nesting.
  const text = indented !== null && indented.length <= MAX_INDENTED_TEXT ? indented : cut(compact, maxText);
  return { text, format: "text", size: Buffer.byteLength(compact), truncated };
}

/** Returns the start of a value as one line, or null for undefined. */
export function previewLine(value: unknown): string | null {
  const encrypted = asEncrypted(value);
  if (encrypted !== undefined) return placeholder(encrypted);
  return value === undefined ? null : truncate(JSON.stringify(readable(value) ?? null));
}

export function truncate(text: string, maxLength: number = MAX_LINE): string {
  return text.length <= maxLength ? text : `${cut(text, maxLength)}…`;
}

/** Leaves no half of a surrogate pair. */
function cut(text: string, maxLength: number): string {
  return text.slice(0, maxLength).replace(/\p{Surrogate}$/u, "");
}

/** Returns null if the bytes only start like the output of the structured codec. */
function previewStructured(bytes: Uint8Array): Payload | null {
  try {
    return previewJson(structured().decode(bytes));
  } catch {
    return null;
  }
}
