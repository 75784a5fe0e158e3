/** Recognizes the keys of entity types. `entity/` is not reserved, so any other key under it is the application's. */

import { keyIdOf } from "../../client/kv/encryption.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";

const ENTITY_KEY = /^entity\/.+?\/\/(state\/|call\/|task-call\/|writer\/|secrets\/|format$|format\/)/s;
/** The start of a record, or the hash before a result. */
const PLAIN = /^(?:\{"format":\d+,|[\da-f]{32}\n)/;

export function isOfEntityType({ key, value, lease }: KeyValue): boolean {
  const kind = ENTITY_KEY.exec(key)?.[1];
  if (kind === undefined) return false;
  if (kind === "format") return /^\d+(?: encrypted)?$/.test(value);
  if (kind === "format/") return key.includes("//format/secret/");
  if (kind === "writer/" || kind === "secrets/") return lease !== 0n;
  return isPlainEntityValue(value) || keyIdOf(value) !== undefined;
}

export function isPlainEntityValue(value: ByteString): boolean {
  return PLAIN.test(value);
}

/** Returns the location of the task type that has an entity type's incoming messages, or undefined for any other type. */
export function messagesOf(location: string): string | undefined {
  return location.startsWith("entity/") ? `task/${location.slice("entity/".length)}/sends` : undefined;
}
