/** Connects a store: checks the server, creates the schema, and starts the background work. */

import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { connectWithTimeout } from "../../drivers/connect.ts";
import { type Durability, readDurability } from "./connection/durability.ts";
import { classify, IDLE_SESSION_TIMEOUT, remedyFor, sqlStateOf } from "./connection/errors.ts";
import { checkInboxIds } from "./connection/inbox-ids.ts";
import { ensureSchema } from "./connection/migrate.ts";
import type { Connection } from "./connection/pg.ts";
import type { Pool } from "./connection/pool.ts";
import { checkSubscriptions } from "./connection/subscriptions.ts";
import { diallerFor, type PostgresTarget } from "./connection/target.ts";
import type { PostgresOptions } from "./options.ts";
import { schemaOf } from "./schema-option.ts";
import { findPending } from "./sql/v4/pending-index.ts";
import { DEFAULT_MAX_REQUEST_BYTES } from "./store/check-txn.ts";
import { PendingIndex } from "./store/pending-index.ts";
import { PostgresStore } from "./store/postgres-store.ts";

const MIN_SERVER_VERSION = 14;
const SETUP_ATTEMPTS = 5;

export interface OpenedStore {
  readonly store: PostgresStore;
  readonly durability: Durability;
  /** Set if an upgrade has left an index to build. The caller decides whether to start it. */
  readonly pendingIndex: PendingIndex | null;
}

/** @param options already validated */
export async function openStore(target: PostgresTarget, options: PostgresOptions): Promise<OpenedStore> {
  const { tls, listenUrl } = options;
  const dialler = await diallerFor(target, tls);
  const settings = {
    dialler,
    schema: schemaOf(target, options.schema),
    listenDialler: listenUrl === undefined ? dialler : await diallerFor(listenUrl, tls),
    timeoutMs: options.timeoutMs ?? 5_000,
    maxConnections: options.maxConnections ?? 4,
    eagerConnections: options.eagerConnections ?? false,
    maxRequestBytes: options.maxRequestBytes ?? DEFAULT_MAX_REQUEST_BYTES,
    pollMs: options.pollMs ?? 50,
    idleTimeoutMs: options.idleTimeoutMs ?? 10_000,
    historyMs: options.historyMs ?? 300_000,
    guardTimeoutMs: options.guardTimeoutMs ?? 10_000,
  };
  return await connectWithTimeout(dialler.name, options, async (ctx, note) => {
    const store = new PostgresStore(settings);
    try {
      const { durability, isPending } = await withReconnect(store.database.pool, ctx, async (connection) => {
        await checkServer(connection, dialler.name);
        dialler.isDirect = await connection.isDirect();
        if (dialler.isDirect) await connection.limitStalls();
        await checkSubscriptions(connection, settings.schema, store.clock);
        await ensureSchema(connection, settings.schema, { clock: store.clock, ctx, note });
        await checkInboxIds(connection, settings.schema, store.clock, false);
        await store.guards.readRole(connection);
        const pending = await connection.query(findPending(settings.schema));
        return { durability: await readDurability(connection), isPending: pending.length > 0 };
      });
      await store.start(ctx);
      const direct = dialler.isDirect === true ? dialler : settings.listenDialler;
      const pendingIndex = isPending ? new PendingIndex(store, settings.schema, direct) : null;
      return { store, durability, pendingIndex, close: () => store.close() };
    } catch (error) {
      await store.close();
      const classified = classify(error, dialler.name);
      // `connectWithTimeout` adds the remedy to a network error.
      throw classified.code === "UNAVAILABLE" && remedyFor(error) === undefined ? error : classified;
    }
  });
}

/** Repeats `setUp` if its connection is closed midway, as by `idle_session_timeout` while a starting process is busy. */
async function withReconnect<T>(
  pool: Pool,
  ctx: OperationContext,
  setUp: (connection: Connection) => Promise<T>,
): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    let wasClosed = false;
    try {
      return await pool.use(ctx, (connection) =>
        setUp(connection).catch((error: unknown) => {
          wasClosed = !connection.isOpen || sqlStateOf(error) === IDLE_SESSION_TIMEOUT;
          throw error;
        }),
      );
    } catch (error) {
      if (!wasClosed || ctx.isDone || attempt === SETUP_ATTEMPTS) throw error;
    }
  }
}

async function checkServer(connection: Connection, server: string): Promise<void> {
  const [[version, isReadOnly] = []] = await connection.query(
    "SELECT current_setting('server_version_num'), current_setting('transaction_read_only')",
  );
  const major = Math.floor(Number(version) / 10_000);
  if (major < MIN_SERVER_VERSION) {
    const message = `${server} is version ${major}: Quorate needs ${MIN_SERVER_VERSION} or newer`;
    throw new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message);
  }
  if (isReadOnly === "on") {
    const message = `${server} is a standby, or has default_transaction_read_only set: connect to a writable primary`;
    throw new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message);
  }
}
