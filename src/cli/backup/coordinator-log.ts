/**
 * Sets the transaction coordinator's ID and slots aside in a restore, so that the restored store gets its own ID
 * (`transactions/coordinator/restored-log.ts`). A move does not use this: its source is sealed, and no decision is lost.
 */

import { isCoordinatorId, REALM_KEY, RESTORED, restoredKeyOf } from "../../shared/wire/coordinator-keys.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { SavedKey } from "./format.ts";

/** Yields a backup's keys under the names that they have in the restored store. */
export async function* withCoordinatorLogAside(
  keys: AsyncIterable<SavedKey>,
): AsyncGenerator<SavedKey, void, undefined> {
  // A backup that was merged into its source has left keys with the same names. The newer ones replace them.
  const aside = new Map<ByteString, SavedKey>();
  let realm: string | null = null;
  for await (const saved of keys) {
    // The ID sorts before the slots.
    if (saved.key === REALM_KEY && isCoordinatorId(saved.value)) realm = saved.value;
    const key = realm === null ? saved.key : restoredKeyOf(saved.key, realm);
    if (!key.startsWith(RESTORED)) yield saved;
    else if (key !== saved.key || !aside.has(key)) aside.set(key, { ...saved, key });
  }
  yield* aside.values();
}
