import type { CallOptions } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { classify } from "../connection/errors.ts";
import type { Connection, Row } from "../connection/pg.ts";
import type { PostgresStore } from "../store/postgres-store.ts";
import { bytesOf, Reader } from "../store/wire.ts";
import { type InboxRow, rowsOf } from "./table.ts";

/** How long a page may receive nothing. */
const PAGE_TIMEOUT_MS = 60_000;

/** Yields every committed row of the inbox, including those that cannot be moved. The server bounds each page in bytes. */
export async function* allInboxRows(
  { database: { pool, schema }, clock, progress }: PostgresStore,
  options: CallOptions,
): AsyncGenerator<InboxRow, void, undefined> {
  for (let last: string | undefined = "0"; last !== undefined;) {
    using ctx = new OperationContext(clock, { ...options, timeoutMs: PAGE_TIMEOUT_MS });
    const values: readonly string[] = [last];
    const read = (connection: Connection): Promise<readonly Row[]> =>
      connection
        .query(`SELECT ${schema.id}.list_inbox($1)`, values)
        .finally(connection.onData(() => ctx.suspendTimeout(PAGE_TIMEOUT_MS - ctx.remainingMs)));
    const [[page] = []] = await ctx
      .raceKeepingAlive(pool.use(ctx, read))
      .catch((cause: unknown) => Promise.reject(classify(cause, progress.endpoint)));
    const rows = rowsOf(new Reader(bytesOf(page)));
    yield* rows;
    last = rows.at(-1)?.id;
  }
}
