/**
 * Implements `queueMs`, the time within which a task must start. The task gets a key on a lease that expires after that
 * time. The store thus measures the time, and the clocks of different clients are never compared.
 *
 * Tasks with the same timeout share a lease, which is reused for a quarter of the timeout.
 */

import { period } from "../../../../shared/arguments/times.ts";
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import { isResponseLost, noSpaceOf } from "../../../connection/no-space.ts";
import type { CallOptions, Store } from "../../../connection/store.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import { isAbsent, putOp } from "../../../kv/requests.ts";
import type { StagedPut } from "../../../kv/staging.ts";
import { clusterContext } from "../../../session/cluster-context.ts";
import { SharedState } from "../../../session/shared-state.ts";
import { TtlLeases } from "../../../session/ttl-leases.ts";
import { type TaskKeys } from "../state/keys.ts";
import { encodeJson } from "../state/record.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Maximum number of distinct timeouts that get shared leases. Applications typically use only a few. */
const MAX_SHARED_TIMEOUTS = 64;
/** Extra lease time that covers the latency of the write. */
const MARGIN_MS = 1_000;

export class QueueTimeouts {
  readonly #store: Store;
  readonly #keys: TaskKeys;
  readonly #leasesByTimeout = new Map<number, TtlLeases>();

  constructor(store: Store, keys: TaskKeys) {
    this.#store = store;
    this.#keys = keys;
  }

  /**
   * Starts a task's queue timeout. Must be called before the task is submitted. Returns false, without any effect, if
   * the task already exists.
   */
  async start(id: string, ms: number, options: CallOptions): Promise<boolean> {
    period(ms, "tasks.submit", "queueMs plus delayMs");
    const store = this.#store;
    using ctx = clusterContext(store, options);
    const timeoutKey = this.#keys.queueTimeout(id);
    for (;;) {
      const lease = await this.#leasesFor(ms).lease(ctx);
      const request = {
        // If the task has no record, any existing timeout key was left by a failed submission. That key would expire
        // too early, so it is overwritten.
        compare: [isAbsent(this.#keys.record(id))],
        success: [putOp(timeoutKey, encodeJson(ms), lease)],
        failure: [],
      };
      try {
        return (await ctx.race(store.txn(request, ctx.callOptions()))).succeeded;
      } catch (error) {
        // Retry with a new lease if this one has expired or the response was lost. Repeating the write only replaces
        // the key.
        if (!(hasCode(error, "LEASE_NOT_FOUND") || isResponseLost(error)) || ctx.isDone)
          throw noSpaceOf(error) ?? error;
        this.#leasesByTimeout.delete(ms);
      }
    }
  }

  /** Returns the write with which a transaction starts a task's queue timeout at its commit. */
  staged(id: string, ms: number): StagedPut {
    period(ms, "tasks.submit", "queueMs plus delayMs");
    return { key: this.#keys.queueTimeout(id), value: encodeJson(ms), keepMs: ms };
  }

  /** Returns the operation that starts or restarts a task's queue timeout, for a write that changes the task. */
  async startOp(id: string, ms: number, ctx: OperationContext): Promise<RequestOp> {
    return putOp(this.#keys.queueTimeout(id), encodeJson(ms), await this.#leasesFor(ms).lease(ctx));
  }

  /** Drops the current leases. Call it if the lease of a `startOp` no longer exists. */
  retire(): void {
    this.#leasesByTimeout.clear();
  }

  #leasesFor(ms: number): TtlLeases {
    const leases = this.#leasesByTimeout.get(ms) ?? new TtlLeases(this.#store, ms, MARGIN_MS);
    if (this.#leasesByTimeout.size < MAX_SHARED_TIMEOUTS) this.#leasesByTimeout.set(ms, leases);
    return leases;
  }
}

const shared = new SharedState<QueueTimeouts>();

/** Returns the queue timeouts that all of a client's handles of a task type share. */
export function queueTimeoutsOf({ store, type, keys }: TaskTypeContext): QueueTimeouts {
  return shared.get(store, type, () => new QueueTimeouts(store, keys));
}
