/**
 * MurmurHash3, the 32-bit variant (Austin Appleby, public domain). It is fast, well distributed and
 * platform-independent. It is not cryptographic, and does not resist deliberately chosen collisions.
 */

import * as is from "../../shared/arguments/rules.ts";
import type { PlacementKey } from "./placement.ts";

const encoder = new TextEncoder();
/** A reusable buffer for the UTF-8 encoding of non-ASCII keys. It grows as needed. */
let scratch: Uint8Array = new Uint8Array(1_024);

/**
 * Returns an unsigned 32-bit hash of the key.
 * @param seed an unsigned 32-bit integer; different seeds give independent hashes
 */
export function murmur3(key: PlacementKey, seed: number): number {
  if (typeof key !== "string") return hash(is.textOrBytes(key, "placement", "key"), key.length, seed);
  const asciiHash = hashOfAscii(key, seed);
  if (asciiHash !== NOT_ASCII) return asciiHash;
  const maxBytes = key.length * 3;
  if (scratch.length < maxBytes) scratch = new Uint8Array(maxBytes * 2);
  return hash(scratch, encoder.encodeInto(key, scratch).written, seed);
}

/** Returns an unsigned 53-bit hash of the key, combined from two independent 32-bit hashes. */
export function murmur53(key: PlacementKey, seed: number): number {
  return (murmur3(key, seed) >>> 11) * 2 ** 32 + murmur3(key, ~seed >>> 0);
}

/** Hashes a 32-bit integer. Equivalent to `murmur3` of its four little-endian bytes, without allocating them. */
export function hashUint32(value: number, seed: number): number {
  return finalize(mixWord(seed, value) ^ 4);
}

function hash(bytes: Uint8Array, length: number, seed: number): number {
  let state = seed | 0;
  const alignedLength = length & ~3;
  for (let offset = 0; offset < alignedLength; offset += 4) {
    const word =
      (bytes[offset] as number) |
      ((bytes[offset + 1] as number) << 8) |
      ((bytes[offset + 2] as number) << 16) |
      ((bytes[offset + 3] as number) << 24);
    state = mixWord(state, word);
  }
  let rest = 0;
  for (let offset = length - 1; offset >= alignedLength; offset--) rest = (rest << 8) | (bytes[offset] as number);
  if (length > alignedLength) state ^= scramble(rest);
  return finalize(state ^ length);
}

const NOT_ASCII = -1;

/** Hashes an ASCII string without encoding it first. Returns `NOT_ASCII` for any other string. */
function hashOfAscii(text: string, seed: number): number {
  const { length } = text;
  const alignedLength = length & ~3;
  let state = seed | 0;
  let seenBits = 0;
  for (let offset = 0; offset < alignedLength; offset += 4) {
    const [a, b] = [text.charCodeAt(offset), text.charCodeAt(offset + 1)];
    const [c, d] = [text.charCodeAt(offset + 2), text.charCodeAt(offset + 3)];
    seenBits |= a | b | c | d;
    state = mixWord(state, a | (b << 8) | (c << 16) | (d << 24));
  }
  let rest = 0;
  for (let offset = length - 1; offset >= alignedLength; offset--) {
    const code = text.charCodeAt(offset);
    seenBits |= code;
    rest = (rest << 8) | code;
  }
  if (seenBits > 0x7f) return NOT_ASCII;
  if (length > alignedLength) state ^= scramble(rest);
  return finalize(state ^ length);
}

function mixWord(state: number, word: number): number {
  const next = state ^ scramble(word);
  return (Math.imul((next << 13) | (next >>> 19), 5) + 0xe6546b64) | 0;
}

function scramble(word: number): number {
  const product = Math.imul(word, 0xcc9e2d51);
  return Math.imul((product << 15) | (product >>> 17), 0x1b873593);
}

function finalize(state: number): number {
  let value = state ^ (state >>> 16);
  value = Math.imul(value, 0x85ebca6b);
  value ^= value >>> 13;
  value = Math.imul(value, 0xc2b2ae35);
  return (value ^ (value >>> 16)) >>> 0;
}
