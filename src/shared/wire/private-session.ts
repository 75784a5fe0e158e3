/**
 * The lease IDs of the sessions that a standalone embedded member's own process opens. The ID marks them, so the mark is
 * as durable as the lease, needs no write and is invisible to older releases.
 *
 * The upper half of such an ID is a constant, and the lower half is random. A member never generates one.
 */
import type { ByteString, LeaseId } from "./kv.ts";

const TAG = 0x5e55_10a7n;

/** Returns the ID for 32 random bits. */
export function privateSessionId(random: number): LeaseId {
  return (TAG << 32n) | BigInt(random);
}

export function isPrivateSession(id: LeaseId): boolean {
  return id >> 32n === TAG;
}

/** The prefixes under which a key on a session may be named after something other than that session. */
const NAMED_OBJECT = /^(barrier|election|files|group|queue|saga|semaphore|service|snowflake|task|tcc|topic)\/.+\/\//s;

/**
 * Returns a test for the keys that the library attaches to the session `id`, such as lock holders, claims, registrations
 * and write markers. Any other key on the session is the application's. The test goes by the key's name, so that it also
 * works on data of earlier releases.
 */
export function libraryKeysOf(id: LeaseId): (key: ByteString) => boolean {
  const hex = id.toString(16);
  // A lock or election with a custom prefix has only the first form.
  const ofSession = new RegExp(`${hex}\\.\\d+$|//writer/${hex}$|^txn/owner/${hex}$|^session/${hex}(/files/\\d+)?$`);
  return (key) => ofSession.test(key) || NAMED_OBJECT.test(key);
}
