/** Implements locks and elections with the Leases of one namespace. */

import { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import { isRetryable, type OperationContext } from "../../client/context/operation-context.ts";
import type { Capabilities, ElectedLeader } from "../../client/coordination/interfaces.ts";
import type { Backend, ElectionDriver, LeaderClaim, LockDriver } from "../../client/drivers/driver.ts";
import { badValue } from "../../shared/arguments/check.ts";
import { clientClock } from "../../shared/node/clock.ts";
import type { Api } from "./api.ts";
import { durationSecondsOf, kubernetesCapabilities } from "./capabilities.ts";
import { LeaseClaim } from "./claim.ts";
import { ExpiryTracker } from "./expiry.ts";
import { GROUP, leasesPath } from "./layout.ts";
import { type LeaseContext, LeaseResource, type LeaseState } from "./lease-resource.ts";
import { MIN_TTL_MS } from "./options.ts";
import { Watches } from "./watches.ts";

export class KubernetesBackend implements Backend {
  readonly capabilities: Capabilities;
  readonly progress: ProgressMonitor;
  readonly #context: LeaseContext;
  readonly #sessionTtlMs: number;

  /** @param endpoint describes the server in warnings */
  constructor(api: Api, endpoint: string, namespace: string, sessionTtlMs: number) {
    this.capabilities = kubernetesCapabilities(sessionTtlMs);
    this.progress = new ProgressMonitor(clientClock(), endpoint);
    this.#context = {
      api,
      clock: this.progress.clock,
      namespace,
      expiry: new ExpiryTracker(),
      watches: new Watches(api, leasesPath(namespace)),
    };
    this.#sessionTtlMs = sessionTtlMs;
  }

  /** Reads the API group's description, which every authenticated user may do by default. */
  async ping({ signal }: OperationContext): Promise<void> {
    await this.#context.api.request("GET", `/apis/${GROUP}/v1`, undefined, { signal }).catch((error: unknown) => {
      if (isRetryable(error)) throw error;
    });
  }

  checkTtl(ttlMs: number): void {
    if (ttlMs < MIN_TTL_MS) throw badValue(ttlMs, "lock", "ttlMs", `give at least ${MIN_TTL_MS} on Kubernetes`);
  }

  lock(name: string): LockDriver {
    return this.#driver(new LeaseResource(this.#context, "lock", name));
  }

  election(name: string): ElectionDriver {
    const resource = new LeaseResource(this.#context, "election", name);
    return {
      ...this.#driver(resource),
      leader: async (ctx) => leaderOf(await resource.read(ctx)),
      async *watch(ctx) {
        for await (const state of resource.follow(ctx)) yield leaderOf(state);
      },
    };
  }

  async close(): Promise<void> {
    this.#context.api.close();
  }

  #driver(resource: LeaseResource): LockDriver<LeaderClaim> {
    return {
      localQueue: "untilReleased",
      claim: (request) => new LeaseClaim(resource, request, durationSecondsOf(request.ttlMs ?? this.#sessionTtlMs)),
      // A Lease does not record waiters.
      async contenders(ctx) {
        const { holder } = await resource.read(ctx);
        return holder === null ? [] : [{ label: holder.record.value, fence: holder.fence, holds: true }];
      },
    };
  }
}

function leaderOf({ holder }: LeaseState): ElectedLeader | null {
  return holder === null ? null : { fence: holder.fence, value: holder.record.value };
}
