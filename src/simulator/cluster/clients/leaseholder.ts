/**
 * A client that exercises leases. It grants a lease, attaches, detaches and reads keys, and renews the lease for a
 * while, sometimes at the last moment. Then it revokes the lease or lets it expire.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import type { Caller } from "./caller.ts";
import { putRequest } from "./kv-client.ts";

export const LEASE_PREFIX = "lease/";
/** A last-moment renewal is sent up to this long before or after the lease's expiry. */
const LAST_MOMENT_MS = 500;

export class Leaseholder {
  readonly #caller: Caller;
  readonly #random: SeededRandom;
  readonly #minTtl: number;
  readonly #maxSteps: number;
  #stopped = false;
  #lease: LeaseId = 0n;
  #grantCount = 0;
  /** The TTL of the current lease, in seconds. */
  #ttl = 0;
  /** The number of steps left before the client revokes or abandons the lease. */
  #steps = 0;

  /**
   * @param minTtl the shortest TTL that the cluster grants, in seconds
   * @param maxSteps see `WorkloadPlan.leaseSteps`
   */
  constructor(caller: Caller, minTtl: number, maxSteps: number) {
    this.#caller = caller;
    this.#random = caller.random;
    this.#minTtl = minTtl;
    this.#maxSteps = maxSteps;
  }

  start(): void {
    this.#later(this.#random.between(50, 700), () => this.#step());
  }

  stop(): void {
    this.#stopped = true;
  }

  #later(delayMs: number, run: () => void): void {
    const { timeline } = this.#caller.world;
    timeline.at(timeline.now + delayMs, () => {
      if (!this.#stopped) run();
    });
  }

  #step(): void {
    const random = this.#random;
    const { recorder } = this.#caller;
    const next = (): void => this.start();
    if (this.#lease === 0n) return this.#grant();
    const id = this.#lease;
    if (this.#steps-- <= 0) {
      this.#lease = 0n;
      if (random.bernoulli(0.5)) return this.#caller.call({ type: "leaseRevoke", id }, next);
      // The leases that are not revoked are left to expire, most of them after one final renewal.
      return random.bernoulli(0.7) ? this.#caller.call({ type: "leaseKeepAlive", id }, next) : next();
    }
    const key = `${LEASE_PREFIX}${this.#caller.client}/${random.below(2)}`;
    const choice = random.fraction();
    if (choice < 0.4) return this.#renew();
    if (choice < 0.5) {
      // Sleep until about the time that the lease expires.
      const sleepMs = 1_000 * this.#ttl + random.between(-LAST_MOMENT_MS, LAST_MOMENT_MS);
      return this.#later(sleepMs, () => this.#renew());
    }
    const put = (overrides: Parameters<typeof putRequest>[2]): void =>
      this.#caller.call({ type: "put", request: putRequest(key, `#${recorder.nextId}#`, overrides) }, next);
    if (choice < 0.7) put({ lease: id });
    // A put without a lease detaches the key, which then outlives the lease.
    else if (choice < 0.76) put({});
    else if (choice < 0.8) {
      this.#caller.call({ type: "put", request: putRequest(key, "", { ignoreValue: true }) }, next);
    } else if (choice < 0.85) {
      // A key that is deleted and recreated must not stay attached to the lease.
      const then = random.bernoulli(0.6) ? (): void => put({}) : next;
      this.#caller.call({ type: "deleteRange", request: { key, rangeEnd: "", prevKv: false } }, then);
    } else {
      this.#caller.call({ type: "range", request: rangeRequest(key) }, next);
    }
  }

  #renew(): void {
    this.#caller.call({ type: "leaseKeepAlive", id: this.#lease }, (outcome) => {
      if (outcome.type === "succeeded" && outcome.result.type === "leaseKeepAlive" && outcome.result.ttl <= 0) {
        this.#lease = 0n;
      }
      this.start();
    });
  }

  #grant(): void {
    const id = BigInt(this.#caller.client) * 1_000_000n + BigInt(++this.#grantCount);
    const ttl = this.#minTtl + this.#random.below(4);
    this.#caller.call({ type: "leaseGrant", id, ttl }, (outcome) => {
      if (outcome.type === "succeeded") this.#lease = id;
      this.#ttl = ttl;
      this.#steps = 2 + this.#random.below(this.#maxSteps);
      this.start();
    });
  }
}
