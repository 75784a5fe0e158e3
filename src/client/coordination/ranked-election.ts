/**
 * Leader election by rank. The highest-ranked candidate leads, and yields when a higher-ranked one joins.
 *
 *     election/<name>//candidate/<lease>.<n>    a candidate; value: its rank
 *     election/<name>//office                   the leader key; value: rank, <lease>.<n> and the published value
 *
 *     candidate ──(no leader, and no candidate has a higher rank)──▶ leader ──▶ resigned, or lost
 *                                                                      │
 *         a higher-ranked candidate joins: `challenged` is aborted ◀───┘
 *         after `handOverMs`, or when the leader resigns: `signal` is aborted, then the leader key is deleted
 *
 * Guarantees: no two candidates consider themselves leader at the same time, each judging by its own clock. Fencing
 * tokens increase with each leader, regardless of rank. The transaction that creates the leader key verifies that the
 * new leader is still a candidate and has the highest rank; ties go to the earliest candidate. Once faults stop, the
 * highest-ranked candidate eventually leads.
 *
 * Not guaranteed: the leader does not always have the highest rank. After a higher-ranked candidate joins, the leader
 * continues until it has yielded.
 *
 * Failure modes: the same as for a mutex. After a leader has yielded, the reason of its `signal` is `HANDED_OVER`, and
 * it must campaign again to lead again.
 *
 * Cost: a candidate reads only its neighbours in key order, and watches one that outranks it, or else the leader. If it
 * finds neither, it reads more. So only a candidate that may be next reads them all.
 *
 * Source: the goal is that of the bully algorithm (Garcia-Molina 1982), but this implementation uses transactions
 * instead of timeouts.
 */

import { checkOptions, nested, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import { type ByteString, type Compare, type KeyValue, SortOrder } from "../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import {
  comparison,
  deleteOp,
  getOp,
  isAbsent,
  isCreatedAt,
  prefixRange,
  rangeAt,
  rangeRequest,
} from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { CANDIDATES_PREFIX, LEADER_KEY, type Leader, observeLeader } from "./election.ts";
import { handedOver, mismatch } from "./errors.ts";
import { endOnEviction } from "./eviction.ts";
import { Hold, type WaiterKey } from "./hold.ts";
import { type KeepLeadingOptions, keepLeading, type LeaderWork } from "./keep-leading.ts";
import { ACQUIRE, sessionSourceOf, WITH_TTL } from "./option-rules.ts";
import { monitorOwnHolds } from "./own-holds.ts";
import { WaitQueue } from "./wait-queue.ts";
import { withSession } from "./with-session.ts";

/** Options for `RankedElection`. */
export interface RankedElectionOptions {
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
  /** How long a crashed holder blocks others, in ms, rounded up to whole seconds. Default: `sessionTtlMs`. */
  readonly ttlMs?: number;
  /** How long the leader may continue after a higher-ranked candidate joins, in ms. Default 5000. */
  readonly handOverMs?: number;
}

const RANKED_ELECTION: Spec<RankedElectionOptions> = { ...WITH_TTL, handOverMs: is.timeout };

/** A candidate's rank and value. */
export interface Candidacy {
  /** The rank, an integer. The candidate with the highest rank leads. */
  readonly number: number;
  /** The value to publish as leader. Default: none. */
  readonly value?: string;
}

const CANDIDACY: Spec<Candidacy> = { number: required(is.safeInteger), value: is.textOrNumber };

/** The leader of a ranked election, with its rank. */
export interface RankedLeader extends Leader {
  readonly number: number;
}

const DEFAULT_HAND_OVER_MS = 5_000;
/** A candidate first reads this many others on each side of its key, and then `WIDENING` times as many. */
const NEIGHBOURS = 4;
const WIDENING = 8;

/** Leadership that lasts until a higher-ranked candidate takes over. */
export class RankedLeadership extends Hold {
  readonly number: number;
  readonly #challenged = new AbortController();

  constructor(description: string, waiter: WaiterKey, number: number, candidates: ByteString, handOverMs: number) {
    super(description, waiter);
    this.number = number;
    endOnEviction(this);
    outsideTrace(() => this.#watchForChallengers(candidates, handOverMs)).catch(() => undefined);
  }

  /** Aborted when a higher-ranked candidate is waiting. Finish the current work, then resign. */
  get challenged(): AbortSignal {
    return this.#challenged.signal;
  }

  /** Resigns the leadership. An alias of `release`. */
  resign(options?: CallOptions): Promise<void> {
    return this.release(options);
  }

  async #watchForChallengers(candidates: ByteString, handOverMs: number): Promise<void> {
    const { store } = this.session;
    const options = { signal: this.signal, background: true };
    for await (const { events } of listAndWatch(store, prefixRange(candidates), options)) {
      const [highest] = byRank(events.flatMap(({ type, kv }) => (type === "put" ? kv : [])));
      if (highest === undefined || highest.number <= this.number) continue;
      const reason = handedOver(this.what, highest.number);
      this.#challenged.abort(reason);
      using ctx = new OperationContext(store.clock, { signal: this.signal });
      await ctx.sleep(handOverMs);
      await this.giveUp(() => reason);
      return;
    }
  }
}

/** A leader election in which the highest-ranked candidate leads, preempting a lower-ranked leader. */
export class RankedElection {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #description: string;
  readonly #prefix: ByteString;
  readonly #candidates: WaitQueue;
  readonly #leaderKey: ByteString;
  readonly #handOverMs: number;
  /**
   * Transaction conditions that hold if no unranked election (`election.ts`) uses this name. Ranked candidates ignore
   * unranked ones, so both could lead.
   */
  readonly #noUnrankedCandidates: readonly Compare[];

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or `handOverMs` is invalid */
  constructor(source: SessionSource, name: string, options: RankedElectionOptions = {}) {
    options = checkOptions("rankedElection", options, RANKED_ELECTION);
    const { handOverMs = DEFAULT_HAND_OVER_MS } = options;
    this.name = name;
    this.#source = sessionSourceOf("rankedElection", source, options);
    this.#description = describeNamed("election", name);
    this.#prefix = namePrefix("election", name);
    this.#leaderKey = this.#prefix + LEADER_KEY;
    this.#candidates = new WaitQueue(source.store, this.#prefix + CANDIDATES_PREFIX, this.#description, {
      key: this.#leaderKey,
      labelOf: (kv) => parseLeaderValue(kv).value,
    });
    this.#handOverMs = handOverMs;
    const { key, rangeEnd } = prefixRange(this.#candidates.prefix);
    this.#noUnrankedCandidates = [isAbsent(this.#prefix, key), isAbsent(rangeEnd, this.#leaderKey)];
  }

  /** Waits until this candidate is elected. */
  async campaign(candidacy: Candidacy, options?: CallOptions): Promise<RankedLeadership> {
    options = checkOptions("rankedElection.campaign", options, ACQUIRE);
    const { number, value = "" } = nested(CANDIDACY)(candidacy, "rankedElection.campaign", "candidacy");
    const { prefix } = this.#candidates;
    const waiting = withSession(this.#source, { ...options, label: this.#description }, async (session, ctx) => {
      const joinOptions = { prefix, value: `${number}`, compare: this.#noUnrankedCandidates };
      const candidate = await this.#candidates.tryJoin(session, ctx, joinOptions);
      if (candidate === null) throw mismatch(this.#description, "unranked candidates", "ranked ones");
      const leaderValue = `${number} ${candidate.key.slice(prefix.length)} ${byteStringOfText(value)}`;
      return await this.#candidates.leaveOnError(candidate, this.#waitForLeadership(candidate, leaderValue, ctx), ctx);
    });
    const waiter = await monitorOwnHolds(this.#source.store.clock, this.#description, waiting);
    return new RankedLeadership(this.#description, waiter, number, prefix, this.#handOverMs);
  }

  /**
   * Runs `lead` whenever this candidate is elected, and campaigns again after losing leadership. Resolves when the
   * signal aborts, the client closes, or `lead` returns without being interrupted.
   */
  keepLeading(lead: LeaderWork<RankedLeadership>, candidacy: Candidacy, options?: KeepLeadingOptions): Promise<void> {
    return keepLeading(this.#source.store, (call) => this.campaign(candidacy, call), lead, options);
  }

  /** Returns the current leader, or null if there is none. */
  async leader(options?: ReadOptions): Promise<RankedLeader | null> {
    options = checkOptions("rankedElection.leader", options, is.READ);
    const [leaderKv] = (await this.#source.store.range(rangeRequest(this.#leaderKey), options)).kvs;
    if (leaderKv === undefined) return null;
    const { number, value } = parseLeaderValue(leaderKv);
    return { fence: BigInt(leaderKv.createRevision), lease: leaderKv.lease, value, number };
  }

  /** Yields the current leader, and then the leader again whenever it changes. Yields null when there is no leader. */
  observe(options: Pick<CallOptions, "signal"> = {}): AsyncGenerator<Leader | null, void, undefined> {
    options = checkOptions("rankedElection.observe", options, is.SIGNAL);
    return observeLeader(
      this.#source.store,
      this.#prefix,
      (kvs) => kvs.get(this.#leaderKey) ?? null,
      options,
      (kv) => parseLeaderValue(kv).value,
    );
  }

  #waitForLeadership(candidate: WaiterKey, leaderValue: ByteString, ctx: OperationContext): Promise<WaiterKey> {
    let limit = NEIGHBOURS;
    return this.#candidates.repeat(ctx, async () => {
      const { blocker, hasSeenAll, revision } = await this.#findBlocker(candidate, limit, ctx);
      if (blocker !== null) {
        limit = NEIGHBOURS;
        await this.#candidates.waitForChange([blocker, candidate.key], revision, ctx);
      } else if (hasSeenAll) return await this.#tryClaimLeadership(candidate, leaderValue, revision, ctx);
      else limit *= WIDENING;
      return null;
    });
  }

  /**
   * Reads `limit` candidates on each side of this one. Returns a key that must change before it can lead, if there is one.
   * @throws QuorateError `EVICTED` or `SESSION_LOST` if the candidate's key is gone
   */
  async #findBlocker(
    candidate: WaiterKey,
    limit: number,
    ctx: OperationContext,
  ): Promise<{ readonly blocker: ByteString | null; readonly hasSeenAll: boolean; readonly revision: number }> {
    const { key, rangeEnd } = prefixRange(this.#candidates.prefix);
    const reads = [
      getOp(key, { rangeEnd: candidate.key, limit, sortOrder: SortOrder.descend, maxCount: 1 }),
      getOp(candidate.key, { rangeEnd, limit: limit + 1, maxCount: 1 }),
      getOp(this.#leaderKey, { keysOnly: true }),
    ];
    const { responses, revision } = await this.#candidates.readAsWaiter(candidate, reads, ctx);
    const [before, after, leader] = [rangeAt(responses, 0), rangeAt(responses, 1), rangeAt(responses, 2)];
    const ranked = byRank([...before.kvs, ...after.kvs]).map(({ kv }) => kv.key);
    const position = ranked.indexOf(candidate.key);
    // A candidate whose rank was overwritten with something else cannot lead.
    const blocker = position < 0 ? candidate.key : (ranked[position - 1] ?? leader.kvs[0]?.key ?? null);
    return { blocker, hasSeenAll: !before.more && !after.more, revision };
  }

  /**
   * Creates the leader key and deletes the candidate's key, in one transaction. Returns null if there is already a
   * leader, the candidate's key is gone, or any candidate key was written after `revision`.
   */
  async #tryClaimLeadership(
    candidate: WaiterKey,
    leaderValue: ByteString,
    revision: number,
    ctx: OperationContext,
  ): Promise<WaiterKey | null> {
    const { session } = candidate;
    const { key, rangeEnd } = prefixRange(this.#candidates.prefix);
    const request = {
      compare: [
        isAbsent(this.#leaderKey),
        isCreatedAt(candidate.key, candidate.revision),
        comparison(key, { modRevision: revision + 1 }, "<", rangeEnd),
      ],
      success: [deleteOp(candidate.key)],
      failure: [],
    };
    const settled = await session.writes.take(request, { key: this.#leaderKey, value: leaderValue }, ctx);
    return settled.applied ? { session, key: this.#leaderKey, revision: settled.revision } : null;
  }
}

/** Sorts candidates by descending rank, and then by arrival. Leaves out keys whose value is not an integer. */
function byRank(candidates: readonly KeyValue[]): readonly { readonly kv: KeyValue; readonly number: number }[] {
  return candidates
    .map((kv) => ({ kv, number: kv.value === "" ? Number.NaN : Number(kv.value) }))
    .filter(({ number }) => Number.isSafeInteger(number))
    .sort((a, b) => b.number - a.number || a.kv.createRevision - b.kv.createRevision);
}

function parseLeaderValue(leaderKv: KeyValue): { readonly number: number; readonly value: string } {
  const [, number = "NaN", value = ""] = /^(-?\d+) \S+ (.*)$/s.exec(leaderKv.value) ?? [];
  return { number: Number(number), value: textOf(value) };
}
