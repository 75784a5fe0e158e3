/** Connects a store: checks the server, creates the schema, and starts the background work. */

import { OperationContext } from "../../client/context/operation-context.ts";
import { connectWithTimeout } from "../../client/drivers/connect.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { endsWithin } from "../../work/handlers/shutdown.ts";
import { type Durability, durabilityOf, readDurability } from "./connection/durability.ts";
import { classify, IDLE_SESSION_TIMEOUT, remedyFor, sqlStateOf } from "./connection/errors.ts";
import { checkInboxIds } from "./connection/inbox-ids.ts";
import { type Connecting, ensureSchema, versionOf } from "./connection/migrate.ts";
import type { Connection } from "./connection/pg.ts";
import type { Pool } from "./connection/pool.ts";
import { warnIfSealed } from "./connection/seal.ts";
import { checkSubscriptions } from "./connection/subscriptions.ts";
import { type ServerSurvey, surveyServer, surveyTables } from "./connection/survey.ts";
import { diallerFor, type PostgresTarget } from "./connection/target.ts";
import type { PostgresOptions } from "./options.ts";
import { isPublicByUrl, publicSchemaRefused, schemaOf } from "./schema-option.ts";
import { findPending } from "./sql/views/pending-index.ts";
import { DEFAULT_MAX_REQUEST_BYTES } from "./store/check-txn.ts";
import { PendingIndex } from "./store/pending-index.ts";
import { PostgresStore, type PostgresStoreSettings } from "./store/postgres-store.ts";

const MIN_SERVER_VERSION = 14;
const SETUP_ATTEMPTS = 5;
/** How long `connect` waits for the second connection after the checks, and how long that may take to open. */
const SPARE_WAIT_MS = 1_000;
const SPARE_TIMEOUT_MS = 30_000;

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
    listenDialler: listenUrl === undefined ? dialler : await diallerFor(listenUrl, tls, dialler),
    timeoutMs: options.timeoutMs ?? 5_000,
    maxConnections: options.maxConnections ?? 4,
    maxTotalConnections: options.maxTotalConnections ?? Number.POSITIVE_INFINITY,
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
      const { clock, database } = store;
      let spare: Promise<unknown> | undefined;
      const { durability, isPending, compactsNow } = await withReconnect(database.pool, ctx, (connection) => {
        spare ??= openSpare(store);
        const mayCreate = !isPublicByUrl(settings.schema, options.schema);
        return check(connection, store, settings, { clock, ctx, note }, mayCreate);
      });
      if (spare !== undefined)
        await endsWithin(clock, spare, { timeoutMs: Math.min(SPARE_WAIT_MS, ctx.remainingMs / 4) });
      await store.start(ctx, compactsNow);
      const direct = dialler.isDirect === true ? dialler : settings.listenDialler;
      const builder = Number.isFinite(settings.maxTotalConnections) ? null : direct;
      const pendingIndex = isPending ? new PendingIndex(store, settings.schema, builder) : null;
      return { store, durability, pendingIndex, close: () => store.close() };
    } catch (error) {
      await store.close();
      const classified = classify(error, dialler.name);
      // `connectWithTimeout` adds the remedy to a network error.
      throw classified.code === "UNAVAILABLE" && remedyFor(error) === undefined ? error : classified;
    }
  });
}

/** Checks the server and the schema, and creates, upgrades or repairs the latter. */
async function check(
  connection: Connection,
  { clock, guards }: PostgresStore,
  { dialler, schema, historyMs }: PostgresStoreSettings,
  connecting: Connecting,
  mayCreate: boolean,
): Promise<{ readonly durability: Durability; readonly isPending: boolean; readonly compactsNow: boolean }> {
  const server = await surveyServer(connection, schema);
  checkServer(server, dialler.name);
  dialler.isDirect = connection.isOwnSession;
  guards.role = server.role;
  const tables = await surveyTables(connection, schema, server, historyMs);
  if (tables === null && !mayCreate && ((await versionOf(connection, schema)) ?? 0) <= 0) throw publicSchemaRefused();
  warnIfSealed(tables?.seal, schema, clock);
  if (tables?.hasSubscriptions !== false) await checkSubscriptions(connection, schema, clock);
  if (tables === null) await ensureSchema(connection, schema, connecting);
  if (tables?.hasInboxRows !== false) await checkInboxIds(connection, schema, clock, false);
  return {
    isPending: tables?.isIndexPending ?? (await connection.query(findPending(schema))).length > 0,
    durability:
      tables === null
        ? await readDurability(connection)
        : durabilityOf(server.hasFsync, server.standbyNames, tables.standbys),
    compactsNow: tables?.isCompactionOverdue ?? true,
  };
}

/** Opens the second connection during the checks, because a first write needs a lease and a read at the same time. */
async function openSpare({ clock, database, lifetime }: PostgresStore): Promise<void> {
  using ctx = new OperationContext(clock, { timeoutMs: SPARE_TIMEOUT_MS }, lifetime);
  // The call that needs the connection tries again, and reports the failure.
  await database.pool.use(ctx, () => Promise.resolve()).catch(() => undefined);
}

/** Repeats `setUp` if its connection is closed midway, as by `idle_session_timeout` while a starting process is busy. */
async function withReconnect<T>(
  pool: Pool,
  ctx: OperationContext,
  setUp: (connection: Connection) => Promise<T>,
): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    // A replacement runs a statement while it opens, so it can be closed before `setUp` too.
    let wasClosed = attempt > 1;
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

function checkServer({ major, isReadOnly }: ServerSurvey, server: string): void {
  if (major < MIN_SERVER_VERSION) {
    const message = `${server} is version ${major}: Quorate needs ${MIN_SERVER_VERSION} or newer`;
    throw new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message);
  }
  if (isReadOnly) {
    const message = `${server} is a standby, or has default_transaction_read_only set: connect to a writable primary`;
    throw new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message);
  }
}
