/** Maps names to Redis keys. Clients of different versions must agree on this, so it must never change. */
import { slotOf } from "./connection/slot.ts";

const RESERVED = "quorate:";

/** Returns the key of a primitive other than a lock. Each such primitive has exactly one key. */
export function keyOf(prefix: string, kind: "semaphore" | "election" | "counter" | "rate", name: string): string {
  return `${prefix}${RESERVED}${kind}:${name}`;
}

/**
 * Returns the keys of a lock and of its wait queue, which share a hash slot. The lock's key is its name, unless the
 * name begins with `quorate:`.
 */
export function lockKeys(prefix: string, name: string): { readonly lock: string; readonly queue: string } {
  const escaped = name.startsWith(RESERVED) ? `${RESERVED}lock:${name}` : name;
  const lock = prefix + escaped;
  return { lock, queue: `${prefix}${RESERVED}queue:{${tagFor(lock)}}:${escaped}` };
}

/** Returns a hash tag that selects the slot of `key`. */
function tagFor(key: string): string {
  if (!key.includes("}")) return key;
  return /^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? numericTag(slotOf(key));
}

const numericTags = new Map<number, string>();
let nextNumber = 0;

/**
 * Returns the smallest decimal number that hashes to `slot`. Used for keys such as `a}b`, which have no hash tag and
 * cannot be used as one.
 */
function numericTag(slot: number): string {
  for (;;) {
    const found = numericTags.get(slot);
    if (found !== undefined) return found;
    const tag = String(nextNumber++);
    const tagSlot = slotOf(tag);
    if (!numericTags.has(tagSlot)) numericTags.set(tagSlot, tag);
  }
}
