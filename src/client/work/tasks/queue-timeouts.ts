/**
 * How long a task may wait until it is begun: a key on a lease, that is gone when the time is over. So the store counts the
 * time, and no two programs' clocks are compared.
 *
 * Tasks that may wait as long share a lease, which is used for a quarter of that time.
 */

import { period } from "../../../shared/arguments/times.ts";
import { isResponseLost, noSpaceOf } from "../../connection/no-space.ts";
import type { CallOptions, Store } from "../../connection/store.ts";
import { hasCode } from "../../context/operation-context.ts";
import { isAbsent, putOp } from "../../kv/requests.ts";
import { clusterContext } from "../../session/cluster-context.ts";
import { TtlLeases } from "../../session/ttl-leases.ts";
import { encodeJson, type TaskKeys } from "./record.ts";

/** Programs give few different times; of more than these no lease is shared. */
const MAX_SHARED_TIMEOUTS = 64;
/** A write is under way for a while. */
const MARGIN_MS = 1_000;

export class QueueTimeouts {
  readonly #store: Store;
  readonly #keys: TaskKeys;
  readonly #leasesByTimeout = new Map<number, TtlLeases>();

  constructor(store: Store, keys: TaskKeys) {
    this.#store = store;
    this.#keys = keys;
  }

  /** Before the task is submitted; of one that is there already, nothing changes. */
  async start(id: string, ms: number, options: CallOptions): Promise<void> {
    period(ms, "tasks.submit", "queueMs plus delayMs");
    const store = this.#store;
    using ctx = clusterContext(store, options);
    const timeoutKey = this.#keys.queueTimeout(id);
    for (;;) {
      const lease = await this.#leasesFor(ms).lease(ctx);
      const request = {
        // One that is there is of a submit that came to nothing: its time began before this one's.
        compare: [isAbsent(this.#keys.record(id))],
        success: [putOp(timeoutKey, encodeJson(ms), lease)],
        failure: [],
      };
      try {
        await ctx.race(store.txn(request, ctx.callOptions()));
        return;
      } catch (error) {
        // Not in time: with another lease. One whose answer was lost is not put twice.
        if (!(hasCode(error, "LEASE_NOT_FOUND") || isResponseLost(error)) || ctx.isDone)
          throw noSpaceOf(error) ?? error;
        this.#leasesByTimeout.delete(ms);
      }
    }
  }

  #leasesFor(ms: number): TtlLeases {
    const leases = this.#leasesByTimeout.get(ms) ?? new TtlLeases(this.#store, ms, MARGIN_MS);
    if (this.#leasesByTimeout.size < MAX_SHARED_TIMEOUTS) this.#leasesByTimeout.set(ms, leases);
    return leases;
  }
}
