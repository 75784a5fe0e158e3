/**
 * Checksums for the on-disk formats.
 *
 * The algorithm is zlib's CRC-32, which runs at more than 5 GB/s in Node and detects every burst error of up to 32
 * bits. Each checksum is seeded with the location of the data (file and offset), so that valid bytes in the wrong
 * place, from a misdirected write or an earlier use of the file, fail verification.
 */
import { crc32 } from "node:zlib";

/**
 * Returns the CRC-32 of `data` with a 32-bit seed. For the same data, different seeds always give different results.
 */
export function checksum(data: Uint8Array, seed: number): number {
  return crc32(data, seed);
}

/**
 * Mixes a 32-bit value into an order-dependent 32-bit hash. Unlike a CRC it is not linear, so corruption that passes a
 * record's own checksum is unlikely to pass the batch digest as well.
 */
export function mix(hash: number, value: number): number {
  let mixed = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) ^ value;
  mixed = Math.imul(mixed + 0x3c6ef35f, 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return (mixed ^ (mixed >>> 16)) >>> 0;
}
