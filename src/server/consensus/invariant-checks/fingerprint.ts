import type { Entry } from "../engine.ts";

/**
 * Hashes an entry's data with 32-bit FNV-1a, seeded with its kind. Different entries can collide, in which case a check
 * misses the difference.
 */
export function fingerprint(entry: Entry): number {
  const { data, kind } = entry;
  let hash = 0x811c9dc5 ^ kind;
  for (let i = 0; i < data.length; i++) hash = Math.imul(hash ^ (data[i] as number), 0x01000193);
  return hash >>> 0;
}
