/**
 * The `Quorate` client, the single entry point to all features of a store.
 *
 * `client/coordination/` contains the recipes: coordination primitives built from keys, leases, transactions and
 * watches. The header of each file states its guarantees, non-guarantees, failure modes and key layout. Recipes access
 * the cluster only through `client/connection/store.ts`. They must not depend on how a store reaches its members, on
 * any clock but the store's, or on global state.
 *
 *     session.ts ── exactly-once-writer.ts       wraps a lease; resolves unknown write outcomes
 *        │  shared-session.ts, with-session.ts   one session for all recipes, replaced when lost
 *        ├─ wait-queue.ts, acquirer.ts, hold.ts  FIFO wait queues and held resources
 *        │     mutex, read-write-lock, semaphore, multi-lock, election, ranked-election, double-barrier
 *        ├─ exactly-once-key.ts                  one key with exactly-once updates
 *        │     sharded-counter, atomic-value, latch, block-ids
 *        ├─ counter                              batched exactly-once updates, in one key or a key for each writer
 *        ├─ membership, snowflake-ids            keys attached to a session
 *        ├─ partitions/                          one lock for each partition, divided among the members
 *        ├─ barrier, rate-limiter                keys that need no session
 *        └─ guard.ts                             writes that are conditional on holding a resource
 */

import type { CallOptions, Store, StoreState } from "../client/connection/store.ts";
import { AtomicValue } from "../client/coordination/atomic-value.ts";
import { Barrier } from "../client/coordination/barrier.ts";
import { BlockIds, type BlockIdsOptions } from "../client/coordination/block-ids.ts";
import { type Capabilities, storeCapabilities } from "../client/coordination/capabilities.ts";
import { Counter } from "../client/coordination/counter.ts";
import { DoubleBarrier, type DoubleBarrierOptions } from "../client/coordination/double-barrier.ts";
import { Election, type ElectionOptions } from "../client/coordination/election.ts";
import { Guard } from "../client/coordination/guard.ts";
import type { Hold } from "../client/coordination/hold.ts";
import type { CounterOptions } from "../client/coordination/interfaces.ts";
import { Latch } from "../client/coordination/latch.ts";
import { Group, type GroupOptions } from "../client/coordination/membership.ts";
import { type MultiHold, MultiLock, type MultiLockOptions } from "../client/coordination/multi-lock.ts";
import { Mutex, type MutexOptions } from "../client/coordination/mutex.ts";
import { LocalCalls } from "../client/coordination/partitions/local-calls.ts";
import { surveyOwnership } from "../client/coordination/partitions/ownership.ts";
import { Partitions, type PartitionsOptions } from "../client/coordination/partitions/partitions.ts";
import { RankedElection, type RankedElectionOptions } from "../client/coordination/ranked-election.ts";
import { RateLimiter, type RateLimiterOptions } from "../client/coordination/rate-limiter.ts";
import { ReadWriteLock, type ReadWriteLockOptions } from "../client/coordination/read-write-lock.ts";
import { Semaphore, type SemaphoreOptions } from "../client/coordination/semaphore.ts";
import { ShardedCounter, type ShardedCounterOptions } from "../client/coordination/sharded-counter.ts";
import { SnowflakeIds } from "../client/coordination/snowflake-ids.ts";
import { Services } from "../client/discovery/registry/services.ts";
import { Files } from "../client/files/files.ts";
import type { FilesOptions } from "../client/files/types.ts";
import { type Codec, type Encoded, plain } from "../client/kv/codec.ts";
import { Kv } from "../client/kv/kv.ts";
import { listNames } from "../client/kv/list-names.ts";
import { setDefaultTimeout } from "../client/session/cluster-context.ts";
import { HolderCallbacks } from "../client/session/holder-callbacks.ts";
import { orderWritesThrough } from "../client/session/ordered-writes.ts";
import { DEFAULT_TTL_MS, Session, type SessionOptions } from "../client/session/session.ts";
import { SharedSession } from "../client/session/shared-session.ts";
import { observePartitions } from "../client/telemetry/meter.ts";
import { attachMonitorSource } from "../client/telemetry/monitor-source.ts";
import { rememberPartitions } from "../client/telemetry/partition-metrics.ts";
import { Entities } from "../entities/entities.ts";
import type { Logger } from "../environment.ts";
import { checkOptions, ignoringFalsy, nested, type Rule, rule, type Spec } from "../shared/arguments/check.ts";
import { type Classes, classesOption, registryOf } from "../shared/arguments/classes.ts";
import * as is from "../shared/arguments/rules.ts";
import { logOf } from "../shared/arguments/warning.ts";
import type { GlobalTransaction } from "../transactions/global-transaction.ts";
import { type GlobalTransactionOptions, TRANSACTIONS, type TransactionsOptions } from "../transactions/options.ts";
import { Sagas } from "../transactions/saga/sagas.ts";
import { shutDownSagas } from "../transactions/saga/shutdown.ts";
import { Tcc } from "../transactions/tcc/tcc.ts";
import { Transactions } from "../transactions/transactions.ts";
import { shutDownConsumers } from "../work/handlers/shutdown.ts";
import { allWorkers, type WorkerInfo, type WorkerListOptions } from "../work/handlers/worker-registry.ts";
import { QUEUE, Queue, type QueueOptions } from "../work/queue/queue.ts";
import { type QueueServices, queueServices } from "../work/queue/queue-state.ts";
import { refuseSchedules } from "../work/schedules/erase-check.ts";
import { Schedules } from "../work/schedules/schedules.ts";
import { warnBeforeQuota } from "../work/storage/quota-check.ts";
import { hooksOption, type TaskHooks } from "../work/tasks/run/hooks.ts";
import { Tasks } from "../work/tasks/tasks.ts";
import { TOPIC, Topic, type TopicOptions } from "../work/topics/topic.ts";
import { type TopicServices, topicServices } from "../work/topics/topic-state.ts";

/** Options shared by all features of a `Quorate` client. */
export interface QuorateOptions {
  /** TTL of the client's shared session, in ms. Default 10 s. */
  readonly sessionTtlMs?: number;
  /**
   * Timeout in ms for calls that would wait through an outage, such as `send`, `submit` and `publish`, if they have no
   * `timeoutMs` or `signal`. Does not limit waits for other clients, such as `acquire`, `receive` or `result`.
   * Default: only `outageTimeoutMs` limits them. With `Infinity`, nothing does.
   */
  readonly defaultTimeoutMs?: number;
  /**
   * Ends those calls once the store has been unreachable or without a leader for this many ms of their wait. It never ends
   * a long call that the store is serving. `defaultTimeoutMs` replaces it. Default 15 s; `Infinity` waits through any outage.
   */
  readonly outageTimeoutMs?: number;
  /**
   * The classes whose instances survive in the values of tasks, schedules and sagas, by stable names.
   * @example `{ Decimal: { class: Decimal, fromJSON: (json) => new Decimal(json) } }`
   */
  readonly classes?: Classes;
  /** Functions around each run of a task's handler, and each execution of a step. */
  readonly hooks?: TaskHooks;
  /** Settings for coordinating and recovering distributed transactions. */
  readonly transactions?: TransactionsOptions;
  /** Receives the client's warnings and final failures as structured fields: a pino or winston logger, or `console`. */
  readonly logger?: Logger;
}

export const QUORATE: Spec<QuorateOptions> = {
  sessionTtlMs: is.positiveDuration,
  defaultTimeoutMs: is.positiveLimit,
  outageTimeoutMs: is.positiveLimit,
  classes: classesOption,
  hooks: hooksOption,
  transactions: nested(TRANSACTIONS),
  logger: ignoringFalsy(is.logger),
};

const holdList: Rule = is.arrayOf(
  rule(
    "a lock, permit or leadership returned by acquire() or campaign()",
    (value) => "fence" in Object(value) || "locks" in Object(value),
  ),
);

/**
 * TTL of the session that counters and other exactly-once writers share. It is meant to outlast an outage, because the
 * outcome of a write whose response was lost can be determined only while the session is alive. The long TTL is
 * harmless: no other client waits for a key that is attached to this session.
 */
const WRITER_TTL_MS = 600_000;

/**
 * The client: provides key-value access, locks, elections, queues and transactions on a store.
 *
 * @example
 * ```ts
 * await using q = new Quorate(store);
 * await using lock = await q.lock("invoice/42").acquire({ timeoutMs: 5_000 });
 * await q.kv.put("invoice/42/paid", "yes", { lock });
 * ```
 */
export class Quorate implements AsyncDisposable {
  readonly store: Store;
  /** The features and guarantees of this backend, for code that also runs on other backends. */
  readonly capabilities: Capabilities;
  /** The key-value API. Writes strings or bytes and reads strings; use `kv.of(codec)` for other types. */
  readonly kv: Kv;
  /** Background tasks, submitted by one process and run by a worker in any process. */
  readonly tasks: Tasks;
  /** Keyed state whose calls take effect once, together with their alarms, tasks and messages. */
  readonly entities: Entities;
  /** Schedules that submit tasks at set times. */
  readonly schedules: Schedules;
  /** Sagas: steps with compensations, for services that do not support two-phase commit. */
  readonly sagas: Sagas;
  /** Try-confirm-cancel (TCC) transactions, for services that can reserve resources. */
  readonly tcc: Tcc;
  /** Service discovery: registration, health checks and load-balanced calls. */
  readonly services: Services;
  /** The distributed transaction coordinator. Use `transaction()` to run a transaction. */
  readonly transactions: Transactions;
  readonly #callbacks: HolderCallbacks;
  readonly #session: SharedSession;
  readonly #writers: SharedSession;
  readonly #queues: QueueServices;
  readonly #topics: TopicServices;

  constructor(store: Store, options: QuorateOptions = {}) {
    is.store(store, "Quorate", "store");
    options = checkOptions("Quorate", options, QUORATE);
    const { sessionTtlMs, defaultTimeoutMs, outageTimeoutMs, transactions, logger } = options;
    this.store = store;
    registryOf(store).add(options.classes);
    setDefaultTimeout(store, defaultTimeoutMs, outageTimeoutMs);
    this.capabilities = storeCapabilities(sessionTtlMs ?? DEFAULT_TTL_MS);
    this.kv = Kv.on(store);
    this.#callbacks = new HolderCallbacks(store.clock);
    this.#session = new SharedSession(
      store,
      sessionTtlMs === undefined ? {} : { ttlMs: sessionTtlMs },
      this.#callbacks,
    );
    this.#writers = new SharedSession(store, { ttlMs: WRITER_TTL_MS });
    orderWritesThrough(this.#writers);
    store.databaseServer?.activity.onIdle(() => this.#writers.closeIfUnused());
    this.#queues = queueServices(this.#session, this.#writers);
    this.#topics = topicServices(this.#session, this.#writers);
    this.tasks = new Tasks(this.#session, this.#writers, refuseSchedules);
    this.entities = new Entities(this.#writers, this.tasks);
    this.tasks.setHooks(options.hooks);
    this.schedules = new Schedules(this.#session, (name) => this.tasks.type(name));
    rememberPartitions(store, {
      read: (call, used) => surveyOwnership(store, call, used),
      loadsOf: (names) => LocalCalls.of(store).loadsOf(names),
    });
    this.sagas = new Sagas(this.#session);
    this.tcc = new Tcc(this.#session);
    this.services = new Services(this.#session);
    this.transactions = new Transactions(store, this.#session, transactions);
    attachMonitorSource(store);
    warnBeforeQuota(store);
    logOf(store.clock).attach(logger);
  }

  /** Returns a fair distributed lock with one holder at a time. */
  lock(name: string, options?: MutexOptions): Mutex {
    return new Mutex(this.#session, name, options);
  }

  /** Returns a fair lock that admits many readers or one writer. */
  readWriteLock(name: string, options?: ReadWriteLockOptions): ReadWriteLock {
    return new ReadWriteLock(this.#session, name, options);
  }

  /** Returns a set of locks that are acquired together. */
  multiLock(names: readonly string[], options?: MultiLockOptions): MultiLock {
    return new MultiLock(this.#session, names, options);
  }

  /** Returns a fair counting semaphore. */
  semaphore(name: string, options: SemaphoreOptions): Semaphore {
    return new Semaphore(this.#session, name, options);
  }

  /** Returns a leader election in which candidates lead in order of arrival. */
  election(name: string, options?: ElectionOptions): Election {
    return new Election(this.#session, name, options);
  }

  /** Returns a leader election in which the candidate with the highest rank leads. */
  rankedElection(name: string, options?: RankedElectionOptions): RankedElection {
    return new RankedElection(this.#session, name, options);
  }

  /** Returns a membership group that tracks live processes. */
  group(name: string, options?: GroupOptions): Group {
    return new Group(this.#session, name, options);
  }

  /** Returns a fixed number of partitions, which the processes that call `own()` divide among them. */
  partitions(name: string, options: PartitionsOptions): Partitions {
    const partitions = new Partitions(this.#session, name, options, this.#callbacks.open);
    observePartitions(this.store, name);
    return partitions;
  }

  /** Returns a distributed counter that applies each addition exactly once. */
  counter(name: string, options?: CounterOptions): Counter {
    return new Counter(this.#writers, name, options);
  }

  /** Returns a counter with its own keys, whose additions have no order and return nothing. Prefer `counter`. */
  shardedCounter(name: string, options?: ShardedCounterOptions): ShardedCounter {
    return new ShardedCounter(this.#writers, name, options);
  }

  /** Returns a value with compare-and-set updates. It is read as a string unless you pass a codec. */
  atomicValue(name: string): AtomicValue<Encoded, string>;
  atomicValue<In, Out>(name: string, codec: Codec<In, Out>): AtomicValue<In, Out>;
  atomicValue(name: string, codec: Codec<Encoded, string> = plain): AtomicValue<Encoded, string> {
    return new AtomicValue(this.#writers, name, codec);
  }

  /** Returns a countdown latch, which opens permanently at zero. */
  latch(name: string): Latch {
    return new Latch(this.#writers, name);
  }

  /** Returns a barrier, which blocks waiters while it is closed. */
  barrier(name: string): Barrier {
    return new Barrier(this.store, name);
  }

  /** Returns a barrier that a fixed number of participants enter and leave together. */
  doubleBarrier(name: string, options: DoubleBarrierOptions): DoubleBarrier {
    return new DoubleBarrier(this.#session, name, options);
  }

  /** Returns a generator of unique IDs starting at 1. Reuse it: each generator reserves a block of IDs. */
  blockIds(name: string, options?: BlockIdsOptions): BlockIds {
    return new BlockIds(this.#writers, name, options);
  }

  /** Returns a generator of roughly time-ordered 64-bit IDs. Reuse it: each generator holds a worker ID. */
  snowflakeIds(name: string): SnowflakeIds {
    return new SnowflakeIds(this.#session, name);
  }

  /** Returns a fixed-window rate limiter shared by all clients. */
  rateLimiter(name: string, options: RateLimiterOptions): RateLimiter {
    return new RateLimiter(this.store, name, options, this.#session);
  }

  /**
   * Returns a durable queue. One consumer at a time holds a message until it is acknowledged. Messages are strings
   * unless you pass a codec.
   */
  queue(name: string, options?: QueueOptions): Queue<Encoded, string>;
  queue<In, Out>(name: string, options: QueueOptions & { readonly codec: Codec<In, Out> }): Queue<In, Out>;
  queue(
    name: string,
    queueOptions: QueueOptions & { readonly codec?: Codec<Encoded, string> } = {},
  ): Queue<Encoded, string> {
    const { codec = plain, ...options } = checkOptions("queue", queueOptions, { ...QUEUE, codec: is.codec });
    return new Queue(this.#queues, name, codec, options);
  }

  /**
   * Runs an atomic transaction across databases, stores and services. `work` runs once unless you raise `attempts`.
   * @throws QuorateError `TRANSACTION_ABORTED` (no changes; see `cause`), `OUTCOME_UNKNOWN` (all changes or none)
   * @example
   * ```ts
   * await q.transaction(async (tx) => {
   *   await tx.on(orders).query("insert into orders …");
   *   await tx.on(q.kv).put("order/42", "placed");
   * });
   * ```
   */
  transaction<T>(work: (tx: GlobalTransaction) => Promise<T>, options?: GlobalTransactionOptions): Promise<T> {
    return this.transactions.run(work, options);
  }

  /**
   * Returns a durable topic. Each message is delivered to one member of every consumer group. Messages are strings
   * unless you pass a codec.
   */
  topic(name: string, options?: TopicOptions): Topic<Encoded, string>;
  topic<In, Out>(name: string, options: TopicOptions & { readonly codec: Codec<In, Out> }): Topic<In, Out>;
  topic(
    name: string,
    topicOptions: TopicOptions & { readonly codec?: Codec<Encoded, string> } = {},
  ): Topic<Encoded, string> {
    const { codec = plain, ...options } = checkOptions("topic", topicOptions, { ...TOPIC, codec: is.codec });
    return new Topic(this.#topics, name, codec, options);
  }

  /** Returns the sorted names of the queues that have been used. Takes one request per name. */
  async queueNames(options?: CallOptions): Promise<string[]> {
    return (
      await Array.fromAsync(listNames(this.store, "queue", checkOptions("q.queueNames", options, is.CALL)))
    ).sort();
  }

  /** Returns the task workers and queue consumers of all processes. Takes one request per task type and queue. */
  workers(options?: WorkerListOptions): Promise<WorkerInfo[]> {
    return allWorkers(this.store, (stored) => this.tasks.showText(stored), options);
  }

  /** Returns the sorted names of the topics that have been used. Takes one request per name. */
  async topicNames(options?: CallOptions): Promise<string[]> {
    return (
      await Array.fromAsync(listNames(this.store, "topic", checkOptions("q.topicNames", options, is.CALL)))
    ).sort();
  }

  /**
   * Returns a named set of files. Their contents are in a file system or object store, and their metadata is in the
   * cluster.
   */
  files(name: string, options?: FilesOptions): Files {
    return new Files(this.#writers, name, options);
  }

  /** Opens a dedicated session, to use instead of the shared one: `q.lock("a", { session })`. */
  session(options?: SessionOptions, call?: CallOptions): Promise<Session> {
    return Session.open(this.store, options, call);
  }

  /**
   * Returns a guard whose writes succeed only while every resource in `held` is still held. Prefer the `lock` option of
   * `kv`, which has namespaces and codecs.
   * @throws QuorateError `INVALID_ARGUMENT` if `held` is empty
   */
  guard(...held: readonly (Hold | MultiHold)[]): Guard {
    holdList(held, "q.guard", "held");
    const holds = held.flatMap((hold) => ("locks" in hold ? [...hold.locks.values()] : [hold]));
    return new Guard(this.store, holds, plain);
  }

  /** Yields the current connection state and every change. Ends after `closed`. */
  status(): AsyncIterable<StoreState> {
    return this.store.states();
  }

  /**
   * Gives running task and message handlers up to 2 s, then aborts them and hands their work back without using an
   * attempt; a last attempt fails. Saga steps get the same time, and then fail their attempt. The callbacks of
   * `run()` and `keepLeading()` are aborted, and may return within the same 2 s. Then releases everything held
   * through shared sessions, and closes the store.
   */
  async close(options?: CallOptions): Promise<void> {
    const given = checkOptions("q.close", options, is.CALL);
    await this.#callbacks.announce(given, async () => {
      await Promise.all([shutDownConsumers(this.#session, given), shutDownSagas(this.#session, given)]);
      await this.transactions.close(given);
    });
    options = this.#callbacks.isIdle ? given : await this.#callbacks.drain(given);
    await Promise.all([this.#session.close(options), this.#writers.close(options)]);
    this.entities.close();
    logOf(this.store.clock).close();
    await this.store.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
