/**
 * The participants in a client's transfers: the coordinator's store, a second store, and the simulated databases. All
 * of them hold accounts. A client registers them at startup, so that it can recover transactions that other clients
 * left unfinished.
 */
import { json } from "../../../client/kv/codec.ts";
import { Kv } from "../../../client/kv/kv.ts";
import type { GlobalTransaction } from "../../../transactions/global-transaction.ts";
import { storeParticipant } from "../../../transactions/store/store-participant.ts";
import type { TransactionKvOptions } from "../../../transactions/store/transaction-kv.ts";
import { ThreePhaseRecovery } from "../../../transactions/three-phase/recovery.ts";
import type { ClientContext } from "../recipes/client-context.ts";
import { ACCOUNTS, OTHER_STORE, STORE } from "./history.ts";
import { PrefixedStore } from "./prefixed-store.ts";
import type { SimDatabase } from "./sim-database.ts";
import { type DatabaseCallFaults, SimDatabaseClient } from "./sim-database-client.ts";
import type { Balance } from "./sim-database-state.ts";

/** The accounts of one participant, as seen from within a transaction. */
export interface Accounts {
  /** Reads the given accounts. The list must name either one account or all of them. */
  get(accounts: readonly string[]): Promise<ReadonlyMap<string, Balance>>;
  put(account: string, balance: Balance): Promise<void>;
}

/** The maximum delay before a duplicated database request is delivered. */
const MAX_DUPLICATE_DELAY_MS = 3_000;
const RECORD_DELAY_MS = 60;

export class Participants {
  readonly names: readonly string[];
  readonly #stores: ReadonlyMap<string, Kv<Balance, Balance>>;
  readonly #databases: ReadonlyMap<string, SimDatabaseClient>;

  constructor(ctx: ClientContext) {
    const { incarnation, quorate, shared } = ctx;
    const { annexMs = 0, takeoverMs = 0, threePhase } = shared.plan.transactions ?? {};
    const prefixedStore = Kv.on(new PrefixedStore(quorate.store, () => ctx.sleep(annexMs)));
    this.#stores = new Map([
      [STORE, quorate.kv.namespace(ACCOUNTS).of(json<Balance>())],
      [OTHER_STORE, prefixedStore.namespace(ACCOUNTS).of(json<Balance>())],
    ]);
    const databases = shared.databases.map(
      (database) => new SimDatabaseClient(database.name, incarnation, faultsOf(ctx, database)),
    );
    this.#databases = new Map(databases.map((database) => [database.name, database]));
    this.names = [...this.#stores.keys(), ...this.#databases.keys()];
    quorate.transactions.use(storeParticipant(OTHER_STORE, prefixedStore), ...databases);
    if (threePhase === undefined) return;
    // This standalone recovery uses only the databases, and competes with the recovery that is built into every client.
    const { recoveryMs: sweepMs, callTimeoutMs } = threePhase;
    const { clock, random } = quorate.store;
    new ThreePhaseRecovery({ clock, random }, databases, { sweepMs, takeoverMs, callTimeoutMs }).start();
  }

  of(tx: GlobalTransaction, participant: string, options: TransactionKvOptions): Accounts {
    const database = this.#databases.get(participant);
    if (database !== undefined) return tx.on(database);
    const kv = tx.on(this.#stores.get(participant) as Kv<Balance, Balance>, options);
    return {
      get: async (accounts) => {
        const [account = ""] = accounts;
        const found = accounts.length > 1 ? await kv.range({ prefix: "" }) : [await kv.get(account)];
        return new Map(found.flatMap((entry) => (entry === null ? [] : [[entry.key, entry.value]])));
      },
      put: (account, balance) => kv.put(account, balance),
    };
  }
}

function faultsOf(ctx: ClientContext, database: SimDatabase): DatabaseCallFaults {
  const { random, shared } = ctx;
  const { lost = 0, repeated = 0 } = shared.plan.transactions ?? {};
  return {
    shouldDrop: () => !shared.faultsEnded && random.bernoulli(lost / 2),
    beforeRecordUpdate: async () => {
      if (!shared.faultsEnded && random.bernoulli(0.5)) await ctx.sleep(RECORD_DELAY_MS);
      for (const listener of shared.recordListeners) listener();
    },
    sent: (request) => {
      if (shared.faultsEnded || !random.bernoulli(repeated)) return;
      shared.later(random.between(0, MAX_DUPLICATE_DELAY_MS), () => database.redeliver(request));
    },
  };
}
