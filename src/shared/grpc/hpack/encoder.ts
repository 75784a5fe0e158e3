/**
 * A stateless HPACK encoder. It uses only static table indexes and literals without indexing, so the peer's dynamic
 * table is never changed (RFC 7541 §6.1, §6.2.2). There are few distinct header blocks, so callers encode them once and
 * reuse them.
 */
import { STATIC_TABLE } from "./static-table.ts";

const INDEXED = 0x80;
const LITERAL = 0x00;

/** Encodes fields as a header block. Names must be lower case, and values must have one character per byte. */
export function encodeBlock(fields: readonly (readonly [name: string, value: string])[]): Uint8Array {
  const bytes: number[] = [];
  for (const [name, value] of fields) {
    const exactIndex = STATIC_TABLE.findIndex((field) => field?.name === name && field.value === value);
    if (exactIndex > 0) {
      writeInteger(bytes, INDEXED, 7, exactIndex);
      continue;
    }
    const index = STATIC_TABLE.findIndex((field) => field?.name === name);
    writeInteger(bytes, LITERAL, 4, Math.max(0, index));
    if (index < 0) writeString(bytes, name);
    writeString(bytes, value);
  }
  return Uint8Array.from(bytes);
}

/**
 * Appends an integer with a prefix of `prefixBits` bits (RFC 7541 §5.1). `first` supplies the remaining high bits of
 * the first byte.
 */
export function writeInteger(bytes: number[], first: number, prefixBits: number, value: number): void {
  const maxPrefix = (1 << prefixBits) - 1;
  if (value < maxPrefix) {
    bytes.push(first | value);
    return;
  }
  bytes.push(first | maxPrefix);
  let rest = value - maxPrefix;
  for (; rest >= 0x80; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80);
  bytes.push(rest);
}

function writeString(bytes: number[], text: string): void {
  writeInteger(bytes, 0, 7, text.length);
  for (let i = 0; i < text.length; i++) bytes.push(text.charCodeAt(i));
}
