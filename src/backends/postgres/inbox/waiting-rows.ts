import type { CallOptions, WaitingRows } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { classify } from "../connection/errors.ts";
import { AS_TEXT, type Row } from "../connection/pg.ts";
import { ROW_VERSION } from "../sql/protocol.ts";
import type { PostgresStore } from "../store/postgres-store.ts";

/** Starts the `problem` of a row that waits for a limit, and is not invalid. */
export const KEY_IS_FULL = "its key has reached the perKey.maxLength of";
const MAX_ROWS = 10_000;

/** Summarizes, among the oldest rows, those that have a problem, or have waited for a minute for a particular client. */
export async function waitingRows(
  { database: { pool, schema }, clock, progress }: PostgresStore,
  options: CallOptions,
): Promise<WaitingRows[]> {
  const table = `${schema.id}.inbox`;
  // A serializable read of the inbox could make users' transactions fail.
  const text = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    WITH oldest AS (SELECT id, kind, name, problem, CASE
        WHEN starts_with(problem, '${KEY_IS_FULL}') THEN 'key'
        WHEN problem IS NOT NULL THEN 'invalid'
        WHEN created >= now() - interval '1 minute' THEN NULL
        WHEN version <> ${ROW_VERSION} THEN 'version'
        WHEN route <> '' THEN 'type' END AS cause
      FROM ${table} ORDER BY id LIMIT ${MAX_ROWS})
    SELECT json_build_object('kind', kind, 'name', name, 'cause', cause, 'count', count(*), 'id', min(id)::text,
      'problem', (array_agg(problem ORDER BY id))[1], 'isLowerBound', (SELECT count(*) = ${MAX_ROWS} FROM oldest))
    FROM oldest WHERE cause IS NOT NULL GROUP BY kind, name, cause ORDER BY min(id)`;
  using ctx = new OperationContext(clock, options);
  const results = await ctx
    .raceKeepingAlive(pool.use(ctx, (connection) => connection.send({ text, rowMode: "array", types: AS_TEXT })))
    .catch((cause: unknown) => Promise.reject(classify(cause, progress.endpoint)));
  // Each statement has a result.
  const [, { rows }] = results as [unknown, { readonly rows: readonly Row[] }];
  return rows.map(([json]) => ({ ...(JSON.parse(json ?? "") as WaitingRows), table }));
}
