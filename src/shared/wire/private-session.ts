/**
 * The lease IDs of the sessions that a standalone embedded member's own process opens. The ID marks them, so the mark is
 * as durable as the lease, and needs no write.
 *
 * The upper half of such an ID is a constant, and the lower half is random. A member never generates one.
 */
import type { LeaseId } from "./kv.ts";

const TAG = 0x5e55_10a7n;

/** Returns the ID for 32 random bits. */
export function privateSessionId(random: number): LeaseId {
  return (TAG << 32n) | BigInt(random);
}

export function isPrivateSession(id: LeaseId): boolean {
  return id >> 32n === TAG;
}
