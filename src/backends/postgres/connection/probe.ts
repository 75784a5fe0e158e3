/** Runs a check of the tables in one round trip, so that a paused client cannot leave its transaction open. */
import type { Connection, Row } from "./pg.ts";

/** The statistics may be out of date, and a serializable read could make the application's transactions fail. */
const BEFORE = ["BEGIN ISOLATION LEVEL READ COMMITTED", "SET LOCAL enable_seqscan = off", "SET LOCAL jit = off"];

/**
 * Returns the rows of one statement as text, and rolls it back.
 * @param settings further `SET LOCAL` commands
 */
export async function probe(
  connection: Connection,
  statement: string,
  settings: readonly string[] = [],
): Promise<readonly Row[]> {
  const text = [...BEFORE, ...settings, statement, "ROLLBACK"].join(";\n");
  try {
    const results = await connection.send({ text, rowMode: "array", types: { getTypeParser: () => String } });
    return (results as readonly { readonly rows: readonly Row[] }[]).at(-2)?.rows ?? [];
  } catch (error) {
    await connection.query("ROLLBACK").catch(() => undefined);
    throw error;
  }
}
