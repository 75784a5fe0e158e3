/**
 * Caches checksums of immutable buffers. A log entry is checksummed when it is received, for each peer that it is sent
 * to, and for the disk, each time with a different seed. CRC-32 is linear, so one pass is enough. With P(n) as the CRC
 * of a buffer's first n bytes:
 *
 *     crc(buffer[a..b], seed) = P(b) ^ (P(a) ^ seed) · x^(8(b - a))    modulo the CRC polynomial
 */

type Crc32 = (bytes: Uint8Array, seed: number) => number;

const BLOCKS = 8;
const MIN_CACHED_BYTES = 16 * 1024;
/** Polynomials are bit-reversed: the highest bit is x^0. */
const POLYNOMIAL = 0xedb88320;
const X_TO_THE_8 = 1 << 23;

/**
 * For each immutable buffer, the prefix checksums P(n) at each block boundary and at the end. The list is empty until
 * its first use.
 */
const prefixes: WeakMap<ArrayBufferLike, number[]> = new WeakMap();
/** `powers[i]` is x^(8 · 2^i), modulo the CRC polynomial. */
const powers: number[] = [X_TO_THE_8];

/**
 * Declares that nothing in the underlying buffer will change again, so that `cachedCrc32` may cache its checksums. Has
 * no effect if `bytes` is shorter than `MIN_CACHED_BYTES`.
 */
export function markImmutable(bytes: Uint8Array): Uint8Array {
  if (bytes.length >= MIN_CACHED_BYTES) prefixes.set(bytes.buffer, []);
  return bytes;
}

/**
 * Returns the same value as `crc32(bytes, seed)`, using cached prefix checksums if `bytes` is large and its buffer was
 * marked immutable.
 */
export function cachedCrc32(crc32: Crc32, bytes: Uint8Array, seed: number): number {
  const known = bytes.length < MIN_CACHED_BYTES ? undefined : prefixes.get(bytes.buffer);
  if (known === undefined) return crc32(bytes, seed);
  const { buffer, byteOffset, length } = bytes;
  const size = buffer.byteLength;
  const blockBytes = Math.max(MIN_CACHED_BYTES, Math.ceil(size / BLOCKS));
  const within = (block: number, end: number): number =>
    crc32(new Uint8Array(buffer, block * blockBytes, end - block * blockBytes), known[block] ?? 0);
  if (known.length === 0) {
    known.push(0);
    for (let block = 0; block * blockBytes < size; block++) {
      known.push(within(block, Math.min(size, (block + 1) * blockBytes)));
    }
  }
  const prefix = (end: number): number =>
    end === size || end % blockBytes === 0
      ? (known[Math.ceil(end / blockBytes)] ?? 0)
      : within(Math.floor(end / blockBytes), end);
  return (prefix(byteOffset + length) ^ shift(prefix(byteOffset) ^ seed, length)) >>> 0;
}

/** Multiplies the polynomial `value` by x^(8 · bytes), modulo the CRC polynomial. */
function shift(value: number, bytes: number): number {
  let product = value;
  let power = X_TO_THE_8;
  for (let rest = bytes, bit = 0; rest !== 0; rest >>>= 1, bit++) {
    power = powers[bit] ??= multiply(power, power);
    if ((rest & 1) === 1) product = multiply(power, product);
  }
  return product;
}

function multiply(a: number, b: number): number {
  let product = 0;
  for (let rest = a, term = b; rest !== 0; rest <<= 1) {
    product ^= term & (rest >> 31);
    term = (term >>> 1) ^ (POLYNOMIAL & -(term & 1));
  }
  return product;
}
