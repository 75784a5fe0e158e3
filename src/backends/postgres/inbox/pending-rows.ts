/**
 * Searches the rows that clients have inserted, and that a client could move now. No index has their names, because it
 * would slow down every insert, so the server tests each. The index of the routes skips the rows of the SQL function.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import { namePrefix } from "../../../client/kv/names.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { TaskKeys } from "../../../work/tasks/format/task/keys.ts";
import { sendingTypeOf, submittingTypeOf } from "../../../work/tasks/format/task/sending-task.ts";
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
    return (await selectTasks(store, "DISTINCT name", `name LIKE '%${sendingTypeOf("")}'`, ctx)).some(isNeeded);
  } catch (error) {
    if (ctx.isDone || !isTransient(error)) throw error;
    return true;
  }
}

/** Returns the task IDs of the relays of `type` with one of the encoded keys. Only the rows of `type` have their content read. */
export function pendingRelays(
  store: PostgresStore,
  type: string,
  limitKeys: readonly ByteString[],
  ctx: OperationContext,
): Promise<string[]> {
  const bytea = (bytes: Buffer): string => `decode('${bytes.toString("hex")}', 'hex')`;
  const isOfType = `convert_to(name, 'UTF8') = ${bytea(Buffer.from(type))}`;
  // The writes begin with their keys as JSON, and the message's has the relay's key as its next segment.
  const backlogs = `"key":${JSON.stringify(new TaskKeys(namePrefix("task", type)).allKeyed).slice(0, -1)}`;
  const from = `position(${bytea(Buffer.from(backlogs, "latin1"))} IN writes) + ${backlogs.length}`;
  const length = 1 + Math.max(...limitKeys.map((key) => key.length));
  const segment = `split_part(encode(substring(writes FROM ${from} FOR ${length}), 'escape'), '/', 1)`;
  const isOfKey = `convert_to(${segment}, 'UTF8') IN (${limitKeys.map((key) => bytea(Buffer.from(key))).join(", ")})`;
  const condition = `name LIKE '%${submittingTypeOf("")}' AND CASE WHEN ${isOfType} THEN ${isOfKey} END`;
  return selectTasks(store, "item_id", condition, ctx);
}

async function selectTasks(
  { database: { pool, schema }, progress }: PostgresStore,
  column: string,
  condition: string,
  ctx: OperationContext,
): Promise<string[]> {
  // A serializable read could make users' transactions fail. The statistics of the table are usually stale.
  const text = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL enable_seqscan = off; SET LOCAL jit = off;
    SELECT ${column} FROM ${schema.id}.inbox
    WHERE version = ${ROW_VERSION} AND route = '' AND retry_at <= now() AND kind = 'task' AND ${condition}`;
  const select = (): Promise<unknown> =>
    pool
      .use(ctx, (connection) => connection.send({ text, rowMode: "array", types: AS_TEXT }))
      .catch((cause: unknown) => Promise.reject(classify(cause, progress.endpoint)));
  const results = await ctx.raceKeepingAlive(outsideTrace(select));
  // Each statement has a result.
  const [, , , { rows }] = results as [unknown, unknown, unknown, { readonly rows: readonly Row[] }];
  return rows.map(([value]) => value ?? "");
}
