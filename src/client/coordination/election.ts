/**
 * Leader election in order of arrival. The oldest candidate leads until it resigns, its session ends or its key is deleted.
 *
 *     election/<name>//<lease>.<n>     one key for the leader and each candidate; value: the value that it publishes
 *
 *     campaign ──▶ candidate ──(no earlier key)──▶ leader: Leadership ──▶ resigned, or lost with its session
 *
 * Guarantees: the same as in `mutex.ts`, which uses the same wait queue. No two candidates consider themselves leader
 * at the same time, each judging by its own clock, and candidates lead in order of arrival. Observers receive the
 * leaders and their published values in order, but may skip short-lived states.
 *
 * Not guaranteed: a new leader may act before an observer learns of it. Compare fencing tokens to detect this.
 *
 * Failure modes: the same as for a mutex. To elect by rank instead of by order of arrival, see `ranked-election.ts`.
 *
 * The key layout is that of etcd's `concurrency.Election`. With `prefix: "jobs/"` it is compatible with `etcdctl elect
 * jobs`.
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, Compare, KeyValue } from "../../shared/wire/kv.ts";
import { stoppable } from "../connection/stoppable.ts";
import type { CallOptions, ReadOptions, Store } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { describeNamed, prefixOf } from "../kv/names.ts";
import { isAbsent, isCreatedAt, prefixRange } from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { mismatch } from "./errors.ts";
import { endOnEviction } from "./eviction.ts";
import { Hold, whileHeld } from "./hold.ts";
import { type KeepLeadingOptions, keepLeading, type LeaderWork } from "./keep-leading.ts";
import { ACQUIRE, sessionSourceOf, WITH_TTL } from "./option-rules.ts";
import { monitorOwnHolds } from "./own-holds.ts";
import { type Contender, predecessorsOp, throwKeyLost, WaitQueue } from "./wait-queue.ts";
import { withSession } from "./with-session.ts";

/** Options for `Election`. */
export interface ElectionOptions {
  /** The session to use. Default: the client's shared session. */
  readonly session?: Session;
  /** How long a crashed holder blocks others, in ms, rounded up to whole seconds. Default: `sessionTtlMs`. */
  readonly ttlMs?: number;
  /** The key prefix. Default `election/<name>//`. */
  readonly prefix?: string;
}

const ELECTION: Spec<ElectionOptions> = { ...WITH_TTL, prefix: is.nonEmptyText };

/** The leader of an election. */
export interface Leader {
  /** The fencing token, greater than that of every previous leader. */
  readonly fence: bigint;
  /** The lease ID of the leader's session. */
  readonly lease: bigint;
  /** The value that the leader published. */
  readonly value: string;
}

/** The leadership of an election, returned by `campaign`. */
export class Leadership extends Hold {
  /**
   * Publishes a new value to observers. The last value proclaimed wins, even if responses are lost.
   * @throws QuorateError if the leadership has ended
   */
  async proclaim(value: string, options?: CallOptions): Promise<void> {
    value = is.textOrNumber(value, "leadership.proclaim", "value");
    options = checkOptions("leadership.proclaim", options, is.CALL);
    this.assertHeld();
    const { session, key } = this;
    using ctx = new OperationContext(session.store.clock, { ...options, label: this.what }, session);
    const request = { compare: [isCreatedAt(key, Number(this.fence))], success: [], failure: [] };
    const settled = await ctx.raceWrite(this.what, () =>
      session.writes.transact(request, { key, value: byteStringOfText(value) }, ctx),
    );
    if (!settled.applied) await throwKeyLost(session, this.what, ctx);
  }

  /** Resigns the leadership. An alias of `release`. */
  resign(options?: CallOptions): Promise<void> {
    return this.release(options);
  }
}

/**
 * A leader election in which candidates lead in order of arrival. A paused leader may not yet know that it was
 * replaced, so protect its writes with the `lock` option or a fencing token.
 */
export class Election {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #waitQueue: WaitQueue;
  /**
   * Transaction conditions that hold if no ranked election (`ranked-election.ts`) uses this name. Ranked candidates do
   * not wait for unranked ones, so both could lead. Empty if a custom `prefix` is set.
   */
  readonly #noRankedCandidates: readonly Compare[];

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string, options: ElectionOptions = {}) {
    options = checkOptions("election", options, ELECTION);
    const { prefix } = options;
    const keys = prefixOf("election", name, prefix);
    this.name = name;
    this.#source = sessionSourceOf("election", source, options);
    this.#waitQueue = new WaitQueue(source.store, keys, describeNamed("election", name));
    this.#noRankedCandidates = prefix === undefined ? noRankedKeys(keys) : [];
  }

  /**
   * Waits until this candidate is elected.
   * @param value the initial value to publish
   */
  async campaign(value = "", options?: CallOptions): Promise<Leadership> {
    value = is.textOrNumber(value, "election.campaign", "value");
    options = checkOptions("election.campaign", options, ACQUIRE);
    const { prefix } = this.#waitQueue;
    const waiting = withSession(
      this.#source,
      { ...options, label: this.#waitQueue.description },
      async (session, ctx) => {
        const joinOptions = {
          prefix,
          value: byteStringOfText(value),
          compare: this.#noRankedCandidates,
          reads: [predecessorsOp(prefix)],
        };
        const waiter = await this.#waitQueue.tryJoin(session, ctx, joinOptions);
        if (waiter === null) throw mismatch(this.#waitQueue.description, "ranked candidates", "unranked ones");
        return await this.#waitQueue.waitForHead(waiter, prefix, ctx);
      },
    );
    const waiter = await monitorOwnHolds(this.#source.store.clock, this.#waitQueue.description, waiting);
    const leadership = new Leadership(this.#waitQueue.description, waiter);
    endOnEviction(leadership);
    return leadership;
  }

  /**
   * Campaigns, runs `lead`, then resigns.
   * @throws QuorateError if the leadership is lost before `lead` finishes
   */
  async run<T>(lead: (leadership: Leadership) => Promise<T>, value?: string, options?: CallOptions): Promise<T> {
    is.callback(lead, "election.run", "lead");
    options = checkOptions("election.run", options, ACQUIRE);
    return await whileHeld(await this.campaign(value, options), lead);
  }

  /**
   * Runs `lead` whenever this candidate is elected, and campaigns again after losing leadership. Resolves when the
   * signal aborts, the client closes, or `lead` returns without being interrupted. Rejects with `CLOSED` if an embedded
   * member fails.
   *
   * When the client closes, a leader's call settles after the client's task handlers, saga steps and transactions, or
   * 100 ms before the limit of `close()`, so the code after it can free what they use. It does not wait for them if its
   * `signal` option aborts, or if a handler that began before the call still runs, because that handler may be awaiting
   * it.
   */
  keepLeading(lead: LeaderWork<Leadership>, value?: string, options?: KeepLeadingOptions): Promise<void> {
    return keepLeading(this.#source.store, (call) => this.campaign(value, call), lead, options);
  }

  /** Returns the current leader, or null if there is none. */
  async leader(options?: ReadOptions): Promise<Leader | null> {
    options = checkOptions("election.leader", options, is.READ);
    const [first = null] = await this.#waitQueue.contenders(options);
    return first === null ? null : { fence: first.fence, lease: first.lease, value: first.label };
  }

  /** Returns the leader and the other candidates, in order of succession. */
  async status(options?: ReadOptions): Promise<readonly Contender[]> {
    options = checkOptions("election.status", options, is.READ);
    return await this.#waitQueue.contenders(options);
  }

  /**
   * Yields the current leader, and then the leader again whenever it or its value changes. Short-lived states may be
   * skipped. Yields null when there is no leader.
   */
  observe(options: Pick<CallOptions, "signal"> = {}): AsyncGenerator<Leader | null, void, undefined> {
    options = checkOptions("election.observe", options, is.SIGNAL);
    return observeLeader(this.#waitQueue.store, this.#waitQueue.prefix, oldest, options);
  }
}

/**
 * `CANDIDATES_PREFIX` is the prefix of ranked candidates' keys, and `LEADER_KEY` is the ranked leader's key. Both are
 * relative to the election's prefix. Neither can collide with an unranked candidate's key, which starts with a lease ID
 * in hex.
 */
export const CANDIDATES_PREFIX = "candidate/";
export const LEADER_KEY = "office";

function noRankedKeys(prefix: ByteString): readonly Compare[] {
  const { key, rangeEnd } = prefixRange(prefix + CANDIDATES_PREFIX);
  return [isAbsent(key, rangeEnd), isAbsent(prefix + LEADER_KEY)];
}

/** Returns the leader's key among the keys of an election, or null if there is no leader. */
export type FindLeader = (kvs: ReadonlyMap<ByteString, KeyValue>) => KeyValue | null;

/**
 * Yields the current leader, and then the leader again whenever it or its value changes. Short-lived states may be
 * skipped. Yields null when there is no leader.
 * @param valueOf extracts the published value from the leader's key
 */
export function observeLeader(
  store: Store,
  prefix: ByteString,
  find: FindLeader,
  options: Pick<CallOptions, "signal">,
  valueOf: (kv: KeyValue) => string = (kv) => textOf(kv.value),
): AsyncGenerator<Leader | null, void, undefined> {
  return stoppable(options.signal, async function* (signal) {
    let lastYielded: KeyValue | null | undefined;
    for await (const { kvs } of listAndWatch(store, prefixRange(prefix), { signal })) {
      const leader = find(kvs);
      if (lastYielded !== undefined && leader?.modRevision === lastYielded?.modRevision) continue;
      lastYielded = leader;
      yield leader === null
        ? null
        : { fence: BigInt(leader.createRevision), lease: leader.lease, value: valueOf(leader) };
    }
  });
}

function oldest(kvs: ReadonlyMap<ByteString, KeyValue>): KeyValue | null {
  let first: KeyValue | null = null;
  for (const kv of kvs.values()) if (first === null || kv.createRevision < first.createRevision) first = kv;
  return first;
}
