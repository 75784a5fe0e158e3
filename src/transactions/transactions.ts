/**
 * Distributed transactions, which commit atomically across databases, stores and services.
 *
 * Guarantees: an acknowledged transaction commits in every participant, and one that is reported as aborted changed
 * nothing. If a process dies, another process that has registered the same participants finishes its in-doubt
 * transactions. This file must not depend on a specific database or on the recipes; the session is injected.
 *
 *     transactions.ts ── global-transaction.ts        the public API
 *        ├─ coordinator/   two-phase commit: log slots, protocol driver, recovery, audit log
 *        ├─ three-phase/   the coordinator and recovery of three-phase commit
 *        ├─ protocol/      two-phase and three-phase commit as pure state machines
 *        ├─ participant.ts the participant interface
 *        ├─ outboxes.ts    enqueues submitted tasks and messages after the commit
 *        ├─ store/         the key-value store as a participant
 *        ├─ databases/     PostgreSQL, MariaDB, MySQL
 *        └─ http/ saga/ tcc/   services
 */

import { Backoff } from "../client/connection/backoff.ts";
import { publishDiagnostic } from "../client/connection/diagnostics.ts";
import type { CallOptions, Store } from "../client/connection/store.ts";
import { hasCode, OperationContext } from "../client/context/operation-context.ts";
import { TransactionTurns, updatedKeysOf } from "../client/kv/transaction-turns.ts";
import { Lifetime } from "../client/session/lifetime.ts";
import type { SessionSource } from "../client/session/session.ts";
import { checkOptions, invalidArgument } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";
import { outsideTrace } from "../shared/tracing/context.ts";
import { deadlockIn } from "./branch-errors.ts";
import { type Attempt, type Commit, twoPhaseAttempt } from "./coordinator/attempt.ts";
import { collectParticipants } from "./coordinator/collect-participants.ts";
import { CoordinatorId } from "./coordinator/coordinator-id.ts";
import {
  Operations,
  oldestFirst,
  RESOLVE,
  type ResolveOptions,
  type TransactionView,
} from "./coordinator/operations.ts";
import { OutcomeLog } from "./coordinator/outcome-log.ts";
import type { ParticipantAdapter } from "./coordinator/participant-adapter.ts";
import { type Explanation, ParticipantWaits } from "./coordinator/participant-waits.ts";
import { type Recovered, Recovery } from "./coordinator/recovery.ts";
import { Slots } from "./coordinator/slots.ts";
import type { CommitResult } from "./coordinator/two-phase-run.ts";
import {
  branchLost,
  closedTransactions,
  isAbortByConflict,
  notAwaited,
  outcomeUnknown,
  transactionAborted,
} from "./errors.ts";
import { type GlobalTransaction, RunningTransaction } from "./global-transaction.ts";
import { KV, realmOf, validParticipant } from "./names.ts";
import { type GlobalTransactionOptions, RUN, type TransactionsOptions } from "./options.ts";
import { Outboxes } from "./outboxes.ts";
import type { Participant, TransactionName } from "./participant.ts";
import type { Outcome } from "./protocol/machine.ts";
import { StoreParticipant } from "./store/store-participant.ts";
import { CALL_TIMEOUT_MS } from "./three-phase/calls.ts";
import { ThreePhaseCoordinator } from "./three-phase/coordinator.ts";
import { Directory, type RecoveryContext } from "./three-phase/directory.ts";
import { ThreePhaseOperations } from "./three-phase/operations.ts";
import { DEFAULT_SWEEP_MS, DEFAULT_TAKEOVER_MS, type Schedule, Sweeper } from "./three-phase/sweeper.ts";

/** Transaction counts of this client since it was created. */
export interface TransactionStats {
  /** Transactions that are running, or decided but not yet applied by every participant. */
  readonly underWay: number;
  readonly committed: number;
  readonly aborted: number;
  /** Transactions whose outcome this client does not know. */
  readonly unknown: number;
  /** In-doubt branches of other processes that this client committed. `recoveredAborted` counts those it aborted. */
  readonly recoveredCommitted: number;
  readonly recoveredAborted: number;
}

const DEFAULT_TIMEOUT_MS = 30_000;
const DEFAULT_AUDIT_MS = 3_600_000;
/** How long `close` waits for participants to apply decided transactions. */
const CLOSE_TIMEOUT_MS = 2_000;

/** Runs, inspects and recovers distributed transactions (two-phase and three-phase commit). */
export class Transactions implements AsyncDisposable {
  readonly #store: Store;
  readonly #participants = new Map<string, Participant<object>>();
  readonly #inFlight = new Map<TransactionName, Promise<void>>();
  readonly #outcomeLog: OutcomeLog;
  readonly #slots: Slots;
  readonly #recovery: Recovery;
  readonly #outboxes: Outboxes;
  readonly #operations: Operations;
  readonly #threePhase: ThreePhaseCoordinator;
  readonly #threePhaseContext: RecoveryContext;
  readonly #sweeper: Sweeper;
  readonly #schedule: Schedule;
  readonly #lifetime = new Lifetime();
  readonly #counts = { committed: 0, aborted: 0, unknown: 0, recoveredCommitted: 0, recoveredAborted: 0 };

  /**
   * @internal Applications use `q.transactions`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(
    store: Store,
    sessions: SessionSource,
    {
      sweepMs = DEFAULT_SWEEP_MS,
      auditMs = DEFAULT_AUDIT_MS,
      takeoverMs = DEFAULT_TAKEOVER_MS,
    }: TransactionsOptions = {},
  ) {
    this.#store = store;
    this.#outcomeLog = new OutcomeLog(store, auditMs);
    const realm = new CoordinatorId(store);
    this.#slots = new Slots(store, sessions, realm);
    this.#operations = new Operations(store, realm);
    this.#outboxes = new Outboxes({ store, realm, participants: this.#participants, lifetime: this.#lifetime });
    this.#recovery = new Recovery(
      {
        store,
        realm,
        slots: this.#slots,
        outcomeLog: this.#outcomeLog,
        participants: this.#participants,
        isInFlight: (name) => this.#inFlight.has(name),
        ended: (name, outcome) => this.#recordRecovered(name, outcome),
        applyOutboxes: () => this.#outboxes.recover(),
      },
      sweepMs,
    );
    this.#threePhase = new ThreePhaseCoordinator(store, realm, this.#outcomeLog);
    this.#threePhaseContext = {
      clock: store.clock,
      random: store.random,
      participants: this.#participants,
      callTimeoutMs: CALL_TIMEOUT_MS,
      // Every cluster names its own store "kv", so in another cluster's transaction that name refers to a different
      // store. That includes the store which this one was restored from.
      isForeign: async (participant, name, call) => participant === KV && (await realm.read(call)) !== realmOf(name),
      isInFlight: (name) => this.#inFlight.has(name),
      unwrittenAudit: () => this.#outcomeLog.unwritten,
      isOwn: (name) => this.#threePhase.owns(name),
      ended: (name, outcome) => {
        this.#outcomeLog.add({
          name,
          outcome,
          at: store.clock.wallClock(),
          by: "recovery",
          votes: {},
          tookMs: null,
          note: "",
        });
        this.#recordRecovered(name, outcome);
        if (outcome === "committed") void outsideTrace(() => this.#outboxes.recover());
      },
    };
    this.#sweeper = new Sweeper(this.#threePhaseContext, this.#lifetime);
    this.#schedule = { sweepMs, takeoverMs, held: false };
    this.#participants.set(KV, new StoreParticipant(KV, store));
  }

  /**
   * Registers participants, so that this process recovers their in-doubt transactions in the background. Participants
   * used in this process's own transactions are registered automatically.
   */
  use(...participants: readonly Participant<object>[]): this {
    is.arrayOf(validParticipant)(participants, "transactions.use", "participants");
    for (const participant of participants) this.#participants.set(participant.name, participant);
    this.#startRecovery();
    return this;
  }

  /**
   * Runs `work` and commits its changes atomically across all participants.
   * @throws QuorateError `TRANSACTION_ABORTED`, with a `cause`: nothing was changed
   * @throws QuorateError `OUTCOME_UNKNOWN`: the transaction either committed or aborted as a whole
   * @throws QuorateError `PARTIALLY_COMMITTED`: aborted, but a participant has changes that it cannot roll back
   * @throws QuorateError `BRANCH_LOST`: committed, but a database has rolled back its part. Do not repeat it.
   */
  async run<T>(work: (tx: GlobalTransaction) => Promise<T>, options: GlobalTransactionOptions = {}): Promise<T> {
    is.callback(work, "transaction", "work");
    options = checkOptions("transaction", options, RUN);
    const { attempts = 1, timeoutMs = DEFAULT_TIMEOUT_MS, protocol = "2pc" } = options;
    const { clock, random } = this.#store;
    using ctx = new OperationContext(clock, { ...options, timeoutMs }, this.#lifetime);
    const endsAt = clock.now() + timeoutMs;
    const backoff = new Backoff(random);
    this.#startRecovery();
    using turns = new TransactionTurns(this.#store);
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#runAttempt(work, protocol, ctx, endsAt, timeoutMs);
      } catch (error) {
        if (!isAbortByConflict(error) || attempt === attempts || ctx.isDone) throw error;
        const keys = updatedKeysOf.get((error as Error).cause as Error) ?? [];
        // If the deadline passes during the backoff, report the conflict instead of the timeout.
        await turns.beforeRetry(keys, backoff.next(), ctx).catch(() => Promise.reject(error));
      }
    }
  }

  /** Transaction counts of this client. */
  get stats(): TransactionStats {
    return { underWay: this.#inFlight.size, ...this.#counts };
  }

  /**
   * Runs a recovery pass now: finishes the in-doubt transactions that other processes left in the registered
   * participants. Recovery also runs in the background. This pass does not wait for `takeoverMs`, so it can abort a
   * three-phase transaction that is still voting in another process.
   */
  async recover(options?: CallOptions): Promise<Recovered> {
    options = checkOptions("transactions.recover", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, options, this.#lifetime);
    const threePhasePass = this.#sweeper.pass(ctx);
    const twoPhasePass = this.#recovery.pass().catch(async (error: unknown) => {
      // Three-phase recovery works without the cluster, so report its result even if two-phase recovery failed.
      const { committed, aborted, errors } = await threePhasePass;
      if (committed + aborted + errors.length === 0) throw error;
      return { slots: 0, committed: 0, aborted: 0, errors: [error] };
    });
    const [twoPhase, threePhase] = await ctx.raceKeepingAlive(Promise.all([twoPhasePass, threePhasePass]));
    const outboxErrors = threePhase.committed === 0 ? [] : await ctx.raceKeepingAlive(this.#outboxes.recover());
    return {
      slots: twoPhase.slots,
      committed: twoPhase.committed + threePhase.committed,
      aborted: twoPhase.aborted + threePhase.aborted,
      errors: [...twoPhase.errors, ...threePhase.errors, ...outboxErrors],
    };
  }

  /**
   * Lists the slow and in-doubt transactions of all processes, oldest first. Three-phase transactions are found only in
   * this store and the registered participants.
   */
  async list(options?: CallOptions): Promise<readonly TransactionView[]> {
    options = checkOptions("transactions.list", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, options);
    const stored = await this.#operations.list(options);
    const threePhase = await ctx.raceKeepingAlive(this.#threePhaseOperations(ctx).list());
    // After a restore, a transaction can be in both lists.
    return [...stored, ...threePhase.filter(({ name }) => !stored.some((view) => view.name === name))].sort(
      oldestFirst,
    );
  }

  /**
   * Returns one transaction, including a finished one while its audit record is retained.
   * @throws QuorateError `TRANSACTION_NOT_FOUND`; `INVALID_ARGUMENT` if the name is invalid or from another cluster
   */
  async show(name: TransactionName, options?: CallOptions): Promise<TransactionView> {
    is.text(name, "transactions.show", "name");
    options = checkOptions("transactions.show", options, is.CALL);
    if (await this.#operations.covers(name, options)) return await this.#operations.show(name, options);
    using ctx = new OperationContext(this.#store.clock, options);
    return await ctx.raceKeepingAlive(this.#threePhaseOperations(ctx).show(name));
  }

  /**
   * Records an operator's decision for an in-doubt transaction, applied by processes that know its participants.
   * Repeating the same decision is safe. A three-phase transaction needs a majority of its participants to be registered
   * and reachable (otherwise `UNAVAILABLE`), and their records determine which outcome is accepted.
   * @throws QuorateError `CONTRADICTION` if it conflicts with the record; `INVALID_ARGUMENT` if the coordinator is
   * alive
   */
  async resolve(
    name: TransactionName,
    outcome: "committed" | "aborted",
    options?: ResolveOptions,
  ): Promise<TransactionView> {
    is.text(name, "transactions.resolve", "name");
    is.oneOf("committed", "aborted")(outcome, "transactions.resolve", "outcome");
    options = checkOptions("transactions.resolve", options, RESOLVE);
    if (await this.#operations.covers(name, options)) return await this.#operations.resolve(name, outcome, options);
    const { clock } = this.#store;
    using ctx = new OperationContext(clock, options);
    const operations = this.#threePhaseOperations(ctx);
    const view = await ctx.raceWrite(`resolve ${name}`, () =>
      ctx.raceKeepingAlive(operations.resolve(name, outcome, options ?? {})),
    );
    const { by, votes, note } = view;
    if (by === "operator")
      this.#outcomeLog.add({ name, outcome, at: clock.wallClock(), by, votes, tookMs: null, note });
    return view;
  }

  /**
   * Aborts undecided transactions and waits briefly for decided ones to complete. Another process recovers any that
   * remain. Never rejects.
   */
  async close(options: CallOptions = {}): Promise<void> {
    const { timeoutMs = CLOSE_TIMEOUT_MS, signal } = checkOptions("transactions.close", options, is.CALL);
    if (this.#lifetime.reason !== null) return;
    this.#lifetime.end(closedTransactions());
    const { clock } = this.#store;
    const call = { timeoutMs, ...(signal === undefined ? {} : { signal }) };
    using ctx = new OperationContext(clock, call);
    const ended = Promise.all([this.#recovery.close(), this.#threePhase.drain(), ...this.#inFlight.values()]);
    await ctx.raceKeepingAlive(ended).catch(() => undefined);
    this.#threePhase.stop();
    if (ctx.isDone) return;
    // `callOptions()` throws at the deadline.
    const flush = async (): Promise<void> => await this.#outcomeLog.flush(ctx.callOptions());
    await ctx.raceKeepingAlive(Promise.all([this.#slots.close(), flush()])).catch(() => undefined);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #startRecovery(): void {
    if (this.#lifetime.reason !== null) return;
    this.#recovery.start();
    this.#sweeper.start(this.#schedule);
  }

  #threePhaseOperations(ctx: OperationContext): ThreePhaseOperations {
    return new ThreePhaseOperations(new Directory(this.#threePhaseContext, ctx), (name) =>
      this.#operations.fromAudit(name, { signal: ctx.signal }),
    );
  }

  async #runAttempt<T>(
    work: (tx: GlobalTransaction) => Promise<T>,
    protocol: "2pc" | "3pc",
    ctx: OperationContext,
    endsAt: number,
    timeoutMs: number,
  ): Promise<T> {
    const attempt = await this.#begin(protocol, ctx);
    const { name } = attempt;
    const { promise: ended, resolve: end } = Promise.withResolvers<void>();
    this.#inFlight.set(name, ended);
    const release = (): void => {
      this.#inFlight.delete(name);
      attempt.release?.();
      end();
    };
    const startedAt = this.#store.clock.now();
    const since = this.#store.clock.wallClock();
    const waits = new ParticipantWaits(ctx, timeoutMs);
    const tx = new RunningTransaction({
      name,
      ctx,
      waits,
      admit: attempt.admit,
      ended,
      register: (participant) => this.#participants.set(participant.name, participant),
      storeOf: (kv) => this.#storeOf(kv),
    });
    let done: { readonly result: T } | { readonly error: unknown };
    try {
      done = { result: await ctx.race(runCallback(work, tx)) };
    } catch (error) {
      done = { error };
    }
    const { enlisted, unfinished, failure } = tx.finish();
    if ("result" in done && failure !== null) done = failure;
    if ("result" in done && unfinished > 0) done = { error: notAwaited(unfinished) };
    if (enlisted.length === 0) {
      release();
      if ("error" in done) throw this.#abortError(done.error);
      return done.result;
    }
    const { participants, rejection } = await collectParticipants(name, enlisted, "error" in done ? done : null, waits);
    const voteTimeoutMs = Math.max(1, endsAt - this.#store.clock.now());
    const stores = tx.storesWithSubmissions;
    const outboxes = stores.length === 0 ? null : this.#outboxes.track(name, participants, stores);
    const request = { refused: rejection !== null, ctx, waits, voteTimeoutMs, since };
    const run = attempt.commit({ ...request, participants: outboxes?.participants ?? participants });
    const applied = outboxes === null ? run.ended : run.ended.then(() => outboxes.finish());
    void applied.then(release);
    const decided = await run.decided;
    const result =
      decided.outcome === "aborted" && rejection !== null ? { ...decided, cause: rejection.error } : decided;
    const unanswered = waits.unanswered(result.cause, run.pending);
    const partial = result.outcome === "aborted" ? tx.partialCommit(result.cause, unanswered) : null;
    const recorded: CommitResult = partial === null ? result : { outcome: "unknown", cause: partial };
    this.#recordResult(name, recorded, run, startedAt, waits.explain(recorded.outcome, recorded.cause, run.pending));
    if (partial !== null) throw partial;
    switch (result.outcome) {
      case "unknown":
        throw outcomeUnknown(name, result.cause, unanswered);
      case "aborted":
        throw transactionAborted(result.cause, unanswered, deadlockIn(result.cause, name) !== undefined);
      case "committed": {
        const loss = applied.then(() => this.#findLoss(name, participants, run));
        using applyCtx = new OperationContext(
          this.#store.clock,
          { timeoutMs: run.applyTimeoutMs ?? voteTimeoutMs },
          ctx,
        );
        const lost = await applyCtx.raceKeepingAlive(loss).catch(() => null);
        if (lost !== null) throw lost;
        return (done as { readonly result: T }).result;
      }
    }
  }

  /** Returns the error for the branches that were gone when they were told to commit, and records it. */
  #findLoss(name: TransactionName, participants: readonly ParticipantAdapter[], { votes }: Commit): Error | null {
    const reasons = participants.flatMap(({ participant }) => {
      const reason = participant.lossOf?.(name);
      return reason === undefined ? [] : [`${participant.name}: ${reason}`];
    });
    if (reasons.length === 0) return null;
    const error = branchLost(name, reasons);
    const at = this.#store.clock.wallClock();
    this.#outcomeLog.add({
      name,
      outcome: "committed",
      at,
      by: "coordinator",
      votes,
      tookMs: null,
      note: error.message,
    });
    return error;
  }

  async #begin(protocol: "2pc" | "3pc", ctx: OperationContext): Promise<Attempt> {
    try {
      if (protocol === "3pc") return await ctx.race(this.#threePhase.begin(ctx));
      const slot = await ctx.race(this.#slots.acquire(ctx.callOptions()));
      return twoPhaseAttempt(this.#store, this.#slots, this.#recovery, slot);
    } catch (error) {
      throw this.#abortError(error);
    }
  }

  #storeOf({ store }: { readonly store: Store }): StoreParticipant {
    for (const participant of this.#participants.values()) {
      if (participant instanceof StoreParticipant && participant.store === store) return participant;
    }
    throw invalidArgument(
      'these keys belong to another store: register it with transactions.use(storeParticipant("other", kv))',
    );
  }

  #abortError(error: unknown): unknown {
    if (hasCode(error, "CLOSED")) return error;
    this.#counts.aborted += 1;
    return transactionAborted(error);
  }

  #recordResult(
    name: TransactionName,
    { outcome, cause }: CommitResult,
    { votes }: Commit,
    startedAt: number,
    explanation: Explanation,
  ): void {
    const { clock } = this.#store;
    const tookMs = clock.now() - startedAt;
    this.#counts[outcome] += 1;
    this.#outcomeLog.add({
      name,
      outcome,
      at: clock.wallClock(),
      by: "coordinator",
      votes,
      tookMs,
      ...explanation,
    });
    const store = this.#store;
    publishDiagnostic(store, "quorate:transaction:ended", () => ({
      store,
      name,
      outcome,
      recovered: false,
      tookMs,
      error: cause,
    }));
  }

  #recordRecovered(name: TransactionName, outcome: Outcome): void {
    this.#counts[outcome === "committed" ? "recoveredCommitted" : "recoveredAborted"] += 1;
    const store = this.#store;
    publishDiagnostic(store, "quorate:transaction:ended", () => ({
      store,
      name,
      outcome,
      recovered: true,
      tookMs: null,
      error: null,
    }));
  }
}

/** Calls the callback, and converts a synchronous exception into a rejection. */
async function runCallback<T>(work: (tx: GlobalTransaction) => Promise<T>, tx: GlobalTransaction): Promise<T> {
  return await work(tx);
}
