/**
 * The reads that wait at a leader for a read index, whether local or forwarded by a peer.
 *
 *     parked --(epoch's first commit)--> queued --(heartbeat round starts)--> batched --(quorum responds)--> confirmed
 *
 * All reads that are queued between two calls to the engine's `effects()` share one heartbeat round.
 * Lease reads are handled in reads.ts and are never queued here.
 */
import type { MemberId } from "../../../environment.ts";

/** The origin of a read index request: this member's replica ("local"), or a peer that forwarded its reads. */
export type ReadOrigin =
  | { readonly kind: "local"; readonly id: number }
  | { readonly kind: "peer"; readonly peer: MemberId; readonly token: number };

/** Reads that are confirmed by the same heartbeat round. */
export interface ReadBatch {
  readonly round: number;
  /** The commit index when the round started. */
  readonly index: number;
  readonly origins: readonly ReadOrigin[];
}

/**
 * A leader refuses read requests from peers once `LeaderReads.waitingCount` reaches this limit. Each request covers a
 * batch of the peer's reads.
 */
export const maxPeerReads = 4096;

const EMPTY: readonly never[] = Object.freeze([]);

export class LeaderReads {
  /** Reads that arrived before the leader committed an entry of its epoch. */
  #parked: ReadOrigin[] = [];
  /** Reads that need a heartbeat round. The next `effects()` starts one. */
  #queued: ReadOrigin[] = [];
  /** Batches that wait for a quorum to acknowledge their round, oldest first. */
  #batches: ReadBatch[] = [];

  /** Number of waiting reads, counting each batch as one. */
  get waitingCount(): number {
    return this.#parked.length + this.#queued.length + this.#batches.length;
  }

  get hasQueued(): boolean {
    return this.#queued.length > 0;
  }

  park(origin: ReadOrigin): void {
    this.#parked.push(origin);
  }

  add(origin: ReadOrigin): void {
    this.#queued.push(origin);
  }

  takeParked(): readonly ReadOrigin[] {
    const parked = this.#parked;
    if (parked.length > 0) this.#parked = [];
    return parked;
  }

  takeQueued(): readonly ReadOrigin[] {
    const queued = this.#queued;
    if (queued.length > 0) this.#queued = [];
    return queued;
  }

  /** Assigns all queued reads to a heartbeat round that is starting. */
  batch(round: number, index: number): void {
    if (this.#queued.length > 0) this.#batches.push({ round, index, origins: this.takeQueued() });
  }

  /** Removes and returns the batches that are confirmed once a quorum has acknowledged `round`. */
  takeConfirmed(round: number): readonly ReadBatch[] {
    let confirmedCount = 0;
    for (const batch of this.#batches) {
      if (batch.round > round) break;
      confirmedCount++;
    }
    return confirmedCount === 0 ? EMPTY : this.#batches.splice(0, confirmedCount);
  }

  /** Removes and returns all waiting reads. Used when the leader steps down. */
  takeAll(): readonly ReadOrigin[] {
    const batched = this.#batches.flatMap((batch) => batch.origins);
    this.#batches = [];
    return [...this.takeParked(), ...this.takeQueued(), ...batched];
  }
}
