/** Tracks the leases in the reference history and the keys attached to them. */
import type { ByteString, LeaseId, WatchEvent } from "../../../shared/wire/kv.ts";
import type { CommittedChange, CommittedLease, EventTime, ReferenceHistory } from "../history.ts";

/** The terms of each lease ID. A term lasts from a grant to its revocation, and an ID can be granted again later. */
export class LeaseTerms {
  readonly #terms = new Map<LeaseId, CommittedLease[]>();

  constructor({ leases }: ReferenceHistory) {
    for (const lease of leases) {
      const terms = this.#terms.get(lease.id) ?? [];
      terms.push(lease);
      this.#terms.set(lease.id, terms);
    }
    for (const terms of this.#terms.values()) terms.sort((a, b) => a.granted.order - b.granted.order);
  }

  of(id: LeaseId): readonly CommittedLease[] {
    return this.#terms.get(id) ?? [];
  }

  /** Returns the last term of `id` that was granted at or before the given time, or null if there is none. */
  at(id: LeaseId, { order }: EventTime): CommittedLease | null {
    return this.of(id).findLast(({ granted }) => granted.order <= order) ?? null;
  }

  /** Returns the term of `id` that was revoked at `revision`, or null if there is none. */
  endedAt(id: LeaseId, revision: number): CommittedLease | null {
    return this.of(id).find(({ revokedRevision }) => revokedRevision === revision) ?? null;
  }
}

/** Tracks which lease each key is attached to as events are applied. */
export class Attachments {
  readonly #leaseOf = new Map<ByteString, LeaseId>();

  apply({ type, kv }: WatchEvent): void {
    if (type === "put" && kv.lease !== 0n) this.#leaseOf.set(kv.key, kv.lease);
    else this.#leaseOf.delete(kv.key);
  }

  /** Returns the keys attached to lease `id`, sorted. */
  keysOn(id: LeaseId): ByteString[] {
    return [...this.#leaseOf]
      .filter(([, lease]) => lease === id)
      .map(([key]) => key)
      .sort();
  }

  /**
   * Compares a lease revocation with the lease's attached keys. `notDeleted` lists the attached keys that were not
   * deleted. `wronglyChanged` lists any keys that were put, and the deleted keys that were not attached.
   */
  revocationErrors({ events, revokedLease }: CommittedChange): {
    notDeleted: ByteString[];
    wronglyChanged: ByteString[];
  } {
    if (revokedLease === null) return { notDeleted: [], wronglyChanged: [] };
    const keys = this.keysOn(revokedLease);
    const deleted = events.filter(({ type }) => type === "delete").map(({ kv }) => kv.key);
    const put = events.filter(({ type }) => type === "put").map(({ kv }) => kv.key);
    return {
      notDeleted: keys.filter((key) => !deleted.includes(key)),
      wronglyChanged: [...put, ...deleted.filter((key) => !keys.includes(key))],
    };
  }
}
