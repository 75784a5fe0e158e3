/**
 * Finds the messages that have no ticket while others have one: tasks without a key, and those that a worker has lost or handed
 * back. They get half of the claims of their priority, oldest first.
 *
 * A scan reads past the tickets of one priority, so it is repeated whenever a fixed fraction of them has been used. A message
 * is then found within one round, and a claim costs the same for any number of keys and workers:
 *
 *     all workers together have used that fraction ─▶ scan own partitions, and those that had messages to spare
 *     this worker alone has                        ─▶ scan all partitions, because their owners may be busy
 *     a worker has left, and may have lost claims  ─▶ scan own partitions at once; a few workers scan all
 */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, type Reads, type Results } from "../../../client/kv/multi-read.ts";
import { getOp, prefixEnd } from "../../../client/kv/requests.ts";
import type { RequestOp } from "../../../shared/wire/kv.ts";
import { type Layout, LOWEST_PRIORITY, visiblePartition } from "../../storage/layout.ts";
import type { Partitions } from "../fleet/partitions.ts";
import type { Candidate, Claimed, MessageCandidate } from "./claimer.ts";
import { findUnclaimed } from "./listing.ts";
import { Rotation, type Sweep } from "./rotation.ts";
import type { Tickets } from "./tickets.ts";
import type { UrgentMessages } from "./urgent-messages.ts";

/** Scans are spaced so that each kind costs a claim at most this many keys. */
const TICKETS_READ_PER_CLAIM = 4;
/** This many tickets do not delay a scan. */
const FEW_TICKETS = 128;
const MIN_CLAIMS_PER_FULL_SCAN = 8;
/** How many consumers scan all partitions after another has left. The cost of that must not grow with the fleet. */
const FULL_SCANS_PER_DEPARTURE = 3;
/** How many extra keys to list per partition, for claims and tickets that the consumer does not know yet. */
const EXTRA_KEYS = 16;
/** How long candidates that suffice for a claim put off a scan, in ms. */
const LISTING_TTL_MS = 100;
const NO_MARKERS = { kvs: [], more: false };

/** The scanner's access to the queue. */
export interface ScanSource {
  read<const Shape extends Reads>(
    reads: Shape,
    ctx: OperationContext,
  ): Promise<{ results: Results<Shape>; revision: number }>;
  promoteIfDue(ctx: OperationContext): Promise<unknown> | undefined;
  /** Leaves out the messages that the consumer passes over. */
  wanted<Each extends Candidate>(candidates: readonly Each[]): readonly Each[];
  passedOverCount(): number;
}

interface Parts {
  readonly store: Pick<Store, "clock" | "random">;
  readonly layout: Layout;
  readonly partitions: Partitions;
  readonly urgent: UrgentMessages;
}

/** The state of the search at one priority. */
interface Search {
  readonly priority: number;
  readonly rotation: Rotation;
  /** Oldest first. */
  candidates: MessageCandidate[];
  /** The partitions in which the last scan found candidates. */
  foundIn: readonly number[];
  scannedAt: number;
  /** `Tickets.usedAt` at the last scan. */
  used: number;
  claimsSinceScan: number;
  /** The last `FleetView.departures` that this search has seen. */
  departures: number;
  /** All partitions are scanned when this reaches 1. It starts at random, so that workers do so at different times. */
  towardsFullScan: number;
  /** Whether the candidates get the larger half of the next claim that they share with tickets. */
  isFavoured: boolean;
}

export class Unticketed {
  readonly #tickets: Tickets;
  readonly #parts: Parts;
  readonly #source: ScanSource;
  readonly #searches: readonly Search[];
  readonly #claimCounts = new Map<number, number>();

  constructor(tickets: Tickets, parts: Parts, source: ScanSource) {
    this.#tickets = tickets;
    this.#parts = parts;
    this.#source = source;
    const towardsFullScan = parts.store.random.uint32() / 2 ** 32;
    this.#searches = Array.from({ length: LOWEST_PRIORITY + 1 }, (_, priority) => ({
      priority,
      rotation: new Rotation(),
      candidates: [],
      foundIn: [],
      scannedAt: 0,
      used: Number.NEGATIVE_INFINITY,
      claimsSinceScan: 0,
      departures: parts.partitions.fleet.departures,
      towardsFullScan,
      isFavoured: true,
    }));
  }

  /** Returns their share of a claim of `want` messages. Makes at least one read. */
  async choose(want: number, ctx: OperationContext): Promise<readonly MessageCandidate[]> {
    await this.#source.promoteIfDue(ctx);
    const tickets = this.#tickets;
    // Announced messages are found by scans here, and would otherwise accumulate.
    this.#parts.partitions.takeArrivals(this.#parts.store.clock.now());
    const search = await this.#mostUrgent(want, ctx);
    if (search.priority > tickets.priority) return [];
    const half = Math.floor((want + Number(search.isFavoured)) / 2);
    search.candidates = this.#eligible(search.candidates);
    const chosen = search.candidates.splice(0, search.priority < tickets.priority ? want : half);
    search.isFavoured = chosen.length === 0 || !search.isFavoured;
    search.rotation.recordTaken(chosen, this.#parts.store.clock.now());
    const claims = Math.min(want, chosen.length + tickets.countAt(search.priority));
    search.claimsSinceScan += claims;
    // A consumer with capacity to spare goes on to scan and steal as usual.
    if (chosen.length + tickets.size >= want)
      search.towardsFullScan += claims / Math.max(MIN_CLAIMS_PER_FULL_SCAN, this.#interval(search));
    return chosen;
  }

  /** Leaves a partition to its owner after losing a message there. */
  recordClaims(chosen: readonly MessageCandidate[], claimed: readonly Claimed[]): void {
    for (const each of chosen) {
      if (claimed.some((won) => won.type === "message" && won.message.key === each.kv.key)) continue;
      const [search, lostIn] = [this.#searchOf(each), visiblePartition(each.partition)];
      search.isFavoured = true;
      search.scannedAt = Number.NEGATIVE_INFINITY;
      if (this.#parts.partitions.isOwn(lostIn)) continue;
      search.foundIn = search.foundIn.filter((partition) => partition !== lostIn);
      search.candidates = search.candidates.filter(({ partition }) => visiblePartition(partition) !== lostIn);
    }
  }

  /** Returns the search of the most urgent priority that has tickets or candidates, after any scan that is due. */
  async #mostUrgent(want: number, ctx: OperationContext): Promise<Search> {
    const { partitions } = this.#parts;
    const best = this.#tickets.priority;
    let search = this.#searches.find(
      ({ priority, candidates }) => priority === best || candidates.length > 0,
    ) as Search;
    this.#noteDepartures(search);
    let urgent = await this.#scan(search, this.#duePartitions(search, want), want, ctx);
    if (urgent.length === 0 && search.priority < best && search.candidates.length === 0)
      return await this.#mostUrgent(want, ctx);
    for (let [first] = urgent; first !== undefined; [first] = urgent) {
      const next = this.#searchOf(first);
      const found = partitionsOf(urgent.filter((each) => this.#searchOf(each) === next));
      const own = found.filter((partition) => partitions.isOwn(partition));
      urgent = await this.#scan(next, own.length > 0 ? own : found, want, ctx);
      if (next.candidates.length > 0) search = next;
    }
    return search;
  }

  /** Makes a scan due if a consumer has left, unless scans are frequent anyway. */
  #noteDepartures(search: Search): void {
    const { fleet } = this.#parts.partitions;
    if (search.departures === fleet.departures) return;
    search.departures = fleet.departures;
    if (this.#interval(search) === 0) return;
    search.used = search.scannedAt = Number.NEGATIVE_INFINITY;
    if (fleet.position < FULL_SCANS_PER_DEPARTURE) search.towardsFullScan = 1;
  }

  /** The number of claims between scans. */
  #interval({ priority }: Search): number {
    return Math.max(0, this.#tickets.countAt(priority) - FEW_TICKETS) / TICKETS_READ_PER_CLAIM;
  }

  #duePartitions(search: Search, want: number): readonly number[] {
    const { store, partitions } = this.#parts;
    const claims = Math.max(search.claimsSinceScan, this.#tickets.usedAt(search.priority) - search.used);
    if (claims < this.#interval(search)) return [];
    if (search.candidates.length >= want && store.clock.now() - search.scannedAt < LISTING_TTL_MS) return [];
    if (search.towardsFullScan >= 1) return this.#allPartitions;
    // A claim expires without a wake-up, so scans that are far apart include the clean partitions.
    const eligible = this.#interval(search) > 0 ? this.#allPartitions : partitions.dirtyExcept([]);
    return [...new Set([...eligible.filter((partition) => partitions.isOwn(partition)), ...search.foundIn])];
  }

  get #allPartitions(): readonly number[] {
    return Array.from({ length: this.#parts.layout.partitions }, (_, partition) => partition);
  }

  /** Replaces the candidates with those of the `due` partitions, if any. Returns the more urgent messages, in order. */
  async #scan(
    search: Search,
    due: readonly number[],
    want: number,
    ctx: OperationContext,
  ): Promise<readonly MessageCandidate[]> {
    const { store, layout, partitions, urgent } = this.#parts;
    const { priority, rotation } = search;
    const sweep = due.length > 0 ? rotation.sweep : null;
    const isFull = due.length > 0 && (sweep !== null || search.towardsFullScan >= 1);
    const listed = isFull ? this.#allPartitions : due;
    const others = partitions.dirtyExcept(sweep === null ? listed : []);
    const limit = want + Math.ceil(Math.min(search.claimsSinceScan, this.#interval(search)) / listed.length);
    const reads = {
      pages: listed.map((partition) => this.#listOps(partition, priority, limit, sweep)),
      counts: sweep === null ? urgent.countOps(others) : [],
    };
    const { results, revision } = await this.#source.read(reads, ctx);
    let wasTooShort = false;
    const found = results.pages.flatMap((keys, at) => {
      const partition = listed[at] as number;
      const unclaimed = findUnclaimed(layout, partition, { ...keys, markers: NO_MARKERS }, sweep === null);
      const messages = this.#eligible(unclaimed.messages);
      if (unclaimed.isComplete && messages.length === 0) partitions.markScanned(partition, revision);
      wasTooShort ||= keys.claims.kvs.length > (this.#claimCounts.get(partition) ?? 0) + EXTRA_KEYS;
      this.#claimCounts.set(partition, keys.claims.kvs.length);
      return messages;
    });
    if (listed.length > 0) {
      search.candidates = found.filter((each) => this.#searchOf(each) === search).sort(byOrder);
      if (sweep !== null && search.candidates.length === 0) {
        rotation.recordEnd({ ...sweep, isStealing: true });
        return await this.#scan(search, due, want, ctx);
      }
      search.foundIn = partitionsOf(search.candidates);
      search.scannedAt = store.clock.now();
      search.used = wasTooShort ? Number.NEGATIVE_INFINITY : this.#tickets.usedAt(priority);
      search.claimsSinceScan = 0;
      if (isFull && sweep === null) search.towardsFullScan = 0;
    }
    const read = async <const Shape extends Reads>(shape: Shape): Promise<Results<Shape>> =>
      (await this.#source.read(shape, ctx)).results;
    const elsewhere = await urgent.list(others, results.counts, priority, read);
    return this.#eligible([...found, ...elsewhere].filter((each) => this.#searchOf(each).priority < priority)).sort(
      byOrder,
    );
  }

  /** Returns the reads of a partition's claims, and of about `limit` messages that have neither a claim nor a ticket. */
  #listOps(
    partition: number,
    priority: number,
    limit: number,
    sweep: Sweep | null,
  ): { claims: RequestOp; ready: RequestOp[] } {
    const { layout } = this.#parts;
    const extra = EXTRA_KEYS + (this.#claimCounts.get(partition) ?? 0) + this.#source.passedOverCount();
    return {
      claims: getPrefixOp(layout.claims(partition), { keysOnly: true }),
      ready: layout.withHidden(partition).map((each) => {
        const prefix = layout.ready(each);
        return getOp(sweep === null ? prefix : `${prefix}${sweep.cursors.get(each) ?? priority}\0`, {
          rangeEnd: prefixEnd(prefix),
          limit: limit + extra + this.#tickets.countIn(each, priority),
          keysOnly: true,
          maxCount: 0,
        });
      }),
    };
  }

  #eligible(messages: readonly MessageCandidate[]): MessageCandidate[] {
    return this.#source.wanted(messages).filter((each) => !this.#tickets.coversListed(each));
  }

  #searchOf({ order }: MessageCandidate): Search {
    return (this.#searches[Number(order[0])] ?? this.#searches[LOWEST_PRIORITY]) as Search;
  }
}

function partitionsOf(messages: readonly MessageCandidate[]): readonly number[] {
  return [...new Set(messages.map(({ partition }) => visiblePartition(partition)))];
}

function byOrder(a: MessageCandidate, b: MessageCandidate): number {
  return a.order < b.order ? -1 : 1;
}
