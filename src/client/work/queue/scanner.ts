/**
 * Finds what is ready, and claims it: two round trips for any number of messages.
 *
 *     1  one transaction reads, of every dirty lane: names of messages, names of claims, marks of lines
 *        (one that comes while nothing else is there is named by its wake, and claimed before anybody looks)
 *     2  `claimer.ts` claims and reads the unclaimed ones
 */

import type { ByteString, KeyValue, RequestOp, ResponseOp } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { momentOf } from "../../kv/ordered-ids.ts";
import { getOp, prefixRange, putOp, rangeAt } from "../../kv/requests.ts";
import { MAX_WEIGHT } from "../../placement/placement.ts";
import type { Combiner } from "../../session/txn-batcher.ts";
import { type Candidate, type Claimed, Claimer, type MessageCandidate } from "./claimer.ts";
import { type Layout, LOWEST_PRIORITY, tokenOf } from "./layout.ts";
import type { Lanes } from "./partitions.ts";
import type { PauseState } from "./pause.ts";
import { type Backlog, Stealing } from "./stealing.ts";

export interface SearchResult {
  readonly claimed: readonly Claimed[];
  /** When the next delayed message is due, ms of Unix time; null: none is known. */
  readonly nextDue: number | null;
}

/** What was found by the last look, and not tried to be claimed. */
interface Finds {
  readonly at: number;
  readonly revision: number;
  /** The last comes first. */
  readonly messages: Candidate[];
  readonly lines: Candidate[];
  /** Of each lane: how many are left of it, and whether that is all there was. */
  readonly lanes: ReadonlyMap<number, { left: number; readonly isWhole: boolean }>;
}

/** Names read of a lane beyond those that are wanted, because others may have them. */
const SPARE = 16;
const MOST_LINES = 32;
const MOST_READ = 2_048;
/** Names read of a lane, at least: those that are not wanted now are soon. */
const LEAST_READ = 64;
/** How long what was found is good for. Others claim meanwhile, and what comes first may come meanwhile; ms. */
const FRESH_MS = 100;

export class Search {
  readonly #store: Store;
  readonly #layout: Layout;
  readonly #lanes: Lanes;
  readonly #self: ByteString;
  readonly #pause: PauseState;
  readonly #combiner: Combiner;
  readonly #claimer: Claimer;
  readonly #stealing: Stealing;
  /** The number of claims in each partition when it was last read. A read has to get past their messages. */
  readonly #claimCounts = new Map<number, number>();
  #claimedSinceLook = 0;
  #isStealing = false;
  #nextDue: number | null = null;
  #depth = SPARE;
  #finds: Finds | null = null;
  /** After which line the next look goes on, where there are more than it reads: each gets its turn. */
  readonly #lineFrom = new Map<number, ByteString>();

  constructor(combiner: Combiner, layout: Layout, lanes: Lanes, self: ByteString, pause: PauseState) {
    this.#store = combiner.session.store;
    this.#combiner = combiner;
    this.#layout = layout;
    this.#lanes = lanes;
    this.#self = self;
    this.#pause = pause;
    this.#claimer = new Claimer(combiner, layout, self);
    this.#stealing = new Stealing(this.#store.random);
  }

  /** Registers the consumer and finds its partitions. Returns the revision of the registration. */
  async join(capacity: number): Promise<number> {
    const success = [
      putOp(this.#layout.consumer(this.#self), `${capacity}`, this.#combiner.session.id),
      under(this.#layout.consumers, { keysOnly: false }),
    ];
    const { responses, revision } = await this.#combiner.add({ request: { compare: [], success, failure: [] } });
    if (responses !== null) this.#share(rangeAt(responses, 1).kvs);
    return revision;
  }

  /** Claims up to so many. */
  async claim(want: number, ctx: OperationContext): Promise<SearchResult> {
    const finds = this.#fresh(want) ?? this.#arrived() ?? (await this.#look(want, ctx));
    if (this.#pause.isPaused) return { claimed: [], nextDue: null };
    const chosen = this.#choose(finds, this.#isStealing ? Math.min(want, this.#stealing.batchLimit) : want);
    const claimed = chosen.length === 0 ? [] : await this.#claimer.claim(chosen);
    this.#claimedSinceLook += claimed.length;
    const lost = chosen.length - claimed.length;
    if (this.#isStealing) this.#stealing.record(claimed.length, lost);
    // Another consumer is working through the same messages.
    if (lost > claimed.length) this.#finds = null;
    return { claimed, nextDue: this.#nextDue };
  }

  #fresh(want: number): Finds | null {
    const finds = this.#finds;
    if (finds === null || finds.messages.length + finds.lines.length < want / 2) return null;
    return this.#store.clock.now() - finds.at < FRESH_MS ? finds : null;
  }

  /** What wakes have named. Lanes are seen only when somebody looks. */
  #arrived(): Finds | null {
    const arrivals = this.#lanes.takeArrivals();
    if (arrivals.length === 0) return null;
    this.#isStealing = false;
    const messages = arrivals.map(({ lane, name, revision }): MessageCandidate => {
      const kv = { key: `${this.#layout.ready(lane)}${name}`, createRevision: revision };
      return { type: "message", lane, kv, order: name, position: Number.NaN };
    });
    return { at: 0, revision: 0, messages: messages.sort(lastFirst), lines: [], lanes: new Map() };
  }

  /** Reads `ranges` together with the consumers, the first delayed message and the pause key. */
  async #read(
    ranges: readonly RequestOp[],
    ctx: OperationContext,
  ): Promise<{ responses: readonly ResponseOp[]; revision: number }> {
    const layout = this.#layout;
    const success = [
      ...ranges,
      under(layout.consumers, { keysOnly: false }),
      under(layout.allDelayed, { keysOnly: true, limit: 1 }),
      getOp(layout.paused),
    ];
    // Claims decide, so that what a member knows will do, unless something may be missing.
    const { isInDoubt } = this.#lanes;
    const call = { ...ctx.callOptions(), consistency: isInDoubt ? "linearizable" : "session" } as const;
    const { responses, header } = await ctx.race(this.#store.txn({ compare: [], success, failure: [] }, call));
    if (isInDoubt) this.#lanes.assured();
    this.#share(rangeAt(responses, -3).kvs);
    const due = rangeAt(responses, -2).kvs[0]?.key;
    this.#nextDue = due === undefined ? null : momentOf(due.slice(layout.allDelayed.length).split("/")[0] ?? "");
    if (rangeAt(responses, -1).count > 0) this.#pause.observe(true);
    return { responses, revision: header.revision };
  }

  #share(registrations: readonly KeyValue[]): void {
    const from = this.#layout.consumers.length;
    const consumers = registrations.map(({ key, value }) => ({ id: key.slice(from), weight: capacityIn(value) }));
    this.#lanes.share(consumers, this.#self, this.#store.clock.now());
  }

  /** Finds the partitions with unclaimed work by counting keys, which is much cheaper than listing them. */
  async #backlogs(lanes: readonly number[], ctx: OperationContext): Promise<readonly Backlog[]> {
    const layout = this.#layout;
    const ranges = lanes.flatMap((lane) => [
      under(layout.ready(lane), { keysOnly: true, limit: 1 }),
      under(layout.claims(lane), { countOnly: true }),
      under(layout.lineMarks(lane), { countOnly: true }),
    ]);
    const { responses, revision } = await this.#read(ranges, ctx);
    const backlogs: Backlog[] = [];
    for (const [nth, lane] of lanes.entries()) {
      const ready = rangeAt(responses, 3 * nth);
      const claims = rangeAt(responses, 3 * nth + 1).count;
      const unclaimed = ready.count + rangeAt(responses, 3 * nth + 2).count - claims;
      const first = Number(ready.kvs[0]?.key[layout.ready(lane).length]);
      this.#claimCounts.set(lane, claims);
      if (unclaimed > 0) backlogs.push({ lane, unclaimed, priority: Number.isNaN(first) ? LOWEST_PRIORITY : first });
      else this.#lanes.seen(lane, revision);
    }
    return backlogs;
  }

  async #look(want: number, ctx: OperationContext): Promise<Finds> {
    const layout = this.#layout;
    const at = this.#store.clock.now();
    this.#finds = null;
    let lanes = this.#lanes.toLookInto(at);
    const isDue = this.#nextDue !== null && this.#nextDue <= this.#store.clock.wallClock();
    if (lanes.length === 0 && !isDue) return nothing();
    const isStealing = lanes.some((lane) => !this.#lanes.isOwn(lane));
    this.#isStealing = isStealing;
    if (isStealing) want = Math.min(want, this.#stealing.batchLimit);
    if (isStealing && lanes.length > 1) {
      lanes = this.#stealing.choose(await this.#backlogs(lanes, ctx), want);
      if (lanes.length === 0) return nothing();
    }
    const skip = isStealing ? this.#stealing.nextSkip() : 0;
    const expected = Math.min(MOST_READ, Math.max(want, 1.25 * this.#claimedSinceLook));
    const share = Math.ceil(expected / lanes.length);
    const limit = Math.max(LEAST_READ, share) + this.#depth + skip;
    this.#claimedSinceLook = 0;
    const ranges = lanes.flatMap((lane) => [
      under(layout.ready(lane), { keysOnly: true, limit: limit + (this.#claimCounts.get(lane) ?? 0) }),
      under(layout.claims(lane), { keysOnly: true }),
      this.#someLines(lane),
    ]);
    const { responses, revision } = await this.#read(ranges, ctx);

    const messages: MessageCandidate[] = [];
    const lines: Candidate[] = [];
    let isCut = false;
    // Unlisted messages may have this priority, so lower priorities have to wait for the next search.
    let horizon = "\xff";
    const found = lanes.map((lane, nth) => {
      // The read showed that the partition now belongs to a new consumer.
      if (!isStealing && !this.#lanes.isOwn(lane)) return [lane, { left: 0, isWhole: false }] as const;
      const ready = rangeAt(responses, 3 * nth);
      const claims = new Set(namesAt(responses, 3 * nth + 1, layout.claims(lane)));
      const marks = rangeAt(responses, 3 * nth + 2);
      this.#claimCounts.set(lane, claims.size);
      const from = layout.ready(lane).length;
      let open = 0;
      for (const [position, kv] of ready.kvs.entries()) {
        if (claims.size > 0 && claims.has(tokenOf(kv.key))) continue;
        messages.push({ type: "message", lane, kv, order: kv.key.slice(from), position });
        open += 1;
      }
      const lastPriority = ready.more ? ready.kvs.at(-1)?.key[from] : undefined;
      if (lastPriority !== undefined && lastPriority < horizon) horizon = lastPriority;
      const markFrom = layout.lineMarks(lane).length;
      const parts = marks.kvs.map(({ key }) => key.slice(markFrom)).filter((part) => !claims.has(`@${part}`));
      for (const part of parts) lines.push({ type: "line", lane, part });
      isCut ||= (ready.more && open < Math.min(want, share)) || (marks.more && parts.length === 0);
      const isWhole = !ready.more && !marks.more && !this.#lineFrom.has(lane);
      const lastLine = marks.kvs.at(-1)?.key;
      if (marks.more && lastLine !== undefined) this.#lineFrom.set(lane, `${lastLine}\0`);
      else this.#lineFrom.delete(lane);
      return [lane, { left: open + parts.length, isWhole }] as const;
    });
    // Many at the head that others have: look further next time.
    this.#depth = isCut ? Math.min(MOST_READ, 2 * this.#depth) : SPARE;
    messages.sort(lastFirst);
    messages.splice(0, messages.findLastIndex(({ order }) => order.charAt(0) > horizon) + 1);
    skipHead(messages, skip, want);
    for (const [lane, { left, isWhole }] of found) {
      if (isWhole && left === 0) this.#lanes.seen(lane, revision);
    }
    this.#finds = { at, revision, messages, lines, lanes: new Map(found) };
    return this.#finds;
  }

  #someLines(lane: number): RequestOp {
    const { key, rangeEnd } = prefixRange(this.#layout.lineMarks(lane));
    const limit = MOST_LINES + this.#depth;
    return getOp(this.#lineFrom.get(lane) ?? key, { rangeEnd, keysOnly: true, limit });
  }

  /** Messages by priority, then by time; lines from anywhere, so that none is always the last. Half of each. */
  #choose({ messages, lines, lanes, revision }: Finds, want: number): readonly Candidate[] {
    // Of an odd number, the one more is for either: who claims one at a time must not always claim a line.
    const half = Math.floor((want + (this.#store.random.uint32() & 1)) / 2);
    const lineCount = Math.min(lines.length, Math.max(half, want - messages.length));
    const chosen: Candidate[] = [];
    while (chosen.length < lineCount) {
      chosen.push(...lines.splice(this.#store.random.uint32() % lines.length, 1));
    }
    while (chosen.length < want) {
      const next = messages.pop();
      if (next === undefined) break;
      chosen.push(next);
    }
    for (const { lane } of chosen) {
      const state = lanes.get(lane);
      if (state === undefined) continue;
      state.left -= 1;
      if (state.left === 0 && state.isWhole) this.#lanes.seen(lane, revision);
    }
    return chosen;
  }
}

function nothing(): Finds {
  return { at: 0, revision: 0, messages: [], lines: [], lanes: new Map() };
}

/** Drops up to `skip` of the first messages, but keeps `want` of the highest priority. */
function skipHead(messages: MessageCandidate[], skip: number, want: number): void {
  const priority = messages.at(-1)?.order[0];
  const spare = messages.length - messages.findIndex(({ order }) => order[0] === priority) - want;
  if (spare > 0) messages.length -= skip % (spare + 1);
}

function lastFirst(a: MessageCandidate, b: MessageCandidate): number {
  return a.order < b.order ? 1 : -1;
}

/** How many a consumer registered that it holds at once; who said nothing is like who holds one. */
function capacityIn(value: ByteString): number {
  const capacity = Number(value);
  return Number.isSafeInteger(capacity) && capacity >= 1 && capacity <= MAX_WEIGHT ? capacity : 1;
}

function under(prefix: ByteString, options: Parameters<typeof getOp>[1]): RequestOp {
  const { key, rangeEnd } = prefixRange(prefix);
  return getOp(key, { rangeEnd, ...options });
}

function namesAt(responses: readonly ResponseOp[], at: number, prefix: ByteString): readonly ByteString[] {
  return rangeAt(responses, at).kvs.map(({ key }) => key.slice(prefix.length));
}
