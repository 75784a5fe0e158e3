/**
 * A client that tries to provoke stale reads. It repeatedly reads one key from the leader, and keeps using a deposed
 * leader for a while. It also renews a lease through the same member and abandons the lease after a few renewals, to
 * catch a deposed leader that extends a lease.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { LeaseId } from "../../../shared/wire/kv.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import type { ClientRequest, Outcome } from "../history.ts";
import type { WorldMember } from "../world/member.ts";
import type { Caller } from "./caller.ts";
import { KEY_PREFIX } from "./kv-client.ts";

/** Longest pause between two reads. */
const PAUSE_MS = 60;
/** The probability of switching to the current leader before a call. */
const SWITCH_PROBABILITY = 0.1;
/** The probability that a call is a lease grant or renewal instead of a read. */
const LEASE_CALL_PROBABILITY = 0.3;
/** The probability that the client abandons its lease after a renewal. */
const LAST_RENEWAL_PROBABILITY = 0.2;

export class FreshReader {
  readonly #caller: Caller;
  readonly #random: SeededRandom;
  #stopped = false;
  #member: WorldMember | null = null;
  readonly #ttl: number;
  #lease: LeaseId = 0n;
  #grantCount = 0;

  /** @param ttl the TTL of the client's leases, in seconds */
  constructor(caller: Caller, ttl: number) {
    this.#caller = caller;
    this.#random = caller.random;
    this.#ttl = ttl;
  }

  start(): void {
    const { world } = this.#caller;
    world.later(this.#random.between(1, PAUSE_MS), () => {
      if (this.#stopped) return;
      this.#chooseMember();
      const request = this.#randomRequest();
      this.#caller.call(request, (outcome) => {
        this.#handleOutcome(request, outcome);
        this.start();
      });
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  #randomRequest(): ClientRequest {
    if (!this.#random.bernoulli(LEASE_CALL_PROBABILITY))
      return { type: "range", request: rangeRequest(`${KEY_PREFIX}0`) };
    if (this.#lease !== 0n) return { type: "leaseKeepAlive", id: this.#lease };
    const id = BigInt(this.#caller.client) * 1_000_000n + BigInt(++this.#grantCount);
    return { type: "leaseGrant", id, ttl: this.#ttl };
  }

  #handleOutcome(request: ClientRequest, outcome: Outcome): void {
    if (outcome.type !== "succeeded") return;
    const { result } = outcome;
    if (request.type === "leaseGrant") this.#lease = request.id;
    else if (result.type === "leaseKeepAlive" && (result.ttl <= 0 || this.#random.bernoulli(LAST_RENEWAL_PROBABILITY)))
      this.#lease = 0n;
  }

  /** Follows the leader, but stays with a deposed leader for a few more calls. */
  #chooseMember(): void {
    const { world } = this.#caller;
    const { leader } = world;
    const stay = this.#member !== null && this.#member.up && !this.#random.bernoulli(SWITCH_PROBABILITY);
    if (stay || leader === null || leader === this.#member) return;
    this.#member = leader;
    this.#caller.pin(world.linkToMember(leader));
  }
}
