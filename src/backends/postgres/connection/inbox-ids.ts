/** Keeps the inbox's sequence ahead of its rows. Logical replication and `COPY` do not carry a sequence's value. */
import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { Schema } from "../sql/schema.ts";
import { unlessDenied } from "./errors.ts";
import type { Connection } from "./pg.ts";
import { probe } from "./probe.ts";

/** More IDs than other sessions can take between the check and `setval`, which must not lower the sequence. */
const MARGIN = 1_000_000;

/**
 * Advances the sequence if it is behind, or warns if the role may not.
 * @param wasReplaced whether the client knows that the store has just started a new history
 */
export async function checkInboxIds(
  connection: Connection,
  { id: s }: Schema,
  clock: Clock,
  wasReplaced: boolean,
): Promise<void> {
  const reading = probe(
    connection,
    `SELECT (SELECT id FROM ${s}.inbox ORDER BY id DESC LIMIT 1), name, has_sequence_privilege(name, 'SELECT') AND has_sequence_privilege(name, 'UPDATE')
     FROM pg_get_serial_sequence($name$${s}.inbox$name$, 'id') name`,
  );
  const [[highest = null, sequence, maySet] = []] = (await unlessDenied(reading)) ?? [];
  if (highest === null) return;
  if (maySet === "t") {
    const advance = `SELECT setval($1, $2::bigint + ${MARGIN}) FROM ${sequence} WHERE last_value + is_called::int <= $2`;
    await connection.query(advance, [sequence, highest]);
    return;
  }
  if (!wasReplaced) {
    const moved = await connection.query(`SELECT FROM ${s}.meta WHERE history IS DISTINCT FROM ${s}.server_history()`);
    if (moved.length === 0) return;
  }
  // Unlike `nextval`, an insert needs no privilege on the sequence.
  const insert = `INSERT INTO ${s}.inbox (name) VALUES ('') ON CONFLICT DO NOTHING RETURNING id`;
  const inserted = await unlessDenied(probe(connection, insert));
  if (inserted === undefined || BigInt(inserted[0]?.[0] ?? 0) > BigInt(highest)) return;
  const problem = `the sequence ${sequence} is behind the copied rows of ${s}.inbox, so enqueueing in a transaction can fail or overtake them`;
  const remedy = "run quorate migrate as the schema's owner, or grant this role SELECT and UPDATE on the sequence";
  logOf(clock).warnOnce(`${problem}: ${remedy}`, "QUORATE_POSTGRES");
}
