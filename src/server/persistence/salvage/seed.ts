/** Recovers the checksum seed of a segment whose header is damaged, by running a record's checksum backwards. */
import { decodeRecord, looksLikeHeader, recordHeaderBytes } from "../record.ts";
import { segmentHeaderBytes } from "../segment.ts";

const CRC32_POLYNOMIAL = 0xedb88320;

/** Returns the seed under which the first intact record verifies, or null if there is no intact record. */
export function recoverSegmentSeed(bytes: Buffer): number | null {
  for (let at = segmentHeaderBytes; at + recordHeaderBytes <= bytes.length; at += 8) {
    if (!looksLikeHeader(bytes, at, bytes.length)) continue;
    const recordSeed = seedOfChecksum(bytes.subarray(at + 4, at + recordHeaderBytes), bytes.readUInt32LE(at));
    // Every header verifies under some seed. The data checksum shows whether this seed is the real one.
    const seed = unmix(recordSeed, at / 8);
    if (decodeRecord(bytes, at, bytes.length, seed).type === "record") return seed;
  }
  return null;
}

/** Inverts `checksum`: returns the seed for which the checksum of `data` is `result`. */
function seedOfChecksum(data: Uint8Array, result: number): number {
  let crc = ~result;
  for (const byte of data.toReversed()) {
    for (let bit = 0; bit < 8; bit++) crc = crc < 0 ? ((crc ^ CRC32_POLYNOMIAL) << 1) | 1 : crc << 1;
    crc ^= byte;
  }
  return ~crc >>> 0;
}

/** Inverts `mix`: returns its first argument, given its result and its second argument. */
function unmix(result: number, value: number): number {
  let hash = Math.imul(unshift(result, 16), inverse(0xc2b2ae35));
  hash = Math.imul(unshift(hash, 13), inverse(0x85ebca6b)) - 0x3c6ef35f;
  return unshift(Math.imul(hash ^ value, inverse(0x2c1b3c6d)), 15) >>> 0;
}

/** Finds x from x ^ (x >>> bits), for shifts of 11 bits or more. */
function unshift(value: number, bits: number): number {
  return value ^ ((value ^ (value >>> bits)) >>> bits);
}

/**
 * Returns the inverse of an odd number modulo 2^32, by Newton's method: each step doubles the number of correct bits.
 */
function inverse(odd: number): number {
  let result = odd;
  for (let step = 0; step < 4; step++) result = Math.imul(result, 2 - Math.imul(odd, result));
  return result;
}
