/**
 * Decides which partitions a consumer scans: its own first, and those of other consumers after a grace period.
 *
 *     clean ──(wake-up, poll)──▶ dirty ──(own: at once; others: after a grace period)──▶ scan ──▶ clean, if fully seen
 *
 * A wake-up carries the names of the new messages. If no other scan is pending, the consumer claims these messages
 * immediately and scans afterwards. Once it is enrolled (`roster.ts`), it leaves that scan to the deputies and to polls.
 *
 * A task worker that is full passes its dirty partitions on (`passes.ts`), which ends the recipient's grace period.
 *
 * Rendezvous hashing assigns each partition to one consumer, so that consumers do not compete for the same messages.
 * Ownership is a hint, not a lock: an idle consumer steals from any partition, and claims ensure exclusivity.
 */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { GRACE_MS } from "./delays.ts";
import type { Emptiness } from "./emptiness.ts";
import type { FleetView } from "./fleet-view.ts";
import { type Pass, Passes, routeIn } from "./passes.ts";
import type { Roster } from "./roster.ts";
import type { Sampler } from "./sample.ts";

/** The partitions that a consumer owns, in ascending order. It has handled their wake-ups up to `revision`. */
export interface IdlePartitions {
  readonly revision: number;
  readonly partitions: readonly number[];
}

interface PartitionState {
  readonly index: number;
  dirtySince: number | null;
  /** The revision of the wake-up or poll that made the partition dirty, or 0 if it has no grace period. */
  firstRevision: number;
  /** The revision of the latest wake-up. */
  revision: number;
  own: boolean;
  /** While it is dirty: whether a poll is the only reason, so that nothing is known to wait in it. */
  isRoutine: boolean;
}

/** A new message that a wake-up has announced. */
export interface Arrival {
  readonly partition: number;
  /** The message's key without the partition's prefix. */
  readonly name: ByteString;
  /** The create revision of the message's key. */
  readonly revision: number;
}

/** An idle consumer scans every dirty partition well within this many ms. */
const OVERDUE_MS = 100;

export class Partitions {
  readonly fleet: FleetView;
  readonly roster: Roster;
  readonly emptiness: Emptiness;
  /** When the first delayed message of the latest read is due, in Unix milliseconds. */
  firstDue: number | null = null;
  /** A poll that the next scan makes with a census (`../store/census.ts`). A full one also lists the consumer's own partitions. */
  pendingPoll: "quick" | "full" | null = null;
  /** Whether the consumer treats all partitions as its own. Change it with `setIgnoresOwners`. */
  ignoresOwners = false;
  /** Adds reads to every scan and poll. */
  sampler: Sampler | undefined;
  readonly #partitions: readonly PartitionState[];
  readonly #passes = new Passes();
  #needsLinearizableScan = true;
  /** The announced messages, which all have the same revision. */
  #arrivals: Arrival[] = [];

  constructor(fleet: FleetView, emptiness: Emptiness, count: number, now: number) {
    this.fleet = fleet;
    this.emptiness = emptiness;
    this.roster = fleet.roster;
    fleet.onChange((changedAt) => this.#assign(changedAt));
    this.#partitions = Array.from({ length: count }, (_, index) => ({
      index,
      dirtySince: now - GRACE_MS,
      firstRevision: 0,
      revision: 0,
      own: true,
      isRoutine: false,
    }));
  }

  /** Assigns the partitions to the consumers in proportion to their weights. */
  #assign(now: number): void {
    const { members, consumerId } = this.fleet;
    const needsScan = !this.emptiness.needsNoScan(this.firstDue);
    const owned = new Map(members.map(({ id }) => [id, 0]));
    for (const [index, partition] of this.#partitions.entries()) {
      const wasOwn = partition.own;
      const owner = this.fleet.ownerOf(index);
      owned.set(owner, (owned.get(owner) ?? 0) + 1);
      partition.own = this.ignoresOwners || owner === consumerId;
      // The previous owner may have crashed, in which case its claims expired without a wake-up.
      if (!wasOwn && partition.own && needsScan) this.#forceScan(partition, now);
    }
    this.roster.setMembers(owned, consumerId);
  }

  /** Under a full limit for all consumers, an owner may never get the capacity to serve its partitions. */
  setIgnoresOwners(ignoresOwners: boolean, now: number): void {
    if (ignoresOwners === this.ignoresOwners) return;
    this.ignoresOwners = ignoresOwners;
    // Messages of other partitions may come before the announced ones.
    this.#arrivals = [];
    this.#assign(now);
  }

  /**
   * Returns the consumer's own partitions, or null if one may have unclaimed messages, or if another consumer may have left
   * a message waiting for a grace period. A poll that has found nothing so far does not count.
   */
  idle(now: number): IdlePartitions | null {
    const partitions: number[] = [];
    let revision = 0;
    for (const [index, partition] of this.#partitions.entries()) {
      const mayWait = partition.dirtySince !== null && !partition.isRoutine;
      if (mayWait && (partition.own || this.#graceLeftMs(partition, now) === 0)) return null;
      if (!partition.own) continue;
      partitions.push(index);
      revision = Math.max(revision, partition.revision);
    }
    return { revision, partitions };
  }

  get isPolling(): boolean {
    return this.pendingPoll !== null || this.#partitions.some((each) => each.dirtySince !== null && each.isRoutine);
  }

  /** Returns the partitions that may have unclaimed messages, apart from `listed`. */
  dirtyExcept(listed: readonly number[]): readonly number[] {
    return this.#partitions.flatMap(({ dirtySince }, index) =>
      dirtySince === null || listed.includes(index) ? [] : [index],
    );
  }

  get areClean(): boolean {
    return this.#partitions.every(({ dirtySince }) => dirtySince === null);
  }

  get ownsAll(): boolean {
    return this.#partitions.every(({ own }) => own);
  }

  isOwn(index: number): boolean {
    return this.#partitions[index]?.own === true;
  }

  /** Records that wake-ups arrive only after `revision`, so that no earlier scan suffices. */
  watchFrom(revision: number, now: number): void {
    this.emptiness.wokenAt = revision;
    for (const partition of this.#partitions) partition.revision = revision;
    if (!this.emptiness.seemsEmpty) this.wakeAll(now);
  }

  /** Whether the partition's latest wake-up had this revision or a later one. */
  wasWokenAt(index: number, revision: number): boolean {
    return (this.#partitions[index]?.revision ?? 0) >= revision;
  }

  /**
   * Records a wake-up and marks the partition dirty.
   * @param names space-separated names of the messages added at this revision, which may be incomplete, or a route
   * @param mayBeLate whether a later wake-up may have overtaken this one
   */
  wake(index: number, revision: number, now: number, names: ByteString, mayBeLate = false): void {
    const partition = this.#partitions[index];
    if (partition === undefined) return;
    const route = routeIn(names);
    if (partition.own && route === undefined) this.#passes.onWoken(index, revision);
    else if (partition.own && route?.length === 0) this.#passes.onReturned(now);
    else if (!partition.own && route?.[0] === this.roster.rank)
      this.#passes.onReceived(index, revision, route.slice(1));
    const isAnnounced = names !== "" && route === undefined;
    if (isAnnounced && partition.own && partition.dirtySince === null && this.#isIdleExceptAt(revision)) {
      for (const name of names.split(" ")) this.#arrivals.push({ partition: index, name, revision });
    } else if (partition.own && this.#arrivals[0]?.revision !== revision) {
      // The later message may be more urgent than the announced ones.
      this.#arrivals = [];
    }
    // Overwrite the revision instead of keeping the maximum, because revisions can decrease after a restore.
    if (!mayBeLate || revision > partition.revision) partition.revision = revision;
    partition.isRoutine = false;
    if (partition.dirtySince !== null) return;
    partition.dirtySince = now;
    partition.firstRevision = revision;
  }

  /** Returns the passes to write when this consumer cannot claim. It returns each only once. */
  takePasses(now: number): readonly Pass[] {
    return this.#passes.take((index) => (this.ignoresOwners ? [] : this.roster.routeFor(index, now)), now);
  }

  /** Whether the partition's owner is full, and has left it to this consumer. */
  isPassed(index: number): boolean {
    return this.#passes.isReceived(index);
  }

  /** Marks all partitions for an immediate scan, because they may have messages that no wake-up announced. */
  wakeAll(now: number): void {
    for (const partition of this.#partitions) this.#forceScan(partition, now);
  }

  /** Like `wakeAll`, but also ends the grace periods that have begun. */
  wakeToHelp(now: number): void {
    if (this.emptiness.needsNoScan(this.firstDue)) return;
    this.wakeAll(now);
    for (const partition of this.#partitions) partition.firstRevision = 0;
  }

  /** Like `wakeAll`, but only for the partitions that this consumer owns. */
  wakeAssigned(now: number): void {
    for (const partition of this.#partitions) if (partition.own) this.#forceScan(partition, now);
  }

  /** Like `wakeAll` or `wakeAssigned`, when nothing suggests that a message is waiting. */
  poll(scope: "all" | "assigned", now: number): void {
    for (const partition of this.#partitions) {
      if (scope === "assigned" && !partition.own) continue;
      const isRoutine = partition.dirtySince === null || partition.isRoutine;
      this.#forceScan(partition, now);
      partition.isRoutine = isRoutine;
    }
  }

  /** Records that a read has found unclaimed messages. Any dirty partition may have more. */
  recordUnclaimed(): void {
    for (const partition of this.#partitions) partition.isRoutine = false;
  }

  /** Records that a poll has counted unclaimed messages at `revision`. Other consumers' partitions get a grace period. */
  suspectAll(revision: number, now: number): void {
    this.recordUnclaimed();
    for (const partition of this.#partitions) {
      if (partition.dirtySince !== null) continue;
      partition.dirtySince = now;
      partition.firstRevision = revision;
    }
  }

  /** Whether a message that was created at `revision` has been left by its partition's owner for a grace period. */
  wasLeft(index: number, revision: number): boolean {
    const partition = this.#partitions[index];
    return partition !== undefined && !partition.own && partition.firstRevision >= Math.max(1, revision);
  }

  /**
   * Starts the grace period of another consumer's partition again, if its only message was created during the last one.
   * Returns whether it has.
   */
  leaveToOwner(index: number, createRevision: number, now: number): boolean {
    const partition = this.#partitions[index];
    if (partition === undefined || partition.own || partition.firstRevision === 0) return false;
    if (createRevision <= partition.firstRevision || this.isPassed(index)) return false;
    partition.dirtySince = now;
    partition.firstRevision = createRevision;
    return true;
  }

  #forceScan(partition: PartitionState, now: number): void {
    this.#needsLinearizableScan = true;
    partition.isRoutine = false;
    if (partition.dirtySince !== null) return;
    partition.dirtySince = now - GRACE_MS;
    partition.firstRevision = 0;
  }

  /**
   * Whether the next scan must be linearizable. A scan after a wake-up need not be, because the member that sent the
   * wake-up already has its messages.
   */
  get needsLinearizableScan(): boolean {
    return this.#needsLinearizableScan || this.pendingPoll !== null;
  }

  /** Records that a linearizable scan has completed. */
  recordLinearizableScan(): void {
    this.#needsLinearizableScan = false;
  }

  /**
   * Marks a partition clean after all its messages at `revision` have been seen, unless a later wake-up has arrived.
   */
  markScanned(index: number, revision: number): void {
    const partition = this.#partitions[index];
    const isClean = partition !== undefined && partition.revision <= revision;
    if (isClean) partition.dirtySince = null;
    this.#passes.onScanned(index, isClean ? Number.POSITIVE_INFINITY : revision);
  }

  /**
   * Removes and returns the messages that were announced while no other scan was pending. Their partitions stay dirty.
   * Returns none if another consumer's partition is overdue for a scan, because its messages may be more urgent.
   */
  takeArrivals(now: number): readonly Arrival[] {
    const arrivals = this.#arrivals.splice(0);
    const isOverdue = ({ own, dirtySince }: PartitionState): boolean => !own && now - (dirtySince ?? now) > OVERDUE_MS;
    return arrivals.length > 0 && this.#partitions.some(isOverdue) ? [] : arrivals;
  }

  /**
   * Returns this consumer's dirty partitions. If there are none, returns other consumers' dirty partitions whose grace
   * period has passed. Discards the announced messages.
   * @param onlyOthers whether to return all of those other partitions, and none of this consumer's
   */
  selectForScan(now: number, onlyOthers = false): readonly number[] {
    this.#arrivals = [];
    if (this.areClean) return [];
    const dirty = [...this.#partitions.entries()].filter(
      ([, { dirtySince, own }]) => dirtySince !== null && !(own && onlyOthers),
    );
    const own = dirty.filter(([, partition]) => partition.own);
    const eligible = own.length > 0 ? own : dirty.filter(([, partition]) => this.#graceLeftMs(partition, now) === 0);
    return eligible.map(([index]) => index);
  }

  /**
   * Whether every own partition is clean or only became dirty at `revision`. Otherwise older messages must be claimed
   * first.
   */
  #isIdleExceptAt(revision: number): boolean {
    return this.#partitions.every(
      (partition) => !partition.own || partition.dirtySince === null || partition.firstRevision === revision,
    );
  }

  /** Returns the ms until the first dirty partition's grace period ends, or null if no partition is dirty. */
  graceLeftMs(now: number): number | null {
    const left = this.#partitions
      .filter(({ dirtySince }) => dirtySince !== null)
      .map((partition) => this.#graceLeftMs(partition, now));
    return left.length === 0 ? null : Math.min(...left);
  }

  #graceLeftMs({ index, dirtySince, firstRevision, own }: PartitionState, now: number): number {
    if (firstRevision === 0 || this.isPassed(index)) return 0;
    return Math.max(0, (own ? GRACE_MS : this.roster.graceMs(now)) - (now - (dirtySince ?? now)));
  }
}
