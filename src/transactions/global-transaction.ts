/**
 * The `tx` object that a transaction callback receives. It begins a branch in each participant on first use.
 *
 * `on` returns a handle synchronously, so that calls can be chained (`await tx.on(orders).query(…)`). The handle's
 * methods wait until the branch has begun.
 */

import type { Store } from "../client/connection/store.ts";
import { hasCode, type OperationContext } from "../client/context/operation-context.ts";
import { Kv } from "../client/kv/kv.ts";
import type { TransactionAttempt, TransactionTarget } from "../client/kv/staging.ts";
import type { QuorateError } from "../errors.ts";
import { invalidArgument } from "../shared/arguments/check.ts";
import { asContext } from "../shared/arguments/context.ts";
import type { ParticipantWaits } from "./coordinator/participant-waits.ts";
import { partiallyCommitted, transactionEnded } from "./errors.ts";
import { handleOf } from "./handle.ts";
import { InFlightCalls } from "./handle-calls.ts";
import { type DatabaseOptions, type IsolationLevel, isolationOf } from "./isolation.ts";
import { participantName, validParticipant } from "./names.ts";
import type { Branch, Participant, TransactionName } from "./participant.ts";
import type { StoreParticipant } from "./store/store-participant.ts";
import { Submissions } from "./store/submissions.ts";
import { checkedLocking, TransactionKv, type TransactionKvOptions } from "./store/transaction-kv.ts";

/** A participant that has joined the transaction. Its branch may still be starting. */
export interface EnlistedBranch {
  readonly participant: Participant<object>;
  readonly branch: Promise<Branch<object>>;
  readonly handle: object;
  readonly isolation: IsolationLevel | undefined;
}

/** The dependencies that `Transactions` provides to a running transaction. */
export interface TransactionContext {
  readonly name: TransactionName;
  readonly ctx: OperationContext;
  readonly waits: ParticipantWaits;
  /** Checks that the commit protocol can use a participant, before its branch begins. */
  readonly admit?: ((participant: Participant<object>) => Promise<void>) | undefined;
  /** Resolves when the attempt has committed or aborted. */
  readonly ended: Promise<void>;
  /** Registers a participant, so that recovery can look it up by name. */
  register(participant: Participant<object>): void;
  /**
   * Returns the participant for a store.
   * @throws QuorateError if none is registered
   */
  storeOf(kv: { readonly store: Store }): StoreParticipant;
}

/**
 * The distributed transaction passed to the callback of `Quorate.transaction`. Use it only inside the callback, and
 * await every call: the transaction aborts if calls are still pending when the callback returns.
 */
export interface GlobalTransaction {
  /** Identifies the transaction to participants and operators. */
  readonly name: TransactionName;
  /** Aborted when the transaction times out or the caller's signal is aborted. */
  readonly signal: AbortSignal;
  /**
   * Returns transactional access to the keys of this store, or of a registered `storeParticipant`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  on<In, Out>(kv: Kv<In, Out>, options?: TransactionKvOptions): TransactionKv<In, Out>;
  /**
   * Returns the handle of a participant, such as a database or service. For a task type or queue, returns a handle that
   * submits if and only if the transaction commits. For an entity type, the calls take effect with the commit.
   * All methods of a handle return promises.
   *
   * For submitted tasks and messages:
   *
   * - The task does not exist until the commit, but `after` can name it in the same transaction.
   * - `delayMs` counts from the call. `queueMs`, `dedupeMs` and the order within a message group count from the commit.
   * - With `{ locking: "pessimistic" }`, a transaction that uses the same new `id` as another waits, and gets a
   *   duplicate. A plain `submit()` ignores locks: if it takes the ID during the commit, its task is the one that is
   *   kept.
   * - `maxLength` is checked at the call, so concurrent transactions can exceed it.
   * - The limit of 1,000,000 bytes includes keys and JSON escapes. Each `id` uses three of the cluster's 128
   *   comparisons. The call that exceeds a limit rejects with `INVALID_ARGUMENT`.
   * - They wait for an unreachable participant also with three-phase commit. The warning `QUORATE_SUBMISSIONS_WAITING`
   *   appears if the coordinator fails to enqueue them, or recovery cannot for a minute.
   *
   * @param options `isolation` for a database, set on its first use in the transaction; locking for a task type or queue
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  on<Handle extends object>(
    participant: Participant<Handle> | TransactionTarget<Handle>,
    options?: DatabaseOptions & TransactionKvOptions,
  ): Handle;
}

/** Implements `GlobalTransaction` for one attempt. */
export class RunningTransaction implements GlobalTransaction {
  static {
    asContext(this.prototype);
  }

  readonly #context: TransactionContext;
  readonly #enlisted = new Map<string, EnlistedBranch>();
  readonly #branches = new Map<string, Branch<object>>();
  readonly #submissions = new Map<Store, Submissions>();
  readonly #calls = new InFlightCalls();
  #attempt: TransactionAttempt | undefined;
  #failure: { readonly error: unknown } | null = null;

  constructor(context: TransactionContext) {
    this.#context = context;
  }

  get name(): TransactionName {
    return this.#context.name;
  }

  get signal(): AbortSignal {
    return this.#context.ctx.signal;
  }

  on<In, Out>(kv: Kv<In, Out>, options?: TransactionKvOptions): TransactionKv<In, Out>;
  on<Handle extends object>(
    participant: Participant<Handle> | TransactionTarget<Handle>,
    options?: DatabaseOptions & TransactionKvOptions,
  ): Handle;
  on(target: object, options: TransactionKvOptions & DatabaseOptions = {}): object {
    if (this.#calls.hasEnded) throw transactionEnded();
    if (target instanceof Kv) {
      const participant = this.#context.storeOf(target);
      const { branch } = this.#begin(participant);
      const calls = this.#callsTo(participant);
      return new TransactionKv(branch as ReturnType<StoreParticipant["begin"]>, target.scope, calls, options);
    }
    if (isTarget(target)) {
      const locking = checkedLocking(options);
      this.#attempt ??= {
        signal: this.signal,
        onEnd: (listener) => void this.#context.ended.then(listener),
        fail: (error) => void (this.#failure ??= { error }),
      };
      return target.joinTransaction(
        (store) => this.#submissionsTo(store).staging(locking),
        (store) => this.on(Kv.on(store), options),
        this.#attempt,
      );
    }
    if (isOtherDestination(target)) {
      throw invalidArgument(
        "tx.on: topics and the queues of other backends cannot join a transaction: submit a task that sends the message",
      );
    }
    const participant = validParticipant(target, "tx.on", "participant") as Participant<object>;
    const isolation = isolationOf("tx.on", options);
    if (isolation !== undefined && participant.supportsIsolation !== true) {
      throw invalidArgument(`tx.on: ${participant.name} has no isolation levels: remove the isolation option`);
    }
    return this.#begin(participant, isolation).handle;
  }

  /**
   * Called when the callback has ended; rejects all further calls. `unfinished` is the number of calls that the
   * callback did not await, and `failure` aborts the attempt even if the callback has returned.
   */
  finish(): {
    readonly enlisted: readonly EnlistedBranch[];
    readonly unfinished: number;
    readonly failure: { readonly error: unknown } | null;
  } {
    return { enlisted: [...this.#enlisted.values()], unfinished: this.#calls.end(), failure: this.#failure };
  }

  /** The stores to which the callback has submitted tasks or messages. */
  get storesWithSubmissions(): readonly Store[] {
    return [...this.#submissions].filter(([, { writes }]) => writes.length > 0).map(([store]) => store);
  }

  /**
   * Returns the error to report in place of an abort if a participant has changes that it cannot roll back; otherwise
   * null.
   */
  partialCommit(cause: unknown, unanswered: readonly string[]): QuorateError | null {
    const changes = [...this.#branches].flatMap(([name, { irreversibleChanges }]) =>
      irreversibleChanges ? [`${name}: ${irreversibleChanges}`] : [],
    );
    // The SQL barrier reports irreversible changes by throwing `PARTIALLY_COMMITTED`, which may also arrive through an
    // HTTP participant.
    if (changes.length === 0 && hasCode(cause, "PARTIALLY_COMMITTED")) return cause;
    return changes.length === 0 ? null : partiallyCommitted(changes.join("; "), cause, unanswered);
  }

  #callsTo({ name }: Participant<object>): Pick<InFlightCalls, "run"> {
    return { run: (call) => this.#calls.run(() => this.#context.waits.track(name, call(), "work")) };
  }

  #submissionsTo(store: Store): Submissions {
    const existing = this.#submissions.get(store);
    if (existing !== undefined) return existing;
    const participant = this.#context.storeOf({ store });
    const submissions = new Submissions({
      name: this.name,
      store,
      branch: this.#begin(participant).branch as ReturnType<StoreParticipant["begin"]>,
      ctx: this.#context.ctx,
      calls: this.#callsTo(participant),
      others: () => [...this.#enlisted.keys()].filter((name) => name !== participant.name),
    });
    this.#submissions.set(store, submissions);
    return submissions;
  }

  #begin(participant: Participant<object>, isolation?: IsolationLevel): EnlistedBranch {
    const { name } = participant;
    participantName(name, "tx.on", "the participant's name");
    const existing = this.#enlisted.get(name);
    if (existing !== undefined) {
      if (existing.participant !== participant) {
        throw invalidArgument(`two participants in this transaction are named ${name}: use unique names`);
      }
      if (isolation !== undefined && isolation !== existing.isolation) {
        throw invalidArgument(
          `tx.on: ${name} is already in use, so its isolation cannot become "${isolation}": set it in the first tx.on()`,
        );
      }
      return existing;
    }
    const admitted = this.#context.admit?.(participant);
    this.#context.register(participant);
    const { ctx } = this.#context;
    const branch = (async () => {
      if (admitted !== undefined) await admitted;
      return await participant.begin(this.name, ctx.callOptions(), { isolation });
    })();
    // A failure to begin is reported by the handle's calls, and by `Transactions` before it commits.
    this.#context.waits.track(name, branch).then(
      (open) => this.#branches.set(name, open),
      () => undefined,
    );
    const enlisted: EnlistedBranch = {
      participant,
      branch,
      isolation,
      handle: handleOf(participant, branch, this.#callsTo(participant)),
    };
    this.#enlisted.set(name, enlisted);
    return enlisted;
  }
}

function isTarget(target: unknown): target is TransactionTarget<object> {
  return typeof (target as Partial<TransactionTarget<object>> | null)?.joinTransaction === "function";
}

function isOtherDestination(target: unknown): boolean {
  const fields = Object(target) as object;
  return !("begin" in fields) && ("send" in fields || "publish" in fields);
}
