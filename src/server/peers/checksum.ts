/**
 * CRC-32 as in zlib, gzip and Ethernet (polynomial 0xEDB88320), computed four bytes at a time (slicing-by-4).
 *
 * A host can pass a faster implementation to the transport. Node's `zlib.crc32` has the same signature and results.
 */

/** Extends the running checksum `seed` with `bytes`. Pass 0 to start a new checksum. */
export type Checksum = (bytes: Uint8Array, seed: number) => number;

/**
 * Four lookup tables of 256 entries in one array. Entry b of table k is the CRC contribution of byte b followed by k
 * more bytes.
 */
const tables: Int32Array<ArrayBuffer> = makeTables();

function makeTables(): Int32Array<ArrayBuffer> {
  const result = new Int32Array(4 * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 1) === 1 ? (crc >>> 1) ^ 0xedb88320 : crc >>> 1;
    result[byte] = crc;
  }
  for (let offset = 256; offset < result.length; offset++) {
    const before = result[offset - 256] ?? 0;
    result[offset] = (before >>> 8) ^ (result[before & 0xff] ?? 0);
  }
  return result;
}

export const crc32: Checksum = (bytes, seed) => {
  let crc = ~seed;
  let offset = 0;
  for (const stop = bytes.length - 3; offset < stop; offset += 4) {
    crc ^=
      (bytes[offset] ?? 0) |
      ((bytes[offset + 1] ?? 0) << 8) |
      ((bytes[offset + 2] ?? 0) << 16) |
      ((bytes[offset + 3] ?? 0) << 24);
    crc =
      (tables[768 + (crc & 0xff)] ?? 0) ^
      (tables[512 + ((crc >>> 8) & 0xff)] ?? 0) ^
      (tables[256 + ((crc >>> 16) & 0xff)] ?? 0) ^
      (tables[crc >>> 24] ?? 0);
  }
  for (; offset < bytes.length; offset++) crc = (crc >>> 8) ^ (tables[(crc ^ (bytes[offset] ?? 0)) & 0xff] ?? 0);
  return ~crc >>> 0;
};
