/**
 * Where a program's transfers take place: keys of the coordinator's store, those of another one, and vaults. All have
 * accounts, and a program knows all of them from its first moment on: so it finishes what others have left there.
 */
import { json } from "../../../client/kv/codec.ts";
import { Kv } from "../../../client/kv/kv.ts";
import type { GlobalTransaction } from "../../../client/transactions/global-transaction.ts";
import { storeParticipant } from "../../../client/transactions/store/store-participant.ts";
import type { TransactionKvOptions } from "../../../client/transactions/store/transaction-kv.ts";
import { ThreePhaseRecovery } from "../../../client/transactions/three-phase/recovery.ts";
import type { User } from "../recipes/client-context.ts";
import { ACCOUNTS, OTHER_STORE, STORE } from "./history.ts";
import { AnnexStore } from "./prefixed-store.ts";
import type { Vault } from "./sim-database.ts";
import { type VaultCallFaults, VaultParticipant } from "./sim-database-client.ts";
import type { Balance } from "./sim-database-state.ts";

/** Accounts of one place, as a transaction has them. */
export interface Accounts {
  /** One, or all that there are. */
  get(accounts: readonly string[]): Promise<ReadonlyMap<string, Balance>>;
  put(account: string, balance: Balance): Promise<void>;
}

/** A call to a vault that comes again does so within this time. */
const AGAIN_MS = 3_000;
const RECORD_DELAY_MS = 60;

export class Places {
  readonly names: readonly string[];
  readonly #stores: ReadonlyMap<string, Kv<Balance, Balance>>;
  readonly #vaults: ReadonlyMap<string, VaultParticipant>;

  constructor(user: User) {
    const { life, quorate, stage } = user;
    const { annexMs = 0, takeoverMs = 0, threePhase } = stage.plan.transactions ?? {};
    const annex = Kv.on(new AnnexStore(quorate.store, () => user.sleep(annexMs)));
    this.#stores = new Map([
      [STORE, quorate.kv.namespace(ACCOUNTS).of(json<Balance>())],
      [OTHER_STORE, annex.namespace(ACCOUNTS).of(json<Balance>())],
    ]);
    const vaults = stage.vaults.map((vault) => new VaultParticipant(vault.name, life, faultsOf(user, vault)));
    this.#vaults = new Map(vaults.map((vault) => [vault.name, vault]));
    this.names = [...this.#stores.keys(), ...this.#vaults.keys()];
    quorate.transactions.use(storeParticipant(OTHER_STORE, annex), ...vaults);
    if (threePhase === undefined) return;
    // It knows only the vaults, and competes with the recovery that is built into every client.
    const { recoveryMs: sweepMs, callTimeoutMs } = threePhase;
    const { clock, random } = quorate.store;
    new ThreePhaseRecovery({ clock, random }, vaults, { sweepMs, takeoverMs, callTimeoutMs }).start();
  }

  of(tx: GlobalTransaction, place: string, options: TransactionKvOptions): Accounts {
    const vault = this.#vaults.get(place);
    if (vault !== undefined) return tx.on(vault);
    const kv = tx.on(this.#stores.get(place) as Kv<Balance, Balance>, options);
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

function faultsOf(user: User, vault: Vault): VaultCallFaults {
  const { random, stage } = user;
  const { lost = 0, repeated = 0 } = stage.plan.transactions ?? {};
  return {
    loses: () => !stage.calm && random.chance(lost / 2),
    beforeRecordUpdate: async () => {
      if (!stage.calm && random.chance(0.5)) await user.sleep(RECORD_DELAY_MS);
      for (const listener of stage.recordListeners) listener();
    },
    sent: (request) => {
      if (stage.calm || !random.chance(repeated)) return;
      stage.later(random.between(0, AGAIN_MS), () => vault.hear(request));
    },
  };
}
