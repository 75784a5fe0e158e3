/** Links a task to the one that it replaces, with `unique.onConflict: "replace"`. */

import { comparison } from "../../../client/kv/requests.ts";
import type { Compare, KeyValue } from "../../../shared/wire/kv.ts";
import { decodeRecord } from "../format/task/format.ts";
import type { UniqueKey } from "../format/task/record.ts";
import { awaitedAfter } from "../legacy/former-holders.ts";

/** Returns the fields of a holder's successor, and the conditions under which they are right. */
export function planReplacement(
  id: string,
  { key, value, modRevision }: KeyValue,
): { readonly fields: Pick<UniqueKey, "replaces" | "awaits">; readonly compare: readonly Compare[] } {
  const record = decodeRecord(key, value);
  const awaits = record.state === "open" ? awaitedAfter(record) : undefined;
  return { fields: { replaces: id, awaits }, compare: [comparison(key, { modRevision })] };
}
