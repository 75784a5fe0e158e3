/**
 * The replicated part of leases: their IDs, granted TTLs and attached keys. It is identical on all members and does not
 * track time. The leader tracks deadlines (`lessor.ts`) and proposes the revocation of expired leases.
 */

import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { ByteString, LeaseId } from "../../shared/wire/kv.ts";
import { MAX_LEASE_TTL_SECONDS } from "../../shared/wire/validate-request.ts";

/**
 * A smaller TTL is raised to this value. The proposer may enforce a higher minimum (etcd uses 1.5 election timeouts).
 */
const MIN_LEASE_TTL_SECONDS = 1;

/**
 * Bytes charged to the quota for each lease, excluding its keys. This is the measured memory use on a leader, rounded.
 */
export const LEASE_BYTES = 384;

/** A granted lease. It is immutable: an update replaces the object. */
export interface Lease {
  readonly id: LeaseId;
  /** The granted TTL in seconds. */
  readonly ttl: number;
  /**
   * Seconds remaining at the last checkpoint, or 0 if there has been no checkpoint since the grant or the last renewal.
   */
  readonly remainingTtl: number;
}

/** A read-only view of the leases. */
export interface LeaseRegistry {
  readonly size: number;
  get(id: LeaseId): Lease | null;
  /** Returns the keys attached to a lease, sorted. The list is empty for an unknown lease. */
  keys(id: LeaseId): ByteString[];
  /** Returns all leases in the order in which they were granted. */
  list(): Lease[];
}

export class Leases implements LeaseRegistry {
  readonly #leases = new Map<LeaseId, Lease>();
  /** Attached keys by lease. A lease without keys has no entry. */
  readonly #keys = new Map<LeaseId, Set<ByteString>>();
  #keyCount = 0;

  /** The number of keys that are attached to any lease. */
  get keyCount(): number {
    return this.#keyCount;
  }

  get size(): number {
    return this.#leases.size;
  }

  get(id: LeaseId): Lease | null {
    return this.#leases.get(id) ?? null;
  }

  keys(id: LeaseId): ByteString[] {
    return [...(this.#keys.get(id) ?? [])].sort();
  }

  list(): Lease[] {
    return [...this.#leases.values()];
  }

  /** @throws QuorateError if the ID is 0n or already in use, or if the TTL is too large */
  grant(id: LeaseId, ttl: number): Lease {
    if (id === 0n) throw etcdErrors.leaseNotFound();
    if (ttl > MAX_LEASE_TTL_SECONDS) throw etcdErrors.leaseTtlTooLarge();
    if (this.#leases.has(id)) throw etcdErrors.leaseExists();
    const lease = { id, ttl: Math.max(ttl, MIN_LEASE_TTL_SECONDS), remainingTtl: 0 };
    this.#leases.set(id, lease);
    return lease;
  }

  /** Restores a lease from a snapshot. Returns false if the ID already exists. */
  restore(lease: Lease): boolean {
    if (this.#leases.has(lease.id)) return false;
    this.#leases.set(lease.id, lease);
    return true;
  }

  /** Removes a lease. The caller must first fetch its keys with `keys`, and is responsible for deleting them. */
  revoke(id: LeaseId): void {
    this.#leases.delete(id);
    this.#keyCount -= this.#keys.get(id)?.size ?? 0;
    this.#keys.delete(id);
  }

  /** Records a lease's remaining TTL in seconds; 0 means the full TTL. Ignores a lease that has since been revoked. */
  checkpoint(id: LeaseId, remainingTtl: number): void {
    const lease = this.#leases.get(id);
    if (lease !== undefined) this.#leases.set(id, { ...lease, remainingTtl });
  }

  /** Moves a key from lease `previousId` to lease `id`. For both, 0n means no lease. */
  attach(key: ByteString, id: LeaseId, previousId: LeaseId): void {
    if (id === previousId) return;
    this.detach(key, previousId);
    if (id === 0n) return;
    const keys = this.#keys.get(id);
    if (keys === undefined) this.#keys.set(id, new Set([key]));
    else keys.add(key);
    this.#keyCount++;
  }

  detach(key: ByteString, id: LeaseId): void {
    if (id === 0n) return;
    const keys = this.#keys.get(id);
    if (keys === undefined) return;
    if (keys.delete(key)) this.#keyCount--;
    if (keys.size === 0) this.#keys.delete(id);
  }
}
