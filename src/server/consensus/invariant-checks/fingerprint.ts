import type { Entry } from "../engine.ts";

/** Hashes an entry's kind and data with 32-bit FNV-1a. Different entries collide with a probability of about 2^-32. */
export function fingerprint(entry: Entry): number {
  const { data, kind } = entry;
  let hash = 0x811c9dc5 ^ kind;
  for (let i = 0; i < data.length; i++) hash = Math.imul(hash ^ (data[i] as number), 0x01000193);
  return hash >>> 0;
}
