/**
 * What replaces the records and leases of a keyspace whose data was discarded. Reads fail, so that no caller can take
 * such a keyspace for an empty one.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { LEASE_BYTES, Leases } from "./leases.ts";
import { Mvcc } from "./mvcc.ts";
import { Tree } from "./tree.ts";

export function discardedError(): QuorateError {
  const message = "this member is loading a snapshot from the leader: retry, or use another member";
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message, { retryable: true });
}

/** Has no records, but reports the revisions and the live size of the store that it replaces. */
export class DiscardedMvcc extends Mvcc {
  readonly #keyCount: number;

  constructor({ revision, compactRevision, liveBytes, heap, keyCount }: Mvcc, leases: Leases) {
    const leaseBytes = leases.size * LEASE_BYTES;
    super(0, { tree: new Tree(), changes: [], revision, compactRevision, liveBytes: liveBytes + leaseBytes, heap });
    this.#keyCount = keyCount;
  }

  override get keyCount(): number {
    return this.#keyCount;
  }
}

export class DiscardedLeases extends Leases {
  override keys(): never {
    throw discardedError();
  }

  override list(): never {
    throw discardedError();
  }
}
