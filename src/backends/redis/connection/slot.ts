/** Hash slots, as the Redis Cluster specification defines them. */

export const SLOT_COUNT = 16_384;

/**
 * Returns a key's hash slot: the CRC-16 (XMODEM) of its hash tag, or of the whole key if it has none, modulo the number
 * of slots.
 */
export function slotOf(key: string): number {
  const open = key.indexOf("{");
  const close = open < 0 ? -1 : key.indexOf("}", open);
  let crc = 0;
  for (const byte of Buffer.from(close > open + 1 ? key.slice(open + 1, close) : key)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = ((crc << 1) ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return crc % SLOT_COUNT;
}
