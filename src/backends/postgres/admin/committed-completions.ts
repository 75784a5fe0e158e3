/**
 * Copies what the table `completion` knows into the stored results of `tx.complete`. A backup has only keys, so its
 * workers would otherwise take a committed transaction for a rollback, and repeat it.
 */
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { type Completion, decodeItem, encodeItem, PATHS } from "../../../work/tasks/format/steps/step-format.ts";
import { byteaArray, bytesOf } from "../store/wire.ts";
import type { AdminConnection } from "./admin-connection.ts";

/** @param connection has the snapshot from which `page` was read */
export async function markCommitted(
  connection: AdminConnection,
  page: readonly KeyValue[],
): Promise<readonly KeyValue[]> {
  const candidates = page.map(({ key }) => key).filter((key) => key.includes(PATHS.completions));
  if (candidates.length === 0) return page;
  const table = `${connection.schema.id}.completion`;
  // An old schema lacks the table, and a role for backups may not have been granted it.
  const [[isReadable] = []] = await connection.query("SELECT has_table_privilege(to_regclass($1), 'SELECT')", [table]);
  if (isReadable !== "t") return page;
  const rows = await connection.query(
    `SELECT key FROM ${table} WHERE digest = ANY (ARRAY(SELECT sha256(unnest($1::bytea[]))))`,
    [byteaArray(candidates)],
  );
  const committed = new Set(rows.map(([key]) => bytesOf(key).toString("latin1")));
  return page.map((kv) =>
    committed.has(kv.key)
      ? { ...kv, value: encodeItem({ ...decodeItem<Completion>(kv.key, kv.value), isCommitted: true }) }
      : kv,
  );
}
