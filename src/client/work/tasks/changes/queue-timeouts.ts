/**
 * Implements `queueMs`, the time within which a task must start. The task gets a key on a lease that expires after that
 * time. The store thus measures the time, and the clocks of different clients are never compared.
 *
 * Tasks with the same timeout share a lease, which is reused for a quarter of the timeout.
 */

import { period } from "../../../../shared/arguments/times.ts";
import { isResponseLost, noSpaceOf } from "../../../connection/no-space.ts";
import type { CallOptions } from "../../../connection/store.ts";
import { hasCode, type OperationContext } from "../../../context/operation-context.ts";
import type { StagedPut } from "../../../kv/staging.ts";
import { clusterContext } from "../../../session/cluster-context.ts";
import { patiently } from "../../../session/preliminary-request.ts";
import { SharedState } from "../../../session/shared-state.ts";
import { TtlLeases } from "../../../session/ttl-leases.ts";
import type { Deadline } from "../state/events.ts";
import { encodeJson } from "../state/record.ts";
import { absentTask } from "../state/stage.ts";
import { changeOf, commit } from "../store/stored-task.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** Maximum number of distinct timeouts that get shared leases. Applications typically use only a few. */
const MAX_SHARED_TIMEOUTS = 64;
/** Extra lease time that covers the latency of the write. */
const MARGIN_MS = 1_000;

export class QueueTimeouts {
  readonly #typeContext: TaskTypeContext;
  readonly #leasesByTimeout = new Map<number, TtlLeases>();

  constructor(typeContext: TaskTypeContext) {
    this.#typeContext = typeContext;
  }

  /**
   * Starts a task's queue timeout. Must be called before the task is submitted. Returns false, without any effect, if
   * the task already exists.
   */
  async start(id: string, ms: number, options: CallOptions): Promise<boolean> {
    period(ms, "tasks.submit", "queueMs plus delayMs");
    const typeContext = this.#typeContext;
    using ctx = clusterContext(typeContext.store, options);
    for (;;) {
      // If the task has no record, any existing timeout key was left by a failed submission. That key would expire too
      // early, so it is overwritten.
      const event = { type: "setDeadline", deadline: await this.deadline(ms, ctx) } as const;
      const change = changeOf(typeContext, absentTask(typeContext, id), event);
      try {
        return change !== null && (await patiently(typeContext.store, ctx, () => commit(typeContext, [change], ctx)));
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
    return { key: this.#typeContext.keys.queueTimeout(id), value: encodeJson(ms), keepMs: ms };
  }

  /** Returns a deadline that ends `ms` from now. */
  async deadline(ms: number, ctx: OperationContext): Promise<Deadline> {
    return { ms, lease: await this.#leasesFor(ms).lease(ctx) };
  }

  /** Drops the current leases. Call it if the lease of a deadline no longer exists. */
  retire(): void {
    this.#leasesByTimeout.clear();
  }

  #leasesFor(ms: number): TtlLeases {
    const leases = this.#leasesByTimeout.get(ms) ?? new TtlLeases(this.#typeContext.store, ms, MARGIN_MS);
    if (this.#leasesByTimeout.size < MAX_SHARED_TIMEOUTS) this.#leasesByTimeout.set(ms, leases);
    return leases;
  }
}

const shared = new SharedState<QueueTimeouts>();

/** Returns the queue timeouts that all of a client's handles of a task type share. */
export function queueTimeoutsOf(typeContext: TaskTypeContext): QueueTimeouts {
  return shared.get(typeContext.store, typeContext.type, () => new QueueTimeouts(typeContext));
}
