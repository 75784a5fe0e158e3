import { randomFillSync } from "node:crypto";
import type { Random } from "../../environment.ts";

/** Number of random bytes fetched at once, so that one call to the generator serves many numbers. */
const poolBytes = 4096;

/** Returns a cryptographically secure `Random`, backed by the system's generator. */
export function nodeRandom(): Random {
  const pool = Buffer.allocUnsafeSlow(poolBytes);
  let used = poolBytes;
  /** Returns the offset of `size` unused bytes in the pool. No byte is used twice. */
  const take = (size: number): number => {
    if (used + size > poolBytes) {
      randomFillSync(pool);
      used = 0;
    }
    const at = used;
    used += size;
    return at;
  };
  return {
    uint32: () => pool.readUInt32LE(take(4)),
    uint64: () => pool.readBigUInt64LE(take(8)),
  };
}
