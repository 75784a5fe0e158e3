/** The keys of the transaction coordinator's log that a member's recovery renames. The client library writes them. */
import type { ByteString } from "./kv.ts";

export const REALM_KEY: ByteString = "txn/realm";
export const SLOTS: ByteString = "txn/slot/";
export const RESTORED: ByteString = "txn/restored/";

const ID_PATTERN = /^[0-9a-f]{16}$/;

export function isCoordinatorId(value: string): boolean {
  return ID_PATTERN.test(value);
}

export function restoredRealmKey(realm: string): ByteString {
  return `${RESTORED}${realm}`;
}

export function restoredSlotKey(realm: string, slot: string): ByteString {
  return `${RESTORED}${realm}/slot/${slot}`;
}

/** Returns the name that a key has once the log of `realm` is set aside. */
export function restoredKeyOf(key: ByteString, realm: string): ByteString {
  if (key === REALM_KEY) return restoredRealmKey(realm);
  return key.startsWith(SLOTS) ? restoredSlotKey(realm, key.slice(SLOTS.length)) : key;
}
