/**
 * The ID of the store that coordinates a transaction, called the "realm" in keys and names. It is generated randomly
 * once per store, also per restored copy, and is part of every transaction name. The cluster ID is not suitable, because etcd derives it from
 * addresses and two clusters can have the same one.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import { clusterGeneration } from "../../client/connection/cluster-change.ts";
import { isResponseLost } from "../../client/connection/no-space.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { getOp, isAbsent, putOp, rangeAt, rangeRequest } from "../../client/kv/requests.ts";
import { isCoordinatorId } from "../../shared/wire/coordinator-keys.ts";
import type { KeyValue } from "../../shared/wire/kv.ts";
import { malformed } from "../errors.ts";
import { REALM_KEY } from "./records.ts";

export class CoordinatorId {
  readonly #store: Store;
  #cached: { readonly realm: string; readonly generation: number } | null = null;

  constructor(store: Store) {
    this.#store = store;
  }

  /**
   * Returns the ID, or null if this store has never coordinated a transaction.
   * @throws QuorateError `MALFORMED`
   */
  async read(call?: CallOptions): Promise<string | null> {
    if (this.#cachedId !== null) return this.#cachedId;
    const { kvs } = await this.#store.range(rangeRequest(REALM_KEY), call);
    return this.from(kvs);
  }

  /**
   * Like `read`, for a caller that has read `REALM_KEY` itself.
   * @throws QuorateError `MALFORMED`
   */
  from([kv]: readonly KeyValue[]): string | null {
    if (kv !== undefined) return this.#validateAndCache(kv.value);
    this.#cached = null;
    return null;
  }

  /** Returns the ID, creating it if there is none. */
  async getOrCreate(call?: CallOptions): Promise<string> {
    return this.#cachedId ?? (await this.refresh(call));
  }

  /** Like `getOrCreate`, without the cache. A client cannot always detect that its store was restored. */
  async refresh(call?: CallOptions): Promise<string> {
    const store = this.#store;
    using ctx = new OperationContext(store.clock, call);
    const backoff = new Backoff(store.random);
    const newId = store.random.uint64().toString(16).padStart(16, "0");
    for (;;) {
      try {
        const request = {
          compare: [isAbsent(REALM_KEY)],
          success: [putOp(REALM_KEY, newId)],
          failure: [getOp(REALM_KEY)],
        };
        const { succeeded, responses } = await ctx.race(store.txn(request, ctx.callOptions()));
        return this.#validateAndCache(succeeded ? newId : (rangeAt(responses, 0).kvs[0]?.value ?? ""));
      } catch (error) {
        // If the write was applied although its response was lost, the next attempt reads the ID.
        if (!isResponseLost(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }

  /**
   * The cached ID, or null. The cache is valid for one cluster generation, because a replacement cluster may have a
   * different ID.
   */
  get #cachedId(): string | null {
    return this.#cached?.generation === clusterGeneration(this.#store) ? this.#cached.realm : null;
  }

  #validateAndCache(value: string): string {
    if (!isCoordinatorId(value)) throw malformed(REALM_KEY);
    this.#cached = { realm: value, generation: clusterGeneration(this.#store) };
    return value;
  }
}
