import type { OperationContext } from "../../../client/context/operation-context.ts";
import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { sendingTypeOf } from "../../../work/tasks/format/task/sending-task.ts";
import { classify } from "../connection/errors.ts";
import { AS_TEXT, type Row } from "../connection/pg.ts";
import { ROW_VERSION } from "../sql/protocol.ts";
import type { PostgresStore } from "../store/postgres-store.ts";

/** Whether the inbox has a row of `tx.send` whose type `isNeeded` accepts. It is also true if the connection has failed. */
export async function mayHaveMessages(
  store: PostgresStore,
  isNeeded: (sendingType: string) => boolean,
  ctx: OperationContext,
): Promise<boolean> {
  try {
    return (await ctx.raceKeepingAlive(outsideTrace(() => pendingSendingTypes(store, ctx)))).some(isNeeded);
  } catch (error) {
    if (ctx.isDone || !isTransient(error)) throw error;
    return true;
  }
}

/**
 * Returns the types `<type>/tx.send` that have a row which a client could move now.
 *
 * No index has the names, because it would slow down every insert. The server therefore tests each row that a client has
 * inserted, without reading its content. The index of the routes skips the rows of the SQL function.
 */
async function pendingSendingTypes(
  { database: { pool, schema }, progress }: PostgresStore,
  ctx: OperationContext,
): Promise<string[]> {
  // A serializable read could make users' transactions fail. The statistics of the table are usually stale.
  const text = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL enable_seqscan = off; SET LOCAL jit = off;
    SELECT DISTINCT name FROM ${schema.id}.inbox
    WHERE version = ${ROW_VERSION} AND route = '' AND retry_at <= now() AND kind = 'task' AND name LIKE '%${sendingTypeOf("")}'`;
  const results = await pool
    .use(ctx, (connection) => connection.send({ text, rowMode: "array", types: AS_TEXT }))
    .catch((cause: unknown) => Promise.reject(classify(cause, progress.endpoint)));
  // Each statement has a result.
  const [, , , { rows }] = results as [unknown, unknown, unknown, { readonly rows: readonly Row[] }];
  return rows.map(([name]) => name ?? "");
}
