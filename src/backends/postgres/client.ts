import { Quorate, type QuorateOptions } from "../../api/quorate.ts";
import { type Capabilities, storeCapabilities } from "../../client/coordination/capabilities.ts";
import { DEFAULT_TTL_MS } from "../../client/session/session.ts";
import { CompletionTable } from "./completion-table.ts";
import { followDurability } from "./connection/durability.ts";
import { InTransaction } from "./in-transaction.ts";
import { allInboxRows } from "./inbox/all-rows.ts";
import { Enqueuer } from "./inbox/enqueuer.ts";
import { Mover } from "./inbox/mover.ts";
import { InboxTable } from "./inbox/table.ts";
import { waitingRows } from "./inbox/waiting-rows.ts";
import type { OpenedStore } from "./open-store.ts";
import type { SqlClient } from "./sql-client.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

/** The full `Quorate` client, on PostgreSQL. */
export class PostgresQuorate extends Quorate {
  /**
   * Two fields follow the server's settings, with a delay of up to 10 s, unless the client is idle.
   * `fenceSurvivesRestart` is true if `fsync` is
   * on. `fenceSurvivesFailover` is true if commits also wait for every standby that is connected or named in
   * `synchronous_standby_names`. It is false with `ANY 1 (a, b)`, although a failover tool that promotes only an
   * up-to-date standby is safe.
   */
  override readonly capabilities: Capabilities;
  readonly #store: PostgresStore;
  readonly #mover: Mover;
  readonly #enqueuer: Enqueuer;

  /** @internal Use `connect`. */
  constructor({ store, durability }: OpenedStore, options: QuorateOptions) {
    super(store, options);
    this.#store = store;
    const table = new InboxTable(store.database);
    const mover = new Mover({ store, table, tasks: this.tasks, lifetime: store.lifetime, pollMs: store.pollMs });
    store.databaseServer.inbox = mover;
    store.databaseServer.inboxRows = (call) => allInboxRows(store, call);
    store.databaseServer.waitingRows = (call) => waitingRows(store, call);
    store.databaseServer.hasCommitted = new CompletionTable(store).hasCommitted;
    store.activity.afterCatchUp = () => mover.catchUp();
    this.#mover = mover;
    this.#enqueuer = new Enqueuer(store, table, mover, this.tasks);
    this.capabilities = {
      ...storeCapabilities(options.sessionTtlMs ?? DEFAULT_TTL_MS),
      database: "postgres",
      ...durability,
    };
    followDurability(store, (found) => Object.assign(this.capabilities, found));
  }

  /** @internal Moves what was committed while no client was connected, so that counts and lists include it. */
  async catchUp(): Promise<this> {
    if (this.#store.poller.hasSeenRows) await this.#mover.catchUp();
    return this;
  }

  /**
   * Returns the operations that take part in the transaction that is open on `client`.
   * @param client one connection to the same database: a `pg` client, an ORM's adapter such as `fromDrizzle(trx, sql)`, or anything with `query(text, values)`
   * @throws QuorateError `INVALID_ARGUMENT` for a pool
   */
  inTransaction(client: SqlClient): InTransaction {
    return new InTransaction(this.#store, this.#enqueuer, client);
  }
}
