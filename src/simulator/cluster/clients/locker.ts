/**
 * A client that uses the textbook lock recipe: it creates a key attached to a lease, and uses the create revision as
 * the fencing token. It then writes to a resource that rejects tokens lower than the highest it has seen. The client
 * may keep writing after its lease has expired.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { CompareTarget, type LeaseId } from "../../../shared/wire/kv.ts";
import type { Outcome } from "../history.ts";
import type { Caller } from "./caller.ts";
import { compare, putRequest } from "./kv-client.ts";
import { LEASE_PREFIX } from "./leaseholder.ts";

const LOCK = `${LEASE_PREFIX}lock`;

/** The resource that the lock protects, shared by all competing clients. */
export class GuardedResource {
  highestFence = 0;

  /** Returns true if the write is accepted, or false if its fencing token is stale. */
  write(fence: number): boolean {
    if (fence < this.highestFence) return false;
    this.highestFence = fence;
    return true;
  }
}

export class Locker {
  readonly #caller: Caller;
  readonly #random: SeededRandom;
  readonly #resource: GuardedResource;
  readonly #ttl: number;
  #stopped = false;
  #grantCount = 0;

  constructor(caller: Caller, resource: GuardedResource, ttl: number) {
    this.#caller = caller;
    this.#random = caller.random;
    this.#resource = resource;
    this.#ttl = ttl;
  }

  start(): void {
    this.#later(this.#random.between(50, 800), () => {
      if (!this.#stopped) this.#begin();
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  #later(delayMs: number, run: () => void): void {
    const { timeline } = this.#caller.world;
    timeline.at(timeline.now + delayMs, run);
  }

  #begin(): void {
    const lease = BigInt(this.#caller.client) * 1_000_000n + 500_000n + BigInt(++this.#grantCount);
    this.#caller.call({ type: "leaseGrant", id: lease, ttl: this.#ttl }, (outcome) => {
      if (outcome.type === "succeeded") this.#acquire(lease, 5);
      else this.start();
    });
  }

  #acquire(lease: LeaseId, attempts: number): void {
    if (attempts === 0) return this.#release(lease);
    const value = `#${this.#caller.recorder.nextId}#`;
    const request = {
      compare: [compare(CompareTarget.create, LOCK)],
      success: [{ type: "put" as const, request: putRequest(LOCK, value, { lease }) }],
      failure: [],
    };
    this.#caller.call({ type: "txn", request }, (outcome) => {
      const fence = fenceOf(outcome);
      if (fence !== null) this.#hold(lease, fence, 1 + this.#random.below(6));
      else if (outcome.type === "unknown") this.start();
      else this.#later(this.#random.between(100, 900), () => this.#acquire(lease, attempts - 1));
    });
  }

  #hold(lease: LeaseId, fence: number, writes: number): void {
    if (writes === 0) return this.#release(lease);
    const { recorder, client } = this.#caller;
    const accepted = this.#resource.write(fence);
    recorder.guardedWrites.push({ lock: LOCK, client, fence, timestamp: recorder.timestamp(), accepted });
    // Some holders sleep without renewing the lease. Once a newer holder has written, the resource must reject their
    // stale fencing tokens.
    const again = (): void => this.#later(this.#random.between(100, 1_200), () => this.#hold(lease, fence, writes - 1));
    if (this.#random.bernoulli(0.6)) this.#caller.call({ type: "leaseKeepAlive", id: lease }, again);
    else again();
  }

  #release(lease: LeaseId): void {
    this.#caller.call({ type: "leaseRevoke", id: lease }, () => this.start());
  }
}

/** Returns the fencing token (the transaction's revision) if the lock was acquired, or null otherwise. */
function fenceOf(outcome: Outcome): number | null {
  if (outcome.type !== "succeeded" || outcome.result.type !== "txn") return null;
  return outcome.result.result.succeeded ? outcome.revision : null;
}
