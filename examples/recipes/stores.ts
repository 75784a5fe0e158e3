/** Places each tenant on one of several stores, permanently. Copy this file: docs/operations/scaling.md explains it. */
import { hasCode, put, type Quorate, QuorateError, rendezvous } from "quorate";

const REFRESH_MS = 5_000;
const MAX_CACHED_TENANTS = 100_000;

interface Store {
  readonly id: string;
  readonly address: string;
  readonly weight: number;
}

interface Connection {
  readonly address: string;
  /** The revision of the store's record. */
  readonly revision: number;
  /** Null until the first attempt to connect, and after one that failed. */
  client: Promise<Quorate> | null;
  /** Whether a seal has stopped one of its workers. */
  isSealed?: boolean;
  isClosed?: boolean;
}

/** Keeps the process running when a move seals the store of a worker, or of a queue's or topic's consumer. */
type Supervise = (worker: { readonly ended: Promise<void> }) => void;

/** Opens a new client, starts this process's workers on it, and passes each to `supervise`. `Stores` closes it. */
type Connect = (address: string, id: string, supervise: Supervise) => Promise<Quorate>;

export class Stores implements AsyncDisposable {
  readonly #directory: Quorate["kv"];
  readonly #connect: Connect;
  readonly #connections = new Map<string, Connection>();
  /** A tenant's store never changes, so this cache cannot be stale. */
  readonly #tenants = new Map<string, string>();
  #closing: Promise<unknown> = Promise.resolve();
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  /** Connects to every store that `directory` lists, now or later. It does not wait for them, since one may be down. */
  static async open(directory: Quorate, connect: Connect): Promise<Stores> {
    const stores = new Stores(directory, connect);
    await stores.refresh();
    stores.#refreshLater();
    return stores;
  }

  private constructor(directory: Quorate, connect: Connect) {
    this.#directory = directory.kv.namespace("stores/");
    this.#connect = connect;
  }

  /** Adds a store, or changes its address and weight. With weight 0, it gets no new tenants. */
  async set(id: string, address: string, weight: number = 1): Promise<void> {
    if (!id || !address) throw new Error(`store "${id}" has the address "${address}": pass an ID and an address`);
    if (!Number.isFinite(weight) || weight < 0) throw new Error(`weight is ${weight}: pass 0 or a positive number`);
    await this.#directory.put(`store/${id}`, JSON.stringify({ id, address, weight }));
  }

  /** Returns the client of the tenant's store. Call it for each request, since a store's address can change. */
  async of(tenant: string): Promise<Quorate> {
    const id = await this.locate(tenant);
    if (!this.#connections.has(id)) await this.refresh();
    return await this.#clientOf(id);
  }

  /** Returns the ID of the tenant's store. The hash chooses one only if none is recorded. */
  async locate(tenant: string): Promise<string> {
    const id = this.#tenants.get(tenant) ?? (await this.#directory.get(keyOf(tenant)))?.value;
    if (id === undefined) {
      const chosen = rendezvous((await this.refresh()).filter(({ weight }) => weight > 0)).locate(tenant);
      if (!chosen) throw new Error(`no store accepts the new tenant "${tenant}": set() one with a positive weight`);
      return await this.#record(tenant, chosen.id);
    }
    if (this.#tenants.size > MAX_CACHED_TENANTS) this.#tenants.clear();
    this.#tenants.set(tenant, id);
    return id;
  }

  /** Places a tenant on the given store, for example because its data is already there. */
  async pin(tenant: string, id: string): Promise<void> {
    if (!(await this.#directory.get(`store/${id}`))) throw unknownStore(id);
    const recorded = await this.#record(tenant, id);
    if (recorded !== id) throw new Error(`tenant "${tenant}" is on store "${recorded}", and cannot move to "${id}"`);
  }

  /** Lists the stores, and starts connecting to those that are new, have moved, were sealed or could not be reached. */
  async refresh(): Promise<Store[]> {
    const stores: Store[] = [];
    for await (const { value, revision } of this.#directory.range({ prefix: "store/" })) {
      const store = JSON.parse(value) as Store;
      stores.push(store);
      if (this.#isClosed) continue;
      const { id, address } = store;
      const old = this.#connections.get(id);
      // Reconnecting restarts the workers if the store has been unsealed.
      const isRetry = old?.isSealed === true && old.address === address;
      // Concurrent reads can return out of order.
      if (old === undefined || isRetry || (old.address !== address && old.revision < revision)) {
        if (old !== undefined) this.#disconnect(old);
        this.#connections.set(id, { address, revision, client: null });
      }
      void this.#clientOf(id);
    }
    return stores;
  }

  /** Closes the stores' clients, but not the directory's. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    for (const connection of this.#connections.values()) this.#disconnect(connection);
    await this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Processes that have seen different stores can choose differently. The first write decides for all of them. */
  async #record(tenant: string, id: string): Promise<string> {
    const key = keyOf(tenant);
    await this.#directory.if({ key, exists: false }).then(put(key, id)).commit();
    return await this.locate(tenant);
  }

  #clientOf(id: string): Promise<Quorate> {
    if (this.#isClosed) throw new Error("the stores are closed: call Stores.open() again");
    const connection = this.#connections.get(id);
    if (connection === undefined) throw unknownStore(id);
    if (connection.client === null) {
      const supervise: Supervise = ({ ended }) =>
        void ended.catch((error: unknown) => {
          if (connection.isClosed) return;
          // Any other fatal error still ends the process.
          if (!isSealError(error)) throw error;
          if (!connection.isSealed) console.error(`the workers of store "${id}" have stopped: ${error.message}`);
          connection.isSealed = true;
        });
      connection.client = Promise.resolve().then(() => this.#connect(connection.address, id, supervise));
      connection.client.catch((error: unknown) => {
        connection.client = null;
        console.error(`cannot connect to store "${id}":`, error);
      });
    }
    return connection.client;
  }

  #disconnect(connection: Connection): void {
    connection.isClosed = true;
    this.#closing = Promise.allSettled([this.#closing, connection.client?.then((q) => q.close())]);
  }

  /** A process that only runs workers learns of new stores this way. */
  #refreshLater(): void {
    if (this.#isClosed) return;
    this.#timer = setTimeout(() => {
      void this.refresh()
        .catch((error: unknown) => this.#isClosed || console.error("cannot read the list of stores:", error))
        .then(() => this.#refreshLater());
    }, REFRESH_MS);
  }
}

function isSealError(error: unknown): error is QuorateError {
  return error instanceof QuorateError && hasCode(error.cause, "SEALED");
}

function keyOf(tenant: string): string {
  if (!tenant) throw new Error(`tenant is ${JSON.stringify(tenant)}: pass its name`);
  return `tenant/${tenant}`;
}

function unknownStore(id: string): Error {
  return new Error(`store "${id}" is not in the directory: add it with set()`);
}
