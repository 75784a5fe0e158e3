/**
 * Finds ready messages and claims them, in two round trips for any number of messages.
 *
 * 1. One transaction lists the message keys, claim keys and group markers of every dirty partition.
 * 2. `listing.ts` chooses among them, and `claimer.ts` claims and reads the chosen messages.
 *
 * A message that arrives while the consumer is idle is named in its wake-up, and is claimed without the first step.
 * So is a message that has a ticket (`fair-claims.ts`).
 */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, type Reads, type Results, readNamed } from "../../../client/kv/multi-read.ts";
import { getOp, prefixEnd } from "../../../client/kv/requests.ts";
import type { TxnBatcher } from "../../../client/session/txn-batcher.ts";
import { inBackground } from "../../../shared/arguments/background.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { FailureLog } from "../../handlers/failure-log.ts";
import type { SharedSlots } from "../../handlers/shared-limit.ts";
import type { Starts } from "../../handlers/starts.ts";
import { isHidden, type Layout, LOWEST_PRIORITY, messageIdOf, visiblePartition } from "../../storage/layout.ts";
import { hasManyConsumers } from "../fleet/consumer-count.ts";
import { GRACE_MS } from "../fleet/delays.ts";
import type { Partitions } from "../fleet/partitions.ts";
import type { RosterWriter } from "../fleet/roster-writer.ts";
import { censusOf, censusReads, isEmpty, occupiedPartitions } from "../store/census.ts";
import type { PauseState } from "../store/pause.ts";
import { promoteAll } from "../store/promotion.ts";
import { type Candidate, type Claimed, Claimer } from "./claimer.ts";
import { FairClaims } from "./fair-claims.ts";
import type { LimitedClaims } from "./limited-claims.ts";
import { type Found, findUnclaimed, Listing, type PartitionKeys } from "./listing.ts";
import type { Rotation, Sweep } from "./rotation.ts";
import { type Backlog, WorkStealing } from "./stealing.ts";
import type { Tickets } from "./tickets.ts";
import type { ScanSource } from "./unticketed.ts";
import { UrgentMessages } from "./urgent-messages.ts";

export interface ScanResult {
  readonly claimed: readonly Claimed[];
  /** When the next delayed message is due, in Unix milliseconds, or null if none is known. */
  readonly nextDue: number | null;
}

/** The result of a scan that has found messages, but no slot of a shared limit. */
export const NO_SLOT: ScanResult = { claimed: [], nextDue: null };

/** A listing, and the read that it came from. */
interface Scan {
  readonly listing: Listing;
  readonly scannedAt: number;
  readonly revision: number;
  /** The sweep as it was at the time of the read, or null if the partitions were listed from their start. */
  readonly sweep: Sweep | null;
  /** How many messages of the sweep have not been taken. Infinite if the read did not reach its end. */
  unswept: number;
}

export interface ScannerOptions {
  readonly failureLog: FailureLog;
  readonly batcher: TxnBatcher;
  readonly layout: Layout;
  readonly partitions: Partitions;
  readonly consumerId: ByteString;
  readonly pause: PauseState;
  readonly starts: Starts;
  readonly rotation: Rotation;
  readonly help: RosterWriter;
  readonly tickets?: Tickets | undefined;
  readonly limited?: LimitedClaims | undefined;
  readonly sharedSlots?: SharedSlots | undefined;
}

/** How many extra keys to list per partition, because other consumers may claim some of the messages. */
const EXTRA_KEYS = 16;
/** How many more messages to count than seem necessary, because other consumers may have claimed more meanwhile. */
const COUNT_MARGIN = 256;
const MAX_GROUPS = 32;
const MAX_KEYS = 2_048;
/** Up to this many expected claims are listed in every partition, because one of them may have all the oldest messages. */
const SURPLUS_KEYS = 64;
/**
 * How long a listing is reused, in ms. It goes stale as other consumers claim messages and higher-priority ones arrive.
 */
const LISTING_TTL_MS = 100;
/** For this long after a count has shown a backlog, the queue is scanned without another. */
const BUSY_MS = 5_000;

export class Scanner {
  readonly #store: Store;
  readonly #layout: Layout;
  readonly #failureLog: FailureLog;
  readonly #partitions: Partitions;
  readonly #pause: PauseState;
  readonly #batcher: TxnBatcher;
  readonly #claimer: Claimer;
  readonly #stealing: WorkStealing;
  readonly #urgent: UrgentMessages;
  readonly #rotation: Rotation;
  readonly #help: RosterWriter;
  readonly #tickets: Tickets | undefined;
  readonly #sharedSlots: SharedSlots | undefined;
  readonly #fair: FairClaims | undefined;
  /**
   * The number of claims in each partition when it was last read. A scan lists that many extra keys, to get past the
   * claimed messages.
   */
  readonly #claimCounts = new Map<number, number>();
  /** See `Throttle`. */
  #passedOver: ReadonlySet<ByteString> | undefined;
  #claimedSinceScan = 0;
  #isStealing = false;
  /** How many messages the latest scan has counted in other consumers' partitions, or 0 if it made no count. */
  #othersWaiting = 0;
  /** Whether a census would probably not save the next scan of other consumers' partitions. */
  #skipsCensus = false;
  #hasCounted = false;
  #backlogSeenAt = Number.NEGATIVE_INFINITY;
  /** When this consumer promotes the first delayed message, or null if it leaves that to others. */
  #nextDue: number | null = null;
  #promotedAt = Number.NEGATIVE_INFINITY;
  #extraKeys = EXTRA_KEYS;
  #latest: Scan | null = null;
  /**
   * For each partition with more groups than one scan lists, the key after which the next scan resumes, so that no group
   * starves.
   */
  readonly #groupCursors = new Map<number, ByteString>();

  constructor(options: ScannerOptions) {
    const { batcher, layout, partitions, consumerId, pause, starts, rotation, help, tickets, limited } = options;
    this.#store = batcher.session.store;
    this.#batcher = batcher;
    this.#layout = layout;
    this.#failureLog = options.failureLog;
    this.#partitions = partitions;
    this.#pause = pause;
    this.#rotation = rotation;
    this.#help = help;
    this.#sharedSlots = options.sharedSlots;
    this.#tickets = tickets;
    this.#claimer = new Claimer(batcher, layout, consumerId, starts, limited);
    this.#urgent = new UrgentMessages(layout);
    this.#stealing = new WorkStealing(this.#store.random);
    const parts = { batcher, layout, partitions, pause, help, claimer: this.#claimer, urgent: this.#urgent };
    this.#fair = tickets && new FairClaims(tickets, parts, this.#source());
  }

  /** Sets the messages that `claim` leaves in the queue. Call it between claims. */
  passOver(messageIds: ReadonlySet<ByteString> | undefined): void {
    if (messageIds === this.#passedOver) return;
    this.#passedOver = messageIds;
    this.rescan();
  }

  /** Makes the next claim list all partitions. */
  rescan(): void {
    this.#latest = null;
    this.#partitions.wakeAll(this.#store.clock.now());
  }

  #wanted<Each extends Candidate>(candidates: readonly Each[]): readonly Each[] {
    const passedOver = this.#passedOver;
    if (passedOver === undefined) return candidates;
    return candidates.filter((each) => each.type !== "message" || !passedOver.has(messageIdOf(each.order)));
  }

  /** Promotes the due messages without claiming any. */
  async promoteDue(ctx: OperationContext): Promise<void> {
    await this.#read([], ctx);
    if (this.hasDueMessages) await promoteAll(this.#layout, this.#batcher, this.#failureLog, ctx);
  }

  /** Claims up to `want` messages and message groups. */
  async claim(want: number, ctx: OperationContext): Promise<ScanResult> {
    if (this.#fair?.hasWork === true) {
      if (this.#partitions.pendingPoll !== null) await this.#takeCensus(ctx);
      const count = this.#sharedSlots?.reserve(want) ?? want;
      if (count === 0) return NO_SLOT;
      const claimed = await this.#fair.claim(count, ctx);
      if (claimed.length > 0 || this.#fair.isDenied) return { claimed, nextDue: this.#nextDue };
    }
    let scan = this.#reusableScan(want) ?? this.#announced(want) ?? (await this.#scan(want, ctx));
    // A member of a fleet with nothing else to claim promotes afterwards, which leaves the messages to their owners.
    const promotesFirst = scan.listing.size > 0 || this.#partitions.roster.rank === null;
    if (this.hasDueMessages && promotesFirst && (await this.#promoteFirst(ctx))) scan = await this.#scan(want, ctx);
    if (this.#pause.isPaused) return { claimed: [], nextDue: null };
    // The scan may have brought tickets.
    if (this.#tickets?.sampledAt !== undefined && this.#fair?.hasWork === true) {
      const count = this.#sharedSlots?.reserve(want) ?? want;
      if (count === 0) return NO_SLOT;
      const claimed = await this.#fair.claim(count, ctx);
      if (claimed.length > 0 || this.#fair.isDenied) {
        if (scan.listing.size === 0) this.#take(scan, 0);
        return { claimed, nextDue: this.#nextDue };
      }
    }
    let count = this.#isStealing ? Math.min(want, this.#stealing.batchLimit) : want;
    if (this.#sharedSlots !== undefined && scan.listing.size > 0) {
      count = this.#sharedSlots.reserve(Math.min(count, scan.listing.size));
      // Announced messages are in no listing that the next claim could use.
      if (count < scan.listing.size && scan !== this.#latest) this.#partitions.wakeAssigned(this.#store.clock.now());
      if (count === 0) return NO_SLOT;
    }
    const chosen = this.#take(scan, count);
    // A sweep that has ended says nothing about the messages before its cursors.
    if (chosen.length === 0 && scan.sweep !== null && scan.unswept === 0) return await this.claim(want, ctx);
    const claimed = chosen.length === 0 ? [] : await this.#claimer.claim(chosen);
    this.#claimedSinceScan += claimed.length;
    const lost = chosen.length - claimed.length;
    if (this.#isStealing) this.#stealing.record(claimed.length, lost);
    if (this.#isStealing && claimed.length > 0) this.#callForHelp(claimed, scan.listing.size);
    // Most claims were lost to another consumer that is working through the same messages, so discard the listing.
    if (lost > claimed.length) this.#latest = null;
    return { claimed, nextDue: this.#nextDue };
  }

  /** Call it after stealing. A message that its owner had no time to claim shows no need for help. */
  #callForHelp(stolen: readonly Claimed[], stillListed: number): void {
    const wasLeft = (each: Claimed): boolean =>
      each.type === "group"
        ? this.#partitions.wasLeft(each.partition, 0)
        : this.#partitions.wasLeft(visiblePartition(each.message.stored.envelope.l), each.message.createRevision);
    const waiting = Math.max(stillListed, this.#othersWaiting - stolen.length);
    this.#skipsCensus = waiting > 0;
    if (stolen.some(wasLeft)) this.#help.onTakeover(Math.ceil(waiting / stolen.length));
  }

  #source(): ScanSource {
    return {
      read: (reads, ctx) => this.#read(reads, ctx),
      promoteIfDue: (ctx) => (this.hasDueMessages ? this.#promoteFirst(ctx) : undefined),
      wanted: (candidates) => this.#wanted(candidates),
      passedOverCount: () => this.#passedOver?.size ?? 0,
    };
  }

  #take(scan: Scan, want: number): readonly Candidate[] {
    const { listing, revision, sweep } = scan;
    const chosen = this.#wanted(listing.take(want, this.#store.random));
    for (const partition of listing.takeFinished()) this.#partitions.markScanned(partition, revision);
    this.#rotation.recordTaken(chosen, this.#store.clock.now());
    if (sweep === null) return chosen;
    scan.unswept -= chosen.filter((each) => each.type === "message" && each.order[0] === sweep.priority).length;
    if (scan.unswept === 0) {
      this.#rotation.recordEnd(sweep);
      this.#latest = null;
    }
    return chosen;
  }

  /**
   * Promotes the due messages before a claim, because they may be more urgent than the listed ones. Does so once per
   * `LISTING_TTL_MS`, so that a steady flow of retries does not cause a scan for each claim. Returns whether it did.
   */
  async #promoteFirst(ctx: OperationContext): Promise<boolean> {
    const { clock } = this.#store;
    if (this.#pause.isPaused || clock.now() - this.#promotedAt < LISTING_TTL_MS) return false;
    await promoteAll(this.#layout, this.#batcher, this.#failureLog, ctx);
    this.#promotedAt = clock.now();
    this.#partitions.wakeAll(this.#promotedAt);
    return true;
  }

  /** Whether the latest read has shown a delayed message that this consumer must promote now. */
  get hasDueMessages(): boolean {
    return this.#nextDue !== null && this.#nextDue <= this.#store.clock.wallClock();
  }

  #reusableScan(want: number): Scan | null {
    const scan = this.#latest;
    if (scan === null || scan.listing.size < want / 2) return null;
    if (scan.sweep?.priority !== this.#rotation.sweep?.priority) return null;
    return this.#store.clock.now() - scan.scannedAt < LISTING_TTL_MS ? scan : null;
  }

  /**
   * Returns the messages that wake-ups have announced, or null if there are none. Their partitions stay dirty until a
   * scan, unless the consumer is enrolled. A deputy or a poll then finds a message that no wake-up has named.
   */
  #announced(want: number): Scan | null {
    const arrivals = this.#partitions.takeArrivals(this.#store.clock.now());
    if (arrivals.length === 0) return null;
    this.#isStealing = false;
    const { roster, needsLinearizableScan } = this.#partitions;
    if (roster.rank !== null && arrivals.length <= want && !needsLinearizableScan) {
      for (const { partition, revision } of arrivals) this.#partitions.markScanned(partition, revision);
    }
    return withoutRead(Listing.ofArrivals(this.#layout, arrivals), null);
  }

  /** Executes `reads`, and also reads the consumer registrations, the first delayed message and the pause key. */
  async #read<const Shape extends Reads>(
    reads: Shape,
    ctx: OperationContext,
    isCensus = false,
    isBackground = false,
  ): Promise<{ results: Results<Shape>; revision: number }> {
    const layout = this.#layout;
    const sample = this.#partitions.sampler?.();
    const all = {
      sampled: sample?.reads ?? [],
      results: reads,
      consumers: this.#partitions.fleet.isWatched ? [] : [getPrefixOp(layout.consumers)],
      delayed: getPrefixOp(layout.allDelayed, { keysOnly: true, limit: 1, maxCount: 0 }),
      paused: isCensus ? [] : [getOp(layout.paused)],
    };
    // A stale read is safe because claims are transactional. Read linearizably only if there may be messages that no
    // wake-up announced.
    const { needsLinearizableScan } = this.#partitions;
    const call = { ...ctx.callOptions(), consistency: needsLinearizableScan ? "linearizable" : "session" } as const;
    const { results, consumers, delayed, paused, sampled, revision } = await ctx.race(
      readNamed(this.#store, all, isBackground ? inBackground(call) : call),
    );
    if (needsLinearizableScan) this.#partitions.recordLinearizableScan();
    for (const { kvs } of consumers) this.#partitions.fleet.onScanned(kvs);
    const [due = null] = delayed.kvs.map(({ key }) => layout.dueOf(key));
    // A plan outlasts the consumer's duty, because full deputies renew their call only after a wake-up.
    const planned = due === this.#partitions.firstDue ? this.#nextDue : null;
    this.#partitions.firstDue = due;
    this.#nextDue = due === null ? null : (this.#promotionTime(due, isCensus) ?? planned);
    if (paused.some(({ count }) => count > 0)) this.#pause.observe(true);
    const observing = sample?.observe(sampled);
    if (observing !== undefined) await ctx.race(observing);
    return { results, revision };
  }

  /** In a fleet, the consumers on duty promote in the order of their rank, and the others only what they find overdue. */
  #promotionTime(due: number, isCensus: boolean): number | null {
    const { roster } = this.#partitions;
    const [now, wallClock] = [this.#store.clock.now(), this.#store.clock.wallClock()];
    // The deputies learn of a message only after their grace period.
    if (!isCensus && due <= wallClock + GRACE_MS) return due;
    const at = due + roster.promotionDelayMs(now);
    if (at <= wallClock) this.#help.onTakeover(0);
    return at <= wallClock || roster.isOnDuty(now) ? at : null;
  }

  /** Whether the next scan is a poll, or checks on other consumers, and so will probably find nothing. */
  get #needsCensus(): boolean {
    const partitions = this.#partitions;
    if (partitions.pendingPoll !== null) return true;
    if (partitions.roster.rank === null || this.#rotation.sweep !== null) return false;
    const [first] = partitions.selectForScan(this.#store.clock.now());
    if (first === undefined) return this.hasDueMessages;
    return !partitions.isOwn(first) && !partitions.isPassed(first) && !this.#skipsCensus;
  }

  get #expectsNothing(): boolean {
    if (!hasManyConsumers(this.#store) || this.#store.clock.now() - this.#backlogSeenAt < BUSY_MS) return false;
    if (!this.#partitions.needsLinearizableScan || this.#rotation.sweep !== null) return false;
    return !this.hasDueMessages && this.#partitions.dirtyExcept([]).length > 1;
  }

  /** Counts the messages, and marks the partitions that have none as scanned. */
  async #count(
    ctx: OperationContext,
    isCensus: boolean,
  ): Promise<{ results: Results<ReturnType<typeof censusReads>>; revision: number }> {
    const { emptiness } = this.#partitions;
    const [hasMany, dirty] = [hasManyConsumers(this.#store), this.#partitions.dirtyExcept([])];
    // If no wake-up has caused the count, the client may be making one for each of its consumers.
    const isBackground = hasMany && (!this.#hasCounted || emptiness.seemsEmpty) && !this.hasDueMessages;
    const read = await this.#read(censusReads(this.#layout, hasMany && dirty.length > 1), ctx, isCensus, isBackground);
    const occupied = occupiedPartitions(this.#layout, read.results) ?? dirty;
    for (const partition of dirty)
      if (!occupied.includes(partition)) this.#partitions.markScanned(partition, read.revision);
    this.#hasCounted = true;
    emptiness.emptyAt = isEmpty(read.results) ? read.revision : null;
    return read;
  }

  /** Updates the state of all partitions with one small read. */
  async #takeCensus(ctx: OperationContext): Promise<void> {
    const partitions = this.#partitions;
    const dirty = partitions.dirtyExcept([]);
    const startedAt = this.#store.clock.now();
    const { results, revision } = await this.#count(ctx, true);
    const [census, poll, now] = [censusOf(results), partitions.pendingPoll, this.#store.clock.now()];
    partitions.roster.recordRead(now - startedAt);
    partitions.pendingPoll = null;
    this.#skipsCensus = census === "unknown";
    if (census === "claimed") for (const partition of dirty) partitions.markScanned(partition, revision);
    if (poll === null || isEmpty(results)) return;
    if (census !== "claimed" || poll === "full") partitions.poll("assigned", now);
    if (census === "unclaimed" || (census === "unknown" && poll === "full")) partitions.suspectAll(revision, now);
  }

  /** Replaces a scan that no wake-up has caused with a few counts. Returns false if the queue has messages. */
  async #confirmEmpty(ctx: OperationContext): Promise<boolean> {
    const { results } = await this.#count(ctx, false);
    if (occupiedPartitions(this.#layout, results) === null) this.#backlogSeenAt = this.#store.clock.now();
    return isEmpty(results);
  }

  /** Finds the partitions with unclaimed work by counting keys, which is much cheaper than listing them. */
  async #backlogs(partitions: readonly number[], want: number, ctx: OperationContext): Promise<readonly Backlog[]> {
    const layout = this.#layout;
    const maxCount = want + COUNT_MARGIN + Math.max(0, ...this.#claimCounts.values());
    const reads = partitions.map((partition) => ({
      claims: getPrefixOp(layout.claims(partition), { countOnly: true }),
      markers: getPrefixOp(layout.groupMarkers(partition), { countOnly: true, maxCount }),
      ready: layout
        .withHidden(partition)
        .map((each) => getPrefixOp(layout.ready(each), { keysOnly: true, limit: 1, maxCount })),
    }));
    const { results, revision } = await this.#read(reads, ctx);
    const backlogs: Backlog[] = [];
    for (const [at, counts] of results.entries()) {
      const partition = partitions[at] as number;
      const [claims, groups] = [counts.claims.count, counts.markers.count];
      const ready = counts.ready.reduce((sum, { count }) => sum + count, 0);
      // A count that stopped at its bound cannot show that everything is claimed.
      const unclaimed = Math.max(ready + groups - claims, Number(ready >= maxCount || groups === maxCount));
      const firsts = counts.ready.map(({ kvs }) => Number(kvs[0]?.key[layout.ready(partition).length]));
      const priority = Math.min(LOWEST_PRIORITY, ...firsts.filter((first) => !Number.isNaN(first)));
      this.#claimCounts.set(partition, claims);
      if (unclaimed > 0) backlogs.push({ partition, unclaimed, priority });
      else this.#partitions.markScanned(partition, revision);
    }
    if (backlogs.length > 0) this.#partitions.recordUnclaimed();
    this.#othersWaiting = backlogs.reduce((sum, { unclaimed }) => sum + unclaimed, 0);
    return backlogs;
  }

  /** Chooses the partitions to list, and lists them. */
  async #scan(want: number, ctx: OperationContext): Promise<Scan> {
    let takesCensus = this.#needsCensus;
    if (takesCensus) await this.#takeCensus(ctx);
    else if (this.#expectsNothing) takesCensus = await this.#confirmEmpty(ctx);
    this.#othersWaiting = 0;
    const scannedAt = this.#store.clock.now();
    const sweep = this.#rotation.sweep === null ? null : { ...this.#rotation.sweep };
    this.#latest = null;
    let partitions = this.#partitions.selectForScan(scannedAt, sweep?.isStealing);
    if (partitions.length === 0 && (takesCensus || !this.hasDueMessages)) return withoutRead(new Listing(), sweep);
    const isStealing = partitions.some((partition) => !this.#partitions.isOwn(partition));
    this.#isStealing = isStealing;
    if (isStealing) want = Math.min(want, this.#stealing.batchLimit);
    if (isStealing && sweep === null && partitions.length > 1) {
      partitions = this.#stealing.choose(await this.#backlogs(partitions, want, ctx), want);
      if (partitions.length === 0) return withoutRead(new Listing(), sweep);
    }
    const skip = isStealing && sweep === null ? this.#stealing.nextSkip() : 0;
    const expected = Math.min(MAX_KEYS, Math.max(want, 1.25 * this.#claimedSinceScan));
    const perPartition = Math.ceil(expected / partitions.length);
    const limit = Math.max(Math.min(SURPLUS_KEYS, Math.ceil(expected)), perPartition) + skip;
    this.#claimedSinceScan = 0;
    // A sweep lists one priority, so more urgent messages may be in any partition.
    const others = this.#partitions.dirtyExcept(sweep === null ? partitions : []);
    const reads = {
      listed: partitions.map((partition) => this.#listOps(partition, limit, sweep)),
      urgentCounts: sweep === null ? this.#urgent.countOps(others) : [],
    };
    const { results, revision } = await this.#read(reads, ctx);
    // The read may have shown that some of the partitions now belong to a new consumer.
    if (!isStealing && partitions.some((partition) => !this.#partitions.isOwn(partition))) {
      return await this.#scan(want, ctx);
    }
    const listed = this.#recordKeys(partitions, results.listed, Math.min(want, perPartition), sweep);
    const found = listed.filter((each) => !this.#leavesToOwner(each));
    const listing = new Listing(found);
    if (listing.size > 0) this.#partitions.recordUnclaimed();
    listing.skipHead(skip, want);
    const priority = listing.priorityWithin(want);
    if (others.length > 0 && !Number.isNaN(priority)) {
      const read = async <const Shape extends Reads>(urgent: Shape): Promise<Results<Shape>> =>
        (await this.#read(urgent, ctx)).results;
      listing.addUrgent(this.#wanted(await this.#urgent.list(others, results.urgentCounts, priority, read)), priority);
    }
    const unswept = found.reduce(
      (sum, { messages, cutoff }) => sum + (cutoff === null ? messages.length : Infinity),
      0,
    );
    this.#latest = { listing, scannedAt, revision, sweep, unswept };
    return this.#latest;
  }

  /** A workflow that has just resumed gets a whole grace period, because its owner may continue it without a replay. */
  #leavesToOwner({ partition, messages, groups, isComplete }: Found): boolean {
    const [only] = messages;
    if (only === undefined || messages.length + groups.length > 1 || !isComplete || !isHidden(only.partition))
      return false;
    return this.#partitions.leaveToOwner(partition, only.kv.createRevision, this.#store.clock.now());
  }

  /** Returns the reads of a partition's `PartitionKeys`, with about `limit` unclaimed messages. */
  #listOps(
    partition: number,
    limit: number,
    sweep: Sweep | null,
  ): { claims: RequestOp; markers: RequestOp; ready: RequestOp[] } {
    const layout = this.#layout;
    const extra = this.#extraKeys + (this.#claimCounts.get(partition) ?? 0);
    const page = (prefix: ByteString, after: ByteString | undefined, keys: number): RequestOp => {
      const options = { rangeEnd: prefixEnd(prefix), keysOnly: true, limit: keys + extra, maxCount: 0 };
      return getOp(after === undefined ? prefix : `${after}\0`, options);
    };
    return {
      claims: getPrefixOp(layout.claims(partition), { keysOnly: true }),
      markers: page(layout.groupMarkers(partition), this.#groupCursors.get(partition), MAX_GROUPS),
      ready: layout.withHidden(partition).map((each) => {
        const [prefix, cursor] = [layout.ready(each), sweep?.cursors.get(each)];
        return page(
          `${prefix}${sweep?.priority ?? ""}`,
          cursor && `${prefix}${cursor}`,
          limit + (this.#tickets?.countIn(each) ?? 0) + (this.#passedOver?.size ?? 0),
        );
      }),
    };
  }

  /** Returns the unclaimed work in each partition, and adjusts the next scan to what this one has read. */
  #recordKeys(
    partitions: readonly number[],
    listed: readonly PartitionKeys[],
    wantEach: number,
    sweep: Sweep | null,
  ): readonly Found[] {
    let needsDeeperScan = false;
    const allFound = listed.map((keys, at) => {
      const partition = partitions[at] as number;
      const found = findUnclaimed(this.#layout, partition, keys, sweep === null && !this.#groupCursors.has(partition));
      const lastMarker = keys.markers.more ? keys.markers.kvs.at(-1)?.key : undefined;
      if (lastMarker === undefined) this.#groupCursors.delete(partition);
      else this.#groupCursors.set(partition, lastMarker);
      this.#claimCounts.set(partition, keys.claims.kvs.length);
      needsDeeperScan ||=
        (found.cutoff !== null && found.messages.length < wantEach) || (keys.markers.more && found.groups.length === 0);
      const tickets = this.#tickets;
      const messages = this.#wanted(found.messages);
      return {
        ...found,
        messages: tickets === undefined ? messages : messages.filter((each) => !tickets.coversListed(each)),
      };
    });
    // If other consumers hold most of what was listed, list more keys in the next scan.
    this.#extraKeys = needsDeeperScan ? Math.min(MAX_KEYS, 2 * this.#extraKeys) : EXTRA_KEYS;
    return allFound;
  }
}

function withoutRead(listing: Listing, sweep: Sweep | null): Scan {
  return { listing, scannedAt: 0, revision: 0, sweep, unswept: 0 };
}
