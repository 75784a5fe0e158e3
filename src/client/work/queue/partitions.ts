/**
 * Which lanes a consumer looks into: its own first, those of others when they have waited.
 *
 *     clean ──(wake, poll)──▶ dirty ──(own: at once; another's: after a while)──▶ looked into ──▶ clean, if all was seen
 *
 * A wake names the messages that came with it. If nothing else is to be looked for, these can be claimed at once, and the
 * look comes after.
 *
 * Every lane belongs to one of the consumers (rendezvous hashing), so that they do not fight for the same messages. That
 * is a hint and no lock: who idles takes from any, and the claims decide. Of more consumers than lanes some own none: these
 * help with the lane for which they come first after its owner, so that they do not all meet at the same messages.
 */

import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Placement, PlacementNode } from "../../placement/placement.ts";
import { rendezvous } from "../../placement/rendezvous.ts";
import type { IdlePartitions } from "./handoff.ts";

interface PartitionState {
  dirtySince: number | null;
  /** Of the wake that made it dirty; 0: it was no wake. */
  firstRevision: number;
  /** The last wake that was told. */
  revision: number;
  own: boolean;
  /** Another's, to be helped with before all others. */
  assisted: boolean;
}

/** A message that has just come into a lane. */
export interface Arrival {
  readonly partition: number;
  /** Its key after that of the lane's messages. */
  readonly name: ByteString;
  /** Its create revision. */
  readonly revision: number;
}

/** How long the owner of a lane has for itself, ms. */
const GRACE_MS = 30;

export class Partitions {
  readonly #partitions: readonly PartitionState[];
  #membersSignature = "";
  #placement: Placement | null = null;
  #consumerId = "";
  #needsLinearizableScan = true;
  /** Of one revision. */
  #arrivals: Arrival[] = [];

  constructor(count: number, now: number) {
    this.#partitions = Array.from({ length: count }, () => ({
      dirtySince: now - GRACE_MS,
      firstRevision: 0,
      revision: 0,
      own: true,
      assisted: false,
    }));
  }

  /** Divides them among all who consume, in proportion to their weights: how many messages they hold at once. */
  assign(members: readonly PlacementNode[], consumerId: string, now: number): void {
    const signature = members.map(({ id, weight }) => `${id}*${weight}`).join();
    if (signature === this.#membersSignature) return;
    this.#membersSignature = signature;
    const placement = rendezvous(members);
    this.#placement = placement;
    this.#consumerId = consumerId;
    const ranks = this.#partitions.map((_, index) => this.rankFor(`${index}`));
    const bestRank = Math.min(...ranks);
    for (const [index, partition] of this.#partitions.entries()) {
      const wasAssigned = partition.own || partition.assisted;
      partition.own = ranks[index] === 0;
      partition.assisted = bestRank > 0 && index === ranks.indexOf(bestRank);
      // Whoever had it is gone, perhaps, and with it the claims there.
      if (!wasAssigned && (partition.own || partition.assisted)) this.#forceScan(partition, now);
    }
  }

  /** Returns the consumer's own partitions, or null if it has none or one may have unclaimed messages. */
  idle(): IdlePartitions | null {
    const partitions: number[] = [];
    let revision = 0;
    for (const [index, partition] of this.#partitions.entries()) {
      if (!partition.own) continue;
      if (partition.dirtySince !== null) return null;
      partitions.push(index);
      revision = Math.max(revision, partition.revision);
    }
    return partitions.length === 0 ? null : { revision, partitions };
  }

  isOwn(index: number): boolean {
    return this.#partitions[index]?.own === true;
  }

  /** How many others come before this one for a key. */
  rankFor(key: string): number {
    let rank = 0;
    for (const { id } of this.#placement?.preference(key) ?? []) {
      if (id === this.#consumerId) break;
      rank += 1;
    }
    return rank;
  }

  /** @param names of messages that came into it at this revision, with spaces between; not all that came need be named */
  wake(index: number, revision: number, now: number, names: ByteString): void {
    const partition = this.#partitions[index];
    if (partition === undefined) return;
    if (names !== "" && partition.own && partition.dirtySince === null && this.#isIdleExceptAt(revision)) {
      for (const name of names.split(" ")) this.#arrivals.push({ partition: index, name, revision });
    }
    // Not the maximum: revisions can go back after a restore.
    partition.revision = revision;
    if (partition.dirtySince !== null) return;
    partition.dirtySince = now;
    partition.firstRevision = revision;
  }

  /** Something may be there that no wake told of. */
  wakeAll(now: number): void {
    for (const partition of this.#partitions) this.#forceScan(partition, now);
  }

  /** `wakeAll` for those lanes alone that others leave to this consumer. */
  wakeAssigned(now: number): void {
    for (const partition of this.#partitions) if (partition.own || partition.assisted) this.#forceScan(partition, now);
  }

  #forceScan(partition: PartitionState, now: number): void {
    this.#needsLinearizableScan = true;
    if (partition.dirtySince !== null) return;
    partition.dirtySince = now - GRACE_MS;
    partition.firstRevision = 0;
  }

  /** Whether the next look must find all that there is: what wakes told of, the member that told it knows, too. */
  get needsLinearizableScan(): boolean {
    return this.#needsLinearizableScan;
  }

  /** Somebody has looked, and found all that there is. */
  recordLinearizableScan(): void {
    this.#needsLinearizableScan = false;
  }

  /** Everything that was there at a revision has been seen. */
  markScanned(index: number, revision: number): void {
    const partition = this.#partitions[index];
    if (partition !== undefined && partition.revision <= revision) partition.dirtySince = null;
  }

  /** What came while nothing else was to be looked for; once. Its lanes are still to be looked into. */
  takeArrivals(): readonly Arrival[] {
    return this.#arrivals.splice(0);
  }

  /** Own ones; if none of these is dirty, others' that have waited, that which it helps with first. */
  selectForScan(now: number): readonly number[] {
    this.#arrivals = [];
    const dirty = [...this.#partitions.entries()].filter(([, partition]) => partition.dirtySince !== null);
    const own = dirty.filter(([, partition]) => partition.own);
    const eligible =
      own.length > 0 ? own : dirty.filter(([, partition]) => now - (partition.dirtySince ?? now) >= GRACE_MS);
    const assisted = eligible.filter(([, partition]) => partition.assisted);
    return (assisted.length > 0 ? assisted : eligible).map(([index]) => index);
  }

  /** Whether all own lanes are clean, but for what came at a revision: what waits comes first. */
  #isIdleExceptAt(revision: number): boolean {
    return this.#partitions.every(
      (partition) => !partition.own || partition.dirtySince === null || partition.firstRevision === revision,
    );
  }

  /** When others' lanes may be looked into; ms from now; null: there is nothing to wait for. */
  graceLeftMs(now: number): number | null {
    const left = this.#partitions
      .filter(({ dirtySince }) => dirtySince !== null)
      .map(({ dirtySince }) => Math.max(0, GRACE_MS - (now - (dirtySince ?? now))));
    return left.length === 0 ? null : Math.min(...left);
  }
}
