/**
 * Finds ready messages and claims them, in two round trips for any number of messages.
 *
 * 1. One transaction lists the message keys, claim keys and group markers of every dirty partition.
 * 2. `claimer.ts` claims and reads the unclaimed messages.
 *
 * A message that arrives while the consumer is idle is named in its wake-up, and is claimed without the first step.
 */

import type { ByteString, KeyValue, RequestOp, ResponseOp } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { decodeKeyTime } from "../../kv/ordered-ids.ts";
import { getOp, prefixRange, putOp, rangeAt } from "../../kv/requests.ts";
import { MAX_WEIGHT } from "../../placement/placement.ts";
import type { TxnBatcher } from "../../session/txn-batcher.ts";
import type { Starts } from "../starts.ts";
import { encodeRegistration } from "../workers.ts";
import { type Candidate, type Claimed, Claimer, type MessageCandidate } from "./claimer.ts";
import { type Layout, LOWEST_PRIORITY, messageIdOf, visiblePartition } from "./layout.ts";
import type { Partitions } from "./partitions.ts";
import type { PauseState } from "./pause.ts";
import { promoteAll } from "./promotion.ts";
import { type Backlog, WorkStealing } from "./stealing.ts";
import { UrgentMessages } from "./urgent-messages.ts";

export interface ScanResult {
  readonly claimed: readonly Claimed[];
  /** When the next delayed message is due, in Unix milliseconds, or null if none is known. */
  readonly nextDue: number | null;
}

/** The candidates from the last scan that the consumer has not yet tried to claim. */
interface Listing {
  readonly scannedAt: number;
  readonly revision: number;
  /** In reverse delivery order, so that `pop` returns the next message. */
  readonly messages: Candidate[];
  readonly groups: Candidate[];
  /** For each partition, how many candidates remain and whether the scan listed the whole partition. */
  readonly partitions: ReadonlyMap<number, { remaining: number; readonly isComplete: boolean }>;
}

/** How many extra keys to list per partition, because other consumers may claim some of the messages. */
const EXTRA_KEYS = 16;
/** How many more messages to count than seem necessary, because other consumers may have claimed more meanwhile. */
const COUNT_MARGIN = 256;
const MAX_GROUPS = 32;
const MAX_KEYS = 2_048;
/** Minimum number of keys to list per partition. Later claims use the surplus. */
const MIN_KEYS = 64;
/**
 * How long a listing is reused, in ms. It goes stale as other consumers claim messages and higher-priority ones arrive.
 */
const LISTING_TTL_MS = 100;

export class Scanner {
  readonly #store: Store;
  readonly #layout: Layout;
  readonly #partitions: Partitions;
  readonly #consumerId: ByteString;
  readonly #pause: PauseState;
  readonly #batcher: TxnBatcher;
  readonly #claimer: Claimer;
  readonly #stealing: WorkStealing;
  readonly #urgent: UrgentMessages;
  /**
   * The number of claims in each partition when it was last read. A scan lists that many extra keys, to get past the
   * claimed messages.
   */
  readonly #claimCounts = new Map<number, number>();
  #claimedSinceScan = 0;
  #isStealing = false;
  #nextDue: number | null = null;
  #promotedAt = Number.NEGATIVE_INFINITY;
  #extraKeys = EXTRA_KEYS;
  #listing: Listing | null = null;
  /**
   * For each partition with more groups than one scan lists, the key at which the next scan resumes, so that no group
   * starves.
   */
  readonly #groupCursors = new Map<number, ByteString>();

  constructor(
    batcher: TxnBatcher,
    layout: Layout,
    partitions: Partitions,
    consumerId: ByteString,
    pause: PauseState,
    starts: Starts,
  ) {
    this.#store = batcher.session.store;
    this.#batcher = batcher;
    this.#layout = layout;
    this.#partitions = partitions;
    this.#consumerId = consumerId;
    this.#pause = pause;
    this.#claimer = new Claimer(batcher, layout, consumerId, starts);
    this.#urgent = new UrgentMessages(layout);
    this.#stealing = new WorkStealing(this.#store.random);
  }

  /** Registers the consumer and finds its partitions. Returns the revision of the registration. */
  async register(capacity: number, concurrency: number): Promise<number> {
    const registration = encodeRegistration(this.#store, concurrency);
    const success = [
      putOp(this.#layout.consumer(this.#consumerId), `${capacity}`, this.#batcher.session.id),
      getPrefixOp(this.#layout.consumers, { keysOnly: false }),
      putOp(this.#layout.registration(this.#consumerId), registration, this.#batcher.session.id),
    ];
    const { responses, revision } = await this.#batcher.add({ request: { compare: [], success, failure: [] } });
    if (responses !== null) this.#assignPartitions(rangeAt(responses, 1).kvs);
    return revision;
  }

  /** Claims up to `want` messages and message groups. */
  async claim(want: number, ctx: OperationContext): Promise<ScanResult> {
    let listing = this.#reusableListing(want) ?? this.#announcedListing() ?? (await this.#scan(want, ctx));
    if (this.#hasDueMessages && (await this.#promoteFirst(ctx))) listing = await this.#scan(want, ctx);
    if (this.#pause.isPaused) return { claimed: [], nextDue: null };
    const chosen = this.#choose(listing, this.#isStealing ? Math.min(want, this.#stealing.batchLimit) : want);
    const claimed = chosen.length === 0 ? [] : await this.#claimer.claim(chosen);
    this.#claimedSinceScan += claimed.length;
    const lost = chosen.length - claimed.length;
    if (this.#isStealing) this.#stealing.record(claimed.length, lost);
    // Most claims were lost to another consumer that is working through the same messages, so discard the listing.
    if (lost > claimed.length) this.#listing = null;
    return { claimed, nextDue: this.#nextDue };
  }

  /**
   * Promotes the due messages before a claim, because they may be more urgent than the listed ones. Does so once per
   * `LISTING_TTL_MS`, so that a steady flow of retries does not cause a scan for each claim. Returns whether it did.
   */
  async #promoteFirst(ctx: OperationContext): Promise<boolean> {
    const { clock } = this.#store;
    if (this.#pause.isPaused || clock.now() - this.#promotedAt < LISTING_TTL_MS) return false;
    await promoteAll(this.#store, this.#layout, this.#batcher, ctx);
    this.#promotedAt = clock.now();
    this.#partitions.wakeAll(this.#promotedAt);
    return true;
  }

  get #hasDueMessages(): boolean {
    return this.#nextDue !== null && this.#nextDue <= this.#store.clock.wallClock();
  }

  #reusableListing(want: number): Listing | null {
    const listing = this.#listing;
    if (listing === null || listing.messages.length + listing.groups.length < want / 2) return null;
    return this.#store.clock.now() - listing.scannedAt < LISTING_TTL_MS ? listing : null;
  }

  /**
   * Returns the messages that wake-ups have announced, or null if there are none. Their partitions stay dirty until a
   * scan.
   */
  #announcedListing(): Listing | null {
    const arrivals = this.#partitions.takeArrivals(this.#store.clock.now());
    if (arrivals.length === 0) return null;
    this.#isStealing = false;
    const messages = arrivals.map(({ partition, name, revision }): MessageCandidate => {
      const kv = { key: `${this.#layout.ready(partition)}${name}`, createRevision: revision };
      return { type: "message", partition, kv, order: name, position: Number.NaN };
    });
    return { scannedAt: 0, revision: 0, messages: messages.sort(byDescendingOrder), groups: [], partitions: new Map() };
  }

  /** Reads `ranges` together with the consumer registrations, the first delayed message and the pause key. */
  async #read(
    ranges: readonly RequestOp[],
    ctx: OperationContext,
  ): Promise<{ responses: readonly ResponseOp[]; revision: number }> {
    const layout = this.#layout;
    const success = [
      ...ranges,
      getPrefixOp(layout.consumers, { keysOnly: false }),
      getPrefixOp(layout.allDelayed, { keysOnly: true, limit: 1, maxCount: 0 }),
      getOp(layout.paused),
    ];
    // A stale read is safe because claims are transactional. Read linearizably only if there may be messages that no
    // wake-up announced.
    const { needsLinearizableScan } = this.#partitions;
    const call = { ...ctx.callOptions(), consistency: needsLinearizableScan ? "linearizable" : "session" } as const;
    const { responses, header } = await ctx.race(this.#store.txn({ compare: [], success, failure: [] }, call));
    if (needsLinearizableScan) this.#partitions.recordLinearizableScan();
    this.#assignPartitions(rangeAt(responses, -3).kvs);
    const due = rangeAt(responses, -2).kvs[0]?.key;
    this.#nextDue = due === undefined ? null : decodeKeyTime(due.slice(layout.allDelayed.length).split("/")[0] ?? "");
    if (rangeAt(responses, -1).count > 0) this.#pause.observe(true);
    return { responses, revision: header.revision };
  }

  #assignPartitions(registrations: readonly KeyValue[]): void {
    const from = this.#layout.consumers.length;
    const consumers = registrations.map(({ key, value }) => ({ id: key.slice(from), weight: parseCapacity(value) }));
    this.#partitions.assign(consumers, this.#consumerId, this.#store.clock.now());
  }

  /** Finds the partitions with unclaimed work by counting keys, which is much cheaper than listing them. */
  async #backlogs(partitions: readonly number[], want: number, ctx: OperationContext): Promise<readonly Backlog[]> {
    const layout = this.#layout;
    const maxCount = want + COUNT_MARGIN + Math.max(0, ...this.#claimCounts.values());
    const ranges = partitions.flatMap((partition) => [
      getPrefixOp(layout.claims(partition), { countOnly: true }),
      getPrefixOp(layout.groupMarkers(partition), { countOnly: true, maxCount }),
      ...this.#listReadyOps(partition, { limit: 1, maxCount }),
    ]);
    const { responses, revision } = await this.#read(ranges, ctx);
    const backlogs: Backlog[] = [];
    for (const [index, partition] of partitions.entries()) {
      const at = (index * ranges.length) / partitions.length;
      const claims = rangeAt(responses, at).count;
      const groups = rangeAt(responses, at + 1).count;
      const lists = layout.withHidden(partition).map((_, offset) => rangeAt(responses, at + 2 + offset));
      const ready = lists.reduce((sum, { count }) => sum + count, 0);
      // A count that stopped at its bound cannot show that everything is claimed.
      const unclaimed = Math.max(ready + groups - claims, Number(ready >= maxCount || groups === maxCount));
      const firsts = lists.map(({ kvs }) => Number(kvs[0]?.key[layout.ready(partition).length]));
      const priority = Math.min(LOWEST_PRIORITY, ...firsts.filter((first) => !Number.isNaN(first)));
      this.#claimCounts.set(partition, claims);
      if (unclaimed > 0) backlogs.push({ partition, unclaimed, priority });
      else this.#partitions.markScanned(partition, revision);
    }
    return backlogs;
  }

  async #scan(want: number, ctx: OperationContext): Promise<Listing> {
    const layout = this.#layout;
    const scannedAt = this.#store.clock.now();
    this.#listing = null;
    let partitions = this.#partitions.selectForScan(scannedAt);
    if (partitions.length === 0 && !this.#hasDueMessages) return emptyListing();
    const isStealing = partitions.some((partition) => !this.#partitions.isOwn(partition));
    this.#isStealing = isStealing;
    if (isStealing) want = Math.min(want, this.#stealing.batchLimit);
    if (isStealing && partitions.length > 1) {
      partitions = this.#stealing.choose(await this.#backlogs(partitions, want, ctx), want);
      if (partitions.length === 0) return emptyListing();
    }
    const skip = isStealing ? this.#stealing.nextSkip() : 0;
    const expected = Math.min(MAX_KEYS, Math.max(want, 1.25 * this.#claimedSinceScan));
    const perPartition = Math.ceil(expected / partitions.length);
    const limit = Math.max(MIN_KEYS, perPartition) + this.#extraKeys + skip;
    this.#claimedSinceScan = 0;
    const ranges = partitions.flatMap((partition) => [
      getPrefixOp(layout.claims(partition), { keysOnly: true }),
      this.#listGroupsOp(partition),
      ...this.#listReadyOps(partition, { limit: limit + (this.#claimCounts.get(partition) ?? 0), maxCount: 0 }),
    ]);
    const others = this.#partitions.dirtyExcept(partitions);
    const { responses, revision } = await this.#read([...ranges, ...this.#urgent.countOps(others)], ctx);
    // The read may have shown that some of the partitions now belong to a new consumer.
    if (!isStealing && partitions.some((partition) => !this.#partitions.isOwn(partition))) {
      return await this.#scan(want, ctx);
    }

    const messages: MessageCandidate[] = [];
    const groups: Candidate[] = [];
    let needsDeeperScan = false;
    // The priority at which a partition's listing was cut off. Unlisted messages may have this priority, so lower
    // priorities have to wait for the next scan.
    let priorityCutoff = "\xff";
    const progress = partitions.map((partition, index) => {
      const at = (index * ranges.length) / partitions.length;
      const claims = new Set(namesAt(responses, at, layout.claims(partition)));
      const markers = rangeAt(responses, at + 1);
      this.#claimCounts.set(partition, claims.size);
      const from = layout.ready(partition).length;
      let unclaimed = 0;
      let hasMore = false;
      for (const [offset, listed] of layout.withHidden(partition).entries()) {
        const { kvs, more } = rangeAt(responses, at + 2 + offset);
        for (const [position, kv] of kvs.entries()) {
          if (claims.size > 0 && claims.has(messageIdOf(kv.key))) continue;
          messages.push({ type: "message", partition: listed, kv, order: kv.key.slice(from), position });
          unclaimed += 1;
        }
        const lastPriority = more ? kvs.at(-1)?.key[from] : undefined;
        if (lastPriority !== undefined && lastPriority < priorityCutoff) priorityCutoff = lastPriority;
        hasMore ||= more;
      }
      const markerPrefixLength = layout.groupMarkers(partition).length;
      const groupKeys = markers.kvs
        .map(({ key }) => key.slice(markerPrefixLength))
        .filter((groupKey) => !claims.has(`@${groupKey}`));
      for (const groupKey of groupKeys) groups.push({ type: "group", partition, groupKey });
      needsDeeperScan ||=
        (hasMore && unclaimed < Math.min(want, perPartition)) || (markers.more && groupKeys.length === 0);
      const isComplete = !hasMore && !markers.more && !this.#groupCursors.has(partition);
      const lastMarker = markers.kvs.at(-1)?.key;
      if (markers.more && lastMarker !== undefined) this.#groupCursors.set(partition, `${lastMarker}\0`);
      else this.#groupCursors.delete(partition);
      return [partition, { remaining: unclaimed + groupKeys.length, isComplete }] as const;
    });
    // If other consumers hold most of what was listed, list more keys in the next scan.
    this.#extraKeys = needsDeeperScan ? Math.min(MAX_KEYS, 2 * this.#extraKeys) : EXTRA_KEYS;
    messages.sort(byDescendingOrder);
    dropLessUrgent(messages, priorityCutoff);
    skipHead(messages, skip, want);
    const priority = Number((messages.at(-want) ?? messages[0])?.order[0]);
    if (others.length > 0 && !Number.isNaN(priority)) {
      const read = async (ops: readonly RequestOp[]): Promise<readonly ResponseOp[]> =>
        (await this.#read(ops, ctx)).responses;
      const urgent = await this.#urgent.list(others, responses.slice(ranges.length), priority, read);
      // The other partitions were not searched for messages that rank between this priority and less urgent ones.
      dropLessUrgent(messages, `${priority}`);
      messages.push(...urgent);
      if (urgent.length > 0) messages.sort(byDescendingOrder);
    }
    for (const [partition, { remaining, isComplete }] of progress) {
      if (isComplete && remaining === 0) this.#partitions.markScanned(partition, revision);
    }
    this.#listing = { scannedAt, revision, messages, groups, partitions: new Map(progress) };
    return this.#listing;
  }

  #listReadyOps(partition: number, limits: { readonly limit: number; readonly maxCount: number }): RequestOp[] {
    const layout = this.#layout;
    return layout.withHidden(partition).map((each) => getPrefixOp(layout.ready(each), { keysOnly: true, ...limits }));
  }

  #listGroupsOp(partition: number): RequestOp {
    const { key, rangeEnd } = prefixRange(this.#layout.groupMarkers(partition));
    const limit = MAX_GROUPS + this.#extraKeys;
    return getOp(this.#groupCursors.get(partition) ?? key, { rangeEnd, keysOnly: true, limit, maxCount: 0 });
  }

  /**
   * Chooses up to `want` candidates, half messages and half groups if there are enough of both. Messages are taken by
   * priority, then by age. Groups are taken at random, so that none starves.
   */
  #choose({ messages, groups, partitions, revision }: Listing, want: number): readonly Candidate[] {
    // Round at random, so that a consumer that claims one candidate at a time does not always choose the same type.
    const half = Math.floor((want + (this.#store.random.uint32() & 1)) / 2);
    const groupCount = Math.min(groups.length, Math.max(half, want - messages.length));
    const chosen: Candidate[] = [];
    while (chosen.length < groupCount) {
      chosen.push(...groups.splice(this.#store.random.uint32() % groups.length, 1));
    }
    while (chosen.length < want) {
      const next = messages.pop();
      if (next === undefined) break;
      chosen.push(next);
    }
    for (const candidate of chosen) {
      const partition = visiblePartition(candidate.partition);
      const state = partitions.get(partition);
      if (state === undefined) continue;
      state.remaining -= 1;
      if (state.remaining === 0 && state.isComplete) this.#partitions.markScanned(partition, revision);
    }
    return chosen;
  }
}

function emptyListing(): Listing {
  return { scannedAt: 0, revision: 0, messages: [], groups: [], partitions: new Map() };
}

/**
 * Drops up to `skip` of the messages that are next in delivery order, but leaves at least `want` messages of the
 * highest listed priority.
 */
function skipHead(messages: MessageCandidate[], skip: number, want: number): void {
  const priority = messages.at(-1)?.order[0];
  const spare = messages.length - messages.findIndex(({ order }) => order[0] === priority) - want;
  if (spare > 0) messages.length -= skip % (spare + 1);
}

/** Drops the messages with a lower priority from a list in reverse delivery order. */
function dropLessUrgent(messages: MessageCandidate[], priority: string): void {
  messages.splice(0, messages.findLastIndex(({ order }) => order.charAt(0) > priority) + 1);
}

function byDescendingOrder(a: MessageCandidate, b: MessageCandidate): number {
  return a.order < b.order ? 1 : -1;
}

/** Parses the prefetch count in a consumer's registration. A missing or invalid value counts as 1. */
function parseCapacity(value: ByteString): number {
  const capacity = Number(value);
  return Number.isSafeInteger(capacity) && capacity >= 1 && capacity <= MAX_WEIGHT ? capacity : 1;
}

function getPrefixOp(prefix: ByteString, options: Parameters<typeof getOp>[1]): RequestOp {
  const { key, rangeEnd } = prefixRange(prefix);
  return getOp(key, { rangeEnd, ...options });
}

function namesAt(responses: readonly ResponseOp[], index: number, prefix: ByteString): readonly ByteString[] {
  return rangeAt(responses, index).kvs.map(({ key }) => key.slice(prefix.length));
}
