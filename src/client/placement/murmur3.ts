/**
 * MurmurHash3, the 32-bit variant (Austin Appleby, public domain): quick, well spread, the same everywhere. It protects
 * against nobody who chooses keys with intent.
 */

import * as is from "../../shared/arguments/rules.ts";
import type { PlacementKey } from "./placement.ts";

const encoder = new TextEncoder();
/** Keys up to a third of this many characters need no memory of their own. */
let scratch: Uint8Array = new Uint8Array(1_024);

/** @param seed unsigned 32-bit; another one gives an independent hash @returns unsigned 32-bit */
export function murmur3(key: PlacementKey, seed: number): number {
  if (typeof key !== "string") return hash(is.textOrBytes(key, "placement", "key"), key.length, seed);
  const asciiHash = hashOfAscii(key, seed);
  if (asciiHash !== NOT_ASCII) return asciiHash;
  const maxBytes = key.length * 3;
  if (scratch.length < maxBytes) scratch = new Uint8Array(maxBytes * 2);
  return hash(scratch, encoder.encodeInto(key, scratch).written, seed);
}

/** An unsigned 53-bit number from two independent hashes. */
export function murmur53(key: PlacementKey, seed: number): number {
  return (murmur3(key, seed) >>> 11) * 2 ** 32 + murmur3(key, ~seed >>> 0);
}

/** The hash of a hash: what a number of 32 bits would have as its four bytes, lowest first, without the bytes. */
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

/** `hash` of a text whose characters are a byte each, without the bytes; NOT_ASCII of any other. */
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
