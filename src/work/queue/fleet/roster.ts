/**
 * Decides which consumers attend to other consumers' partitions, so that a message does not wake them all.
 *
 *     rank   0 1 │ 2 3 │ 4 … 7 │ 8 … 15 │ …
 *     tier    0  │  1  │   2   │   3    │
 *
 * The two consumers of tier 0, the deputies, are always on duty. Another tier is on duty for `CALL_MS` after a call for
 * help. Only enrolled consumers have a rank; all others are always on duty.
 * Like ownership, duty is a hint: every consumer polls all partitions. Does no I/O.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { DELAYS, OFF_DUTY_GRACE_MS, SECOND_DEPUTY_GRACE_MS } from "./delays.ts";
import type { Route } from "./passes.ts";

const MIN_LARGE_FLEET = 4;
/** The value of the enrolment of a consumer that takes passes (`passes.ts`). */
export const TAKES_PASSES = "p";
/** The most consumers that a pass visits. */
const MAX_ROUTE = 3;
const CALL_MS = 10_000;
/** The grace periods suffice while a read takes no longer than this. */
const PROMPT_READ_MS = 10;
/** On an overloaded store, a claim takes several times as long as a read, because it waits for other writes. */
const READS_PER_CLAIM = 8;
const MAX_EXTENSION_MS = 1_000;

interface Call {
  readonly revision: number;
  readonly endsAt: number;
  readonly renewAt: number;
}

function tierOf(rank: number): number {
  return rank < 2 ? 0 : 31 - Math.clz32(rank);
}

export class Roster {
  /** Null unless this consumer is enrolled. */
  rank: number | null = null;
  #consumerId = "";
  #members: readonly string[] = [];
  /** The values of the enrolments, by consumer. */
  #enrolled: ReadonlyMap<ByteString, ByteString> = new Map();
  /** The ranks of the other consumers that take passes. */
  #recipients: Route = [];
  #lastTier = 0;
  readonly #calls = new Map<number, Call>();
  #lastReadMs = 0;
  #extensionMs = 0;

  get isLarge(): boolean {
    return this.#members.length >= MIN_LARGE_FLEET;
  }

  /** @param owned the number of partitions of each consumer; those with the fewest rank first, being the least busy */
  setMembers(owned: ReadonlyMap<string, number>, consumerId: string): void {
    this.#members = [...owned].sort(([a, ofA], [b, ofB]) => ofA - ofB || (a < b ? -1 : 1)).map(([id]) => id);
    this.#consumerId = consumerId;
    this.setEnrolled(this.#enrolled);
  }

  setEnrolled(enrolled: ReadonlyMap<ByteString, ByteString>): void {
    const ranked = this.#members.filter((id) => enrolled.has(id));
    const rank = ranked.indexOf(this.#consumerId);
    this.#enrolled = enrolled;
    this.#recipients = ranked.flatMap((id, at) => (at !== rank && enrolled.get(id) === TAKES_PASSES ? [at] : []));
    this.#lastTier = tierOf(ranked.length - 1);
    this.rank = rank >= 0 ? rank : null;
  }

  /** @param isRecent false if the call's age is unknown; it is then obeyed, but not relied on */
  recordCall(tier: number, revision: number, now: number, isRecent: boolean): void {
    if (revision === this.revisionOf(tier)) return;
    this.#calls.set(tier, { revision, endsAt: now + CALL_MS, renewAt: isRecent ? now + CALL_MS / 2 : now });
  }

  /** The revision of the tier's latest call, or 0. */
  revisionOf(tier: number): number {
    return this.#calls.get(tier)?.revision ?? 0;
  }

  #isCalled(tier: number, now: number): boolean {
    return now < (this.#calls.get(tier)?.endsAt ?? now);
  }

  isOnDuty(now: number, rank: number = this.rank ?? 0): boolean {
    const tier = tierOf(rank);
    return tier === 0 || this.#isCalled(tier, now);
  }

  /** Returns the ranks that a pass of this partition visits. Only consumers on duty watch the partitions of others. */
  routeFor(partition: number, now: number): Route {
    const onDuty = this.#recipients.filter((rank) => this.isOnDuty(now, rank) && !this.#callsNextTier(rank));
    // If all routes began with one rank, it would usually be full.
    const first = partition % Math.max(1, onDuty.length);
    return [...onDuty.slice(first), ...onDuty.slice(0, first)].slice(0, MAX_ROUTE);
  }

  /**
   * Whether a rank is one of the two that call the next tier, in a tier that has others. Passes omit it, because they do not
   * fill a tier in rank order: a single one would make it call, and soon the whole fleet would be on duty.
   */
  #callsNextTier(rank: number): boolean {
    const tier = tierOf(rank);
    return tier > 1 && tier < this.#lastTier && tierOf(rank + 2) > tier;
  }

  /**
   * Extends the grace period after two slow reads in a row. A slow store delays the owners too, and competing with them
   * or calling for help would add to its load.
   */
  recordRead(durationMs: number): void {
    const excessMs = Math.max(0, Math.min(durationMs, this.#lastReadMs) - PROMPT_READ_MS);
    this.#extensionMs = Math.min(MAX_EXTENSION_MS, READS_PER_CLAIM * excessMs);
    this.#lastReadMs = durationMs;
  }

  /** How long this consumer leaves a message in another consumer's partition. */
  graceMs(now: number): number {
    // The first deputy stays prompt, so that a stopped owner's messages do not wait longer.
    return this.#baseGraceMs(now) + ((this.rank ?? 0) === 0 ? 0 : this.#extensionMs);
  }

  #baseGraceMs(now: number): number {
    if (!this.isOnDuty(now)) return OFF_DUTY_GRACE_MS;
    if (this.rank === 1 && !this.#isCalled(0, now) && !this.#isCalled(1, now)) return SECOND_DEPUTY_GRACE_MS;
    return this.#staggeredMs;
  }

  get #staggeredMs(): number {
    return DELAYS.steal(this.rank ?? 0);
  }

  /** How long this consumer leaves a due message for others to promote. */
  promotionDelayMs(now: number): number {
    if (!this.isOnDuty(now)) return OFF_DUTY_GRACE_MS;
    return (this.rank ?? 0) === 0 ? 0 : this.#staggeredMs;
  }

  /** Returns the tiers to call when this consumer cannot claim. A tier fills in rank order, so only its last two call. */
  tiersWhenFull(now: number): readonly number[] {
    if (this.rank === null || !this.isOnDuty(now)) return [];
    return this.#uncalled(tierOf(this.rank) + 1, tierOf(this.rank + 2), now);
  }

  /**
   * Returns the tiers to call when this consumer has taken work that all before it had left. If it was off duty, it cannot
   * tell how many have stopped.
   * @param helpers how many more consumers the remaining messages need
   */
  tiersAfterTakeover(helpers: number, now: number): readonly number[] {
    if (this.rank === null) return [];
    const last = this.isOnDuty(now) ? tierOf(this.rank + helpers) : this.#lastTier;
    return this.#uncalled(this.rank === 0 || !this.isOnDuty(now) ? 1 : tierOf(this.rank), last, now);
  }

  #uncalled(first: number, last: number, now: number): readonly number[] {
    const tiers: number[] = [];
    for (let tier = first; tier <= Math.min(last, this.#lastTier); tier++) {
      if (now >= (this.#calls.get(tier)?.renewAt ?? now)) tiers.push(tier);
    }
    return tiers;
  }
}
