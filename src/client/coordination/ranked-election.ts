/**
 * A leader among candidates: who has the highest number leads, and hands over when a higher one comes.
 *
 *     election/<name>//candidate/<lease>.<n>    one who wants to lead; value: its number
 *     election/<name>//office                   the leader's; value: its number, <lease>.<n>, what it proclaims
 *
 *     candidate ──(the office is free, and no other candidate is higher)──▶ leader ──▶ resigned, or lost
 *                                                                             │
 *             a higher candidate comes: `challenged` is aborted ◀─────────────┤
 *             `handOverMs` later, or as soon as it resigns: `signal` is aborted, then the office is free
 *
 * Promises: never two leaders by their own clocks; fences grow from leader to leader, whatever their numbers; who takes the
 * office was, in one transaction, a candidate and the highest of all (of those with equal numbers the first who came).
 * When no fault lasts, the highest candidate leads in the end.
 *
 * Does not promise: that a lower one never leads: it does until a higher one comes, and until it has handed over.
 *
 * How it fails: as a mutex. `HANDED_OVER` is the reason of `signal` after a hand-over: campaign again to lead again.
 *
 * Source: Garcia-Molina 1982, the bully election, for what is wanted; it is made of transactions instead of timeouts.
 */

import { checkOptions, nested, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, Compare, KeyValue } from "../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { comparison, deleteOp, isAbsent, isCreatedAt, prefixRange, rangeRequest } from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { CANDIDATES_PREFIX, LEADER_KEY, type Leader, observeLeader } from "./election.ts";
import { evicted, handedOver, mismatch } from "./errors.ts";
import { Hold, type WaiterKey } from "./hold.ts";
import { keepLeading, type LeaderWork } from "./keep-leading.ts";
import { ACQUIRE, IN_SESSION } from "./option-rules.ts";
import { WaitQueue } from "./wait-queue.ts";
import { withSession } from "./with-session.ts";

/** Options for `RankedElection`. */
export interface RankedElectionOptions {
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
  /** How long the leader may continue after a higher-ranked candidate joins, in ms. Default 5000. */
  readonly handOverMs?: number;
}

const RANKED_ELECTION: Spec<RankedElectionOptions> = { ...IN_SESSION, handOverMs: is.timeout };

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

/** Leadership that lasts until a higher-ranked candidate takes over. */
export class RankedLeadership extends Hold {
  readonly number: number;
  readonly #challenged = new AbortController();

  constructor(description: string, waiter: WaiterKey, number: number, candidates: ByteString, handOverMs: number) {
    super(description, waiter);
    this.number = number;
    this.#watchForChallengers(candidates, handOverMs).catch(() => undefined);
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
    for await (const { kvs } of listAndWatch(store, prefixRange(candidates), options)) {
      const highest = highestRanked(kvs.values());
      if (highest === null || highest.number <= this.number) continue;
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
  /** Nobody stands without a number (`election.ts`), who would not be asked for one. */
  readonly #noUnrankedCandidates: readonly Compare[];

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or `handOverMs` is invalid */
  constructor(source: SessionSource, name: string, options: RankedElectionOptions = {}) {
    options = checkOptions("rankedElection", options, RANKED_ELECTION);
    const { session, handOverMs = DEFAULT_HAND_OVER_MS } = options;
    this.name = name;
    this.#source = session ?? source;
    this.#description = describeNamed("election", name);
    this.#prefix = namePrefix("election", name);
    this.#leaderKey = this.#prefix + LEADER_KEY;
    this.#candidates = new WaitQueue(source.store, this.#prefix + CANDIDATES_PREFIX, this.#description);
    this.#handOverMs = handOverMs;
    const { key, rangeEnd } = prefixRange(this.#candidates.prefix);
    this.#noUnrankedCandidates = [isAbsent(this.#prefix, key), isAbsent(rangeEnd, this.#leaderKey)];
  }

  /** Waits until this candidate is elected. */
  async campaign(candidacy: Candidacy, options?: CallOptions): Promise<RankedLeadership> {
    options = checkOptions("rankedElection.campaign", options, ACQUIRE);
    const { number, value = "" } = nested(CANDIDACY)(candidacy, "rankedElection.campaign", "candidacy");
    const { prefix } = this.#candidates;
    const waiter = await withSession(this.#source, { ...options, label: this.#description }, async (session, ctx) => {
      const joinOptions = { prefix, value: `${number}`, compare: this.#noUnrankedCandidates };
      const candidate = await this.#candidates.tryJoin(session, ctx, joinOptions);
      if (candidate === null) throw mismatch(this.#description, "unranked candidates", "ranked ones");
      const leaderValue = `${number} ${candidate.key.slice(prefix.length)} ${byteStringOfText(value)}`;
      return await this.#candidates.leaveOnError(candidate, this.#waitForLeadership(candidate, leaderValue, ctx));
    });
    return new RankedLeadership(this.#description, waiter, number, prefix, this.#handOverMs);
  }

  /**
   * Runs `lead` whenever this candidate is elected, and campaigns again after losing leadership. Resolves when the
   * signal aborts, the client closes, or `lead` returns without being interrupted.
   */
  keepLeading(
    lead: LeaderWork<RankedLeadership>,
    candidacy: Candidacy,
    options?: Pick<CallOptions, "signal">,
  ): Promise<void> {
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

  /** Yields the current leader and every change. Yields null when there is no leader. */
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

  async #waitForLeadership(candidate: WaiterKey, leaderValue: ByteString, ctx: OperationContext): Promise<WaiterKey> {
    const { store } = this.#source;
    const { prefix } = this.#candidates;
    for await (const { kvs, revision } of listAndWatch(store, prefixRange(this.#prefix), { signal: ctx.signal })) {
      if (kvs.get(candidate.key)?.createRevision !== candidate.revision) break;
      if (kvs.has(this.#leaderKey)) {
        ctx.beforeBlocking();
        continue;
      }
      const candidates = [...kvs.values()].filter(({ key }) => key.startsWith(prefix));
      if (highestRanked(candidates)?.kv.key !== candidate.key) {
        ctx.beforeBlocking();
        continue;
      }
      const waiter = await this.#tryClaimLeadership(candidate, leaderValue, revision, ctx);
      if (waiter !== null) return waiter;
    }
    ctx.throwIfDone();
    // Looks again whether it is gone, and whose fault that is.
    await this.#candidates.readAsWaiter(candidate, [], ctx);
    throw evicted(this.#description);
  }

  /** Takes the office if it is free and no candidate came since `revision`. */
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
    // What did not hold is a change that is told soon.
    return settled.applied ? { session, key: this.#leaderKey, revision: settled.revision } : null;
  }
}

/** Of those with the highest number the first who came; keys of others that have no number are passed over. */
function highestRanked(candidates: Iterable<KeyValue>): { readonly kv: KeyValue; readonly number: number } | null {
  const ranked = [...candidates]
    .map((kv) => ({ kv, number: kv.value === "" ? Number.NaN : Number(kv.value) }))
    .filter(({ number }) => Number.isSafeInteger(number))
    .sort((a, b) => b.number - a.number || a.kv.createRevision - b.kv.createRevision);
  return ranked[0] ?? null;
}

function parseLeaderValue(leaderKv: KeyValue): { readonly number: number; readonly value: string } {
  const [, number = "NaN", value = ""] = /^(-?\d+) \S+ (.*)$/s.exec(leaderKv.value) ?? [];
  return { number: Number(number), value: textOf(value) };
}
