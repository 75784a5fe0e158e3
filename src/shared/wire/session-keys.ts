/** Tells the library's keys on a session from the application's. A new kind of key on a session must match here. */
import type { ByteString, LeaseId } from "./kv.ts";

/** The prefixes under which a key on a session may be named after something other than that session. */
const NAMED_OBJECT =
  /^(barrier|election|files|group|partitions|queue|saga|semaphore|service|snowflake|task|tcc|topic)\/.+\/\//s;

/**
 * Returns a test for the keys that the library attaches to the session `id`, such as lock holders, claims, registrations
 * and write markers. Any other key on the session is the application's. The test goes by the key's name, so that it also
 * works on data of earlier releases.
 */
export function libraryKeysOf(id: LeaseId): (key: ByteString) => boolean {
  const hex = id.toString(16);
  // A lock or election with a custom prefix has only the first form.
  const ofSession = new RegExp(
    `${hex}\\.\\d+$|//(writer|result)/${hex}$|^txn/owner/${hex}$|^session/${hex}(/files/\\d+)?$`,
  );
  return (key) => ofSession.test(key) || NAMED_OBJECT.test(key);
}
