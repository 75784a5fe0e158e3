/** Skips from one name's keys to the next within the server, which takes one statement for many names. */

import type { CallOptions, GrantedRange } from "../../../client/connection/store.ts";
import { bytesOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Schema } from "../sql/schema.ts";
import type { Caller } from "./status.ts";

const MAX_KEYS = 256;

/** It is not part of the schema, and works on every version. "0" is the character after the slash. */
function queryFor({ id: s }: Schema): string {
  return `WITH RECURSIVE found (key, number) AS (
  (SELECT key, 1 FROM ${s}.kv WHERE key >= $1::bytea AND key < $2::bytea ORDER BY key LIMIT 1)
  UNION ALL
  SELECT next.key, number + 1
  FROM found, position('//'::bytea IN substring(found.key FROM $3::int + 1)) slash, LATERAL (
    SELECT key FROM ${s}.kv WHERE key < $2::bytea AND key >= CASE slash WHEN 0 THEN found.key || decode('00', 'hex')
      ELSE substring(found.key FOR $3::int + slash) || '0'::bytea END
    ORDER BY key LIMIT 1) next
  WHERE number < ${MAX_KEYS})
SELECT ${s}.header(cluster_id, revision, $4::bigint)
  || (SELECT coalesce(string_agg(int4send(length(key)) || key, '' ORDER BY number), '') FROM found)
FROM ${s}.head($4::bigint)`;
}

/** See `DatabaseServer.firstKeys`. */
export async function readFirstKeys(
  store: Caller,
  { key, rangeEnd }: GrantedRange,
  nameAt: number,
  options: CallOptions,
): Promise<{ readonly keys: readonly ByteString[]; readonly more: boolean }> {
  const statement = { name: "first_keys", text: queryFor(store.database.schema), isWrite: false };
  const values = [Buffer.from(bytesOf(key)), Buffer.from(bytesOf(rangeEnd)), nameAt];
  const { body } = await store.call("list names", statement, values, options);
  const keys: ByteString[] = [];
  while (body.hasMore) keys.push(body.byteString(body.int()));
  return { keys, more: keys.length === MAX_KEYS };
}
