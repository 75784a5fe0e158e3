/** Recovers three-phase transactions without a `Quorate` client. */

import type { CallOptions } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { Lifetime } from "../../client/session/lifetime.ts";
import { checkOptions, invalidArgument, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { timerDuration } from "../../shared/arguments/times.ts";
import { RESOLVE, type ResolveOptions, type TransactionView } from "../coordinator/operations.ts";
import type { Recovered } from "../coordinator/recovery.ts";
import { closedTransactions } from "../errors.ts";
import { validParticipant } from "../names.ts";
import type { Participant, TransactionName } from "../participant.ts";
import { CALL_TIMEOUT_MS, type Ports } from "./calls.ts";
import { Directory, type RecoveryContext } from "./directory.ts";
import { ThreePhaseOperations } from "./operations.ts";
import { recordsOf } from "./records.ts";
import { DEFAULT_SWEEP_MS, DEFAULT_TAKEOVER_MS, type Schedule, Sweeper } from "./sweeper.ts";

/** Options of `threePhaseRecovery`. */
export interface ThreePhaseRecoveryOptions {
  /** Interval between background passes, in ms; default 10 s. */
  readonly sweepMs?: number;
  /** How long background passes leave a prepared transaction to its coordinator, in ms; default 5 s. */
  readonly takeoverMs?: number;
  /** Time limit of one call to a participant, in ms; default 5 s. */
  readonly callTimeoutMs?: number;
  /** Receives the errors of background passes. */
  readonly onError?: (error: unknown) => void;
}

const OPTIONS: Spec<ThreePhaseRecoveryOptions> = {
  sweepMs: is.positiveLimit,
  takeoverMs: is.duration,
  callTimeoutMs: timerDuration,
  onError: is.callback,
};

/** Inspects and finishes three-phase transactions through their participants. Created by `threePhaseRecovery`. */
export class ThreePhaseRecovery implements AsyncDisposable {
  readonly #context: RecoveryContext;
  readonly #schedule: Schedule;
  readonly #sweeper: Sweeper;
  readonly #lifetime = new Lifetime();

  /** @internal Use `threePhaseRecovery`. */
  constructor(
    { clock, random }: Ports,
    participants: readonly Participant<object>[],
    options: ThreePhaseRecoveryOptions = {},
  ) {
    is.arrayOf(validParticipant, 1)(participants, "threePhaseRecovery", "participants");
    const {
      sweepMs = DEFAULT_SWEEP_MS,
      takeoverMs = DEFAULT_TAKEOVER_MS,
      callTimeoutMs = CALL_TIMEOUT_MS,
      onError,
    } = checkOptions("threePhaseRecovery", options, OPTIONS);
    const byName = new Map<string, Participant<object>>();
    for (const participant of participants) {
      recordsOf(participant);
      if (byName.has(participant.name)) {
        throw invalidArgument(`threePhaseRecovery: two participants are named ${participant.name}: use unique names`);
      }
      byName.set(participant.name, participant);
    }
    this.#context = { clock, random, participants: byName, callTimeoutMs };
    this.#schedule = { sweepMs, takeoverMs, held: true, onError };
    this.#sweeper = new Sweeper(this.#context, this.#lifetime);
  }

  /** Recovers in the background, and keeps the process alive, until `close`. */
  start(): this {
    this.#sweeper.start(this.#schedule);
    return this;
  }

  /**
   * Runs one pass now. It does not wait for `takeoverMs`, so it can abort a transaction that is still voting. A
   * transaction without a reachable majority stays in doubt, and is reported in `errors`.
   */
  async recover(options?: CallOptions): Promise<Recovered> {
    using ctx = new OperationContext(
      this.#context.clock,
      checkOptions("recovery.recover", options, is.CALL),
      this.#lifetime,
    );
    const { listErrors, errors, ...counts } = await ctx.raceKeepingAlive(this.#sweeper.pass(ctx));
    return { ...counts, errors: [...new Set([...listErrors, ...errors])] };
  }

  /**
   * Lists the transactions that are prepared at a reachable participant, oldest first.
   * @throws QuorateError `UNAVAILABLE` if no participant responds
   */
  async list(options?: CallOptions): Promise<readonly TransactionView[]> {
    return await this.#operate(checkOptions("recovery.list", options, is.CALL), (operations) => operations.list());
  }

  /**
   * Returns one transaction.
   * @throws QuorateError `TRANSACTION_NOT_FOUND` once its records are deleted
   */
  async show(name: TransactionName, options?: CallOptions): Promise<TransactionView> {
    is.text(name, "recovery.show", "name");
    return await this.#operate(checkOptions("recovery.show", options, is.CALL), (operations) => operations.show(name));
  }

  /**
   * Finishes one transaction, provided that its participants' records lead to `outcome`. Without a client there is no
   * audit log, so `note` is not stored.
   * @throws QuorateError `CONTRADICTION` if they require the other outcome; `UNAVAILABLE` without a majority
   */
  async resolve(
    name: TransactionName,
    outcome: "committed" | "aborted",
    options: ResolveOptions = {},
  ): Promise<TransactionView> {
    is.text(name, "recovery.resolve", "name");
    is.oneOf("committed", "aborted")(outcome, "recovery.resolve", "outcome");
    const checked = checkOptions("recovery.resolve", options, RESOLVE);
    using ctx = new OperationContext(this.#context.clock, checked, this.#lifetime);
    const operations = new ThreePhaseOperations(new Directory(this.#context, ctx));
    return await ctx.raceWrite(`resolve ${name}`, () =>
      ctx.raceKeepingAlive(operations.resolve(name, outcome, checked)),
    );
  }

  /** Stops recovery. The participants stay open. */
  async close(): Promise<void> {
    this.#lifetime.end(closedTransactions());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #operate<T>(
    call: CallOptions | undefined,
    action: (operations: ThreePhaseOperations) => Promise<T>,
  ): Promise<T> {
    using ctx = new OperationContext(this.#context.clock, call, this.#lifetime);
    return await ctx.raceKeepingAlive(action(new ThreePhaseOperations(new Directory(this.#context, ctx))));
  }
}
