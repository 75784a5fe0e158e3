/** Implements locks and elections with the Leases of one namespace. */
import type { Capabilities, ElectedLeader } from "../../coordination/interfaces.ts";
import type { Backend, ElectionDriver, LeaderClaim, LockDriver } from "../../drivers/driver.ts";
import type { Api } from "./api.ts";
import { durationSecondsOf, kubernetesCapabilities } from "./capabilities.ts";
import { LeaseClaim } from "./claim.ts";
import { ExpiryTracker } from "./expiry.ts";
import { type LeaseContext, LeaseResource, type LeaseState } from "./lease-resource.ts";

export class KubernetesBackend implements Backend {
  readonly capabilities: Capabilities;
  readonly #context: LeaseContext;
  readonly #durationSeconds: number;

  constructor(api: Api, namespace: string, sessionTtlMs: number) {
    this.capabilities = kubernetesCapabilities(sessionTtlMs);
    this.#context = { api, namespace, expiry: new ExpiryTracker() };
    this.#durationSeconds = durationSecondsOf(sessionTtlMs);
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
      claim: (request) => new LeaseClaim(resource, request, this.#durationSeconds),
    };
  }
}

function leaderOf({ holder }: LeaseState): ElectedLeader | null {
  return holder === null ? null : { fence: holder.fence, value: holder.record.value };
}
