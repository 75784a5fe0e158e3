/**
 * Which store coordinates a transaction: a number that is made once in each, and is in all of its transactions' names.
 * No cluster's id: those of etcd follow from addresses, so that two clusters may have the same.
 */

import { Backoff } from "../../connection/backoff.ts";
import { clusterGeneration } from "../../connection/cluster-change.ts";
import { isResponseLost } from "../../connection/no-space.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { getOp, isAbsent, putOp, rangeAt, rangeRequest } from "../../kv/requests.ts";
import { malformed } from "../errors.ts";
import { REALM_KEY } from "./records.ts";

const ID_PATTERN = /^[0-9a-f]{16}$/;

export class CoordinatorId {
  readonly #store: Store;
  #cached: { readonly realm: string; readonly generation: number } | null = null;

  constructor(store: Store) {
    this.#store = store;
  }

  /** Null: this store has not coordinated any. @throws QuorateError `MALFORMED` */
  async read(call?: CallOptions): Promise<string | null> {
    if (this.#cachedId !== null) return this.#cachedId;
    const { kvs } = await this.#store.range(rangeRequest(REALM_KEY), call);
    return kvs[0] === undefined ? null : this.#validateAndCache(kvs[0].value);
  }

  /** Made if there is none. */
  async getOrCreate(call?: CallOptions): Promise<string> {
    if (this.#cachedId !== null) return this.#cachedId;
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
        // If it was made all the same, the next attempt finds it.
        if (!isResponseLost(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }

  /** A cluster that has replaced the old one may have another realm. */
  get #cachedId(): string | null {
    return this.#cached?.generation === clusterGeneration(this.#store) ? this.#cached.realm : null;
  }

  #validateAndCache(value: string): string {
    if (!ID_PATTERN.test(value)) throw malformed(REALM_KEY);
    this.#cached = { realm: value, generation: clusterGeneration(this.#store) };
    return value;
  }
}
