/**
 * Drives the two-phase commit state machine (`protocol/two-phase/coordinator.ts`) through one transaction. It performs
 * the machine's effects in order, and feeds their results back as events.
 *
 *     forced write ──▶ the slot's log; later effects wait for it. A failure is handled like a crash (`#onWriteFailure`)
 *     send prepare ──▶ branch.prepare or commitAlone ──▶ vote or committed
 *     send commit  ──▶ participant.commit, retried until it succeeds ──▶ committed
 *     send abort   ──▶ once the abort is recorded: rollback and participant.abort, a few attempts; recovery does the rest
 *     outcome      ──▶ resolves `decided`
 *
 * If the decision cannot be written, the transaction aborts. If the outcome of that write is unknown, the slot is first
 * closed to further writes, and its record then determines the outcome.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { Clock, Random, Scheduled } from "../../environment.ts";
import { GrpcStatus, QuorateError, unreachable } from "../../errors.ts";
import { currentTrace, outsideTrace } from "../../shared/tracing/context.ts";
import type { TransactionName } from "../participant.ts";
import type { Effect, Epoch, Outcome, Step } from "../protocol/machine.ts";
import { wakeAt } from "../protocol/machine.ts";
import type {
  TwoPhaseCoordinatorEvent as Event,
  TwoPhaseCoordinatorRecord as LogRecord,
  TwoPhaseMessage as Message,
  TwoPhaseCoordinatorState as State,
} from "../protocol/two-phase/contract.ts";
import { type TwoPhaseCoordinator, twoPhaseCoordinator } from "../protocol/two-phase/coordinator.ts";
import type { AbortLog } from "./abort-log.ts";
import { cancelVotesAfterGrace, type ParticipantAdapter, voteFailure } from "./participant-adapter.ts";
import type { RecordedTransaction, RecordedVote, SlotRecord } from "./records.ts";
import { type SlotLog, SlotTaken } from "./slot-log.ts";

/** A coordinator log slot, which runs one transaction at a time. */
export interface RunningSlot {
  readonly log: SlotLog;
  readonly aborts: AbortLog;
  readonly nextName: TransactionName;
  state: State;
  /** True if the slot is or may be unwritable. It is then not reused. */
  broken: boolean;
}

export interface RunContext {
  readonly clock: Clock;
  readonly random: Random;
  /** Closes the slot to further decisions and returns the transaction's outcome, or null if it cannot be determined. */
  determineOutcome(epoch: Epoch): Promise<Outcome | null>;
  /**
   * Returns the outcome to report while the abort is not yet recorded: aborted, unless an operator has committed the
   * transaction.
   */
  abandon(epoch: Epoch): Promise<Outcome>;
}

/** The outcome of a commit attempt, with the cause of a failure. */
export interface CommitResult {
  readonly outcome: Outcome | "unknown";
  /** The reason for an abort or an unknown outcome. */
  readonly cause: unknown;
}

export interface RunOptions {
  /** A participant that has not voted within this time, in ms, counts as voting no. */
  readonly voteTimeoutMs: number;
  /** Cancels the transaction. It has no effect after the decision. */
  readonly signal?: AbortSignal;
  /** When the transaction began, in Unix milliseconds. */
  readonly since: number;
}

/**
 * Initial delay before an unacknowledged decision is resent, in ms. After failures, the delay grows exponentially up to
 * `MAX_RESEND_MS`.
 */
const RESEND_MS = 250;
const MAX_RESEND_MS = 30_000;
/** Timeout of one call to a participant after the decision, in ms. */
const CALL_TIMEOUT_MS = 10_000;
const ABORT_ATTEMPTS = 3;
/** How long the caller waits for an abort to be recorded, in ms. */
const RECORD_WAIT_MS = 1_000;
/** The number of epochs that one write reserves. */
const EPOCH_BLOCK = 1_000;
/** A transaction that is still running after this time is written to its slot, where operators can see it. */
const PUBLISH_AFTER_MS = 2_000;
/** A slow transaction's progress is written to its slot at doubling intervals, up to this maximum, in ms. */
const MAX_PUBLISH_INTERVAL_MS = 60_000;

export function machineOf(voteTimeoutMs: number): TwoPhaseCoordinator {
  return twoPhaseCoordinator({ voteTimeoutMs, resendMs: RESEND_MS, epochBlock: EPOCH_BLOCK });
}

export class TwoPhaseRun {
  readonly #slot: RunningSlot;
  readonly #context: RunContext;
  readonly #participants: ReadonlyMap<string, ParticipantAdapter>;
  readonly #machine: TwoPhaseCoordinator;
  readonly #options: RunOptions;
  readonly #votes = new Map<string, RecordedVote>();
  readonly #decided = Promise.withResolvers<CommitResult>();
  /**
   * The outcome that may be sent to participants. It resolves later than `#decided` if the store is full or
   * unreachable.
   */
  readonly #final = Promise.withResolvers<CommitResult["outcome"]>();
  /** Participants that hold no prepared branch, and never will. */
  readonly #released = new Set<string>();
  readonly #name: TransactionName;
  readonly #ended = Promise.withResolvers<void>();
  readonly #queue: Effect<Message, LogRecord>[] = [];
  readonly #voteRequests = new Map<string, Promise<void>>();
  readonly #committing = new Set<string>();
  readonly #backoffs = new Map<string, { readonly backoff: Backoff; notBefore: number }>();
  readonly #voteAbort = new AbortController();
  #epoch: Epoch = 0;
  #isDraining = false;
  #isStopped = false;
  #deciding = false;
  #published = false;
  #hasAbortRecord = false;
  #cause: unknown = null;
  #timer: Scheduled | null = null;
  #publishTimer: Scheduled | null = null;

  constructor(
    slot: RunningSlot,
    context: RunContext,
    participants: readonly ParticipantAdapter[],
    options: RunOptions,
  ) {
    this.#slot = slot;
    this.#name = slot.nextName;
    this.#context = context;
    this.#participants = new Map(participants.map((participant) => [participant.name, participant]));
    this.#options = options;
    this.#machine = machineOf(options.voteTimeoutMs);
    for (const { name } of participants) this.#votes.set(name, "none");
  }

  /** Resolves when the outcome can be reported to the caller. A commit decision is durable by then. Never rejects. */
  get decided(): Promise<CommitResult> {
    return this.#decided.promise;
  }

  /** Resolves when the run has finished with its slot, which is then free or broken. Never rejects. */
  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  get votes(): Readonly<Record<string, RecordedVote>> {
    return Object.fromEntries(this.#votes);
  }

  /** Starts the protocol by requesting every participant's vote. */
  begin(): void {
    this.#epoch = this.#slot.state.used + 1;
    const { signal } = this.#options;
    const cancelVotes = (): void => this.#voteAbort.abort(signal?.reason);
    if (signal?.aborted === true) cancelVotes();
    else signal?.addEventListener("abort", cancelVotes, { once: true });
    void this.#decided.promise.then(({ outcome }) => {
      signal?.removeEventListener("abort", cancelVotes);
      if (outcome === "committed") this.#voteAbort.abort();
      else cancelVotesAfterGrace(this.#context.clock, this.#voteRequests.values(), this.#voteAbort);
    });
    this.#schedulePublish(PUBLISH_AFTER_MS);
    this.#feed({ type: "begin", participants: [...this.#participants.keys()] });
  }

  #feed(event: Event): void {
    if (!this.#isStopped) this.#apply(this.#machine.step(this.#slot.state, event, this.#now()));
  }

  #receive(from: string, message: Message): void {
    this.#feed({ type: "message", from, message });
  }

  #apply({ state, effects }: Step<State, Message, LogRecord>): void {
    this.#slot.state = state;
    this.#queue.push(...effects);
    this.#scheduleTick();
    void this.#drainEffects();
  }

  #scheduleTick(): void {
    this.#timer?.cancel();
    this.#timer = null;
    const at = wakeAt(this.#slot.state);
    if (at === null) return;
    // Retries that have no time limit can outlive the call.
    const inTrace = this.#slot.state.limitAt === null ? outsideTrace : currentTrace();
    this.#timer = this.#context.clock.after(Math.max(0, at - this.#now()), () => {
      const { limitAt } = this.#slot.state;
      if (limitAt !== null && this.#now() >= limitAt) this.#cause ??= voteTimeoutError(this.#options.voteTimeoutMs);
      inTrace(() => this.#feed({ type: "tick" }));
    });
  }

  #schedulePublish(afterMs: number): void {
    this.#publishTimer = this.#context.clock.after(afterMs, () => void this.#publish(afterMs));
  }

  async #drainEffects(): Promise<void> {
    if (this.#isDraining) return;
    this.#isDraining = true;
    try {
      for (let effect = this.#queue.shift(); effect !== undefined; effect = this.#queue.shift()) {
        await this.#perform(effect);
      }
    } catch (error) {
      await this.#onWriteFailure(error);
    } finally {
      this.#isDraining = false;
    }
    if (this.#slot.state.phase.name === "idle") this.#finish();
  }

  async #perform(effect: Effect<Message, LogRecord>): Promise<void> {
    switch (effect.type) {
      case "write":
        if (effect.forced) await this.#force(effect.record);
        else this.#slot.log.updateLazily((record) => this.#fold(record, effect.record));
        break;
      case "send":
        this.#send(effect.to, effect.message);
        break;
      case "outcome": {
        const { outcome } = effect;
        // A single participant decides the outcome itself, so its abort needs no record.
        const isFinal = outcome === "committed" || this.#participants.size === 1;
        this.#conclude(isFinal ? { outcome, cause: this.#cause } : await this.#recordAbort(this.#cause));
        break;
      }
      case "ask":
        break;
      default:
        unreachable(effect, "effect");
    }
  }

  async #force(record: LogRecord): Promise<void> {
    this.#deciding = record.type === "committed";
    await this.#slot.log.force((folded) => this.#fold(folded, record));
    this.#deciding = false;
  }

  #fold(before: SlotRecord, record: LogRecord): SlotRecord {
    const durable = this.#machine.fold(before.durable, record);
    if (record.type === "committed") {
      return { ...before, durable, committed: record.epoch, about: before.about ?? this.#describe() };
    }
    return { ...before, durable, about: durable.decision === null ? null : before.about };
  }

  #describe(): RecordedTransaction {
    return { epoch: this.#epoch, since: this.#options.since, votes: this.votes, protocol: "2pc" };
  }

  /**
   * Writes a slow transaction's progress to its slot. Operators can then see which participants it is waiting for, and
   * recovery can skip those that have committed. The write also detects a takeover by an operator or by recovery.
   */
  async #publish(afterMs: number): Promise<void> {
    const { phase } = this.#slot.state;
    if (this.#isStopped || phase.name === "idle") return;
    this.#published = true;
    try {
      if (phase.name === "committing") {
        const { epoch, waiting } = phase;
        await this.#slot.log.force((record) => withPendingParticipants(record, epoch, waiting));
      } else {
        this.#slot.log.updateLazily((record) => ({ ...record, about: this.#describe() }));
      }
    } catch (error) {
      // After a takeover the decision remains valid, and recovery applies it.
      if (error instanceof SlotTaken && !this.#isStopped) {
        this.#slot.broken = true;
        this.#finish();
      }
    }
    if (!this.#isStopped) this.#schedulePublish(Math.min(2 * afterMs, MAX_PUBLISH_INTERVAL_MS));
  }

  #send(to: string, message: Message): void {
    const participant = this.#participants.get(to);
    if (participant === undefined) return;
    switch (message.type) {
      case "prepare":
        // Ignore resends. An in-process call cannot be lost, and it rejects if it fails.
        if (this.#voteRequests.has(to)) return;
        this.#voteRequests.set(to, message.alone ? this.#commitAlone(participant) : this.#prepare(participant));
        break;
      case "commit":
        void this.#commit(participant);
        break;
      case "abort":
        void this.#abort(participant);
        break;
      default:
        break;
    }
  }

  async #prepare(participant: ParticipantAdapter): Promise<void> {
    const epoch = this.#epoch;
    try {
      const vote = await participant.prepare(this.#voteCallOptions());
      this.#votes.set(participant.name, vote);
      if (vote === "readOnly") this.#release(participant);
      if (this.#isStopped) void this.#abort(participant);
      else this.#receive(participant.name, { type: "vote", epoch, vote });
    } catch (error) {
      this.#votes.set(participant.name, "no");
      this.#cause ??= voteFailure(error, this.#options.signal);
      this.#receive(participant.name, { type: "vote", epoch, vote: "no" });
      // The state machine sends no abort to a participant that voted no. The error may be a lost response, however, so
      // the branch may be prepared.
      void this.#abort(participant);
    }
  }

  async #commitAlone(participant: ParticipantAdapter): Promise<void> {
    const epoch = this.#epoch;
    try {
      await participant.commitAlone(this.#voteCallOptions());
      this.#votes.set(participant.name, "yes");
      this.#receive(participant.name, { type: "committed", epoch });
    } catch (error) {
      this.#cause ??= voteFailure(error, this.#options.signal);
      if (hasCode(error, "OUTCOME_UNKNOWN")) {
        // Only the participant knows the outcome. This is the row "delegated, crash" of the coordinator's transition
        // table.
        this.#conclude({ outcome: "unknown", cause: error });
        this.#apply(this.#machine.recover(this.#slot.log.record.durable, this.#now()));
        return;
      }
      this.#votes.set(participant.name, "no");
      this.#receive(participant.name, { type: "vote", epoch, vote: "no" });
      void this.#abort(participant);
    }
  }

  #voteCallOptions(): { readonly signal: AbortSignal; readonly timeoutMs: number } {
    return { signal: this.#voteAbort.signal, timeoutMs: Math.max(1, this.#options.voteTimeoutMs) };
  }

  async #commit(participant: ParticipantAdapter): Promise<void> {
    const { name } = participant;
    const waiting = this.#backoffs.get(name);
    if (this.#committing.has(name) || (waiting !== undefined && this.#now() < waiting.notBefore)) return;
    this.#committing.add(name);
    try {
      await participant.commit({ timeoutMs: CALL_TIMEOUT_MS });
      this.#receive(name, { type: "committed", epoch: this.#epoch });
    } catch {
      const backoff = waiting?.backoff ?? new Backoff(this.#context.random, RESEND_MS, MAX_RESEND_MS);
      this.#backoffs.set(name, { backoff, notBefore: this.#now() + backoff.next() });
    } finally {
      this.#committing.delete(name);
    }
  }

  async #abort(participant: ParticipantAdapter): Promise<void> {
    if ((await this.#final.promise) !== "aborted") return;
    // Wait for a prepare that is in flight, because the branch cannot be rolled back until it returns.
    await this.#voteRequests.get(participant.name);
    const backoff = new Backoff(this.#context.random, RESEND_MS, MAX_RESEND_MS);
    for (let attempt = 1; attempt <= ABORT_ATTEMPTS; attempt++) {
      try {
        await participant.abort({ timeoutMs: CALL_TIMEOUT_MS });
        return this.#release(participant);
      } catch {
        await this.#sleep(backoff.next());
      }
    }
  }

  #release({ name }: ParticipantAdapter): void {
    this.#released.add(name);
    if (!this.#hasAbortRecord || this.#released.size < this.#participants.size) return;
    this.#hasAbortRecord = false;
    void this.#slot.aborts.complete(this.#name);
  }

  #conclude(result: CommitResult): void {
    this.#decided.resolve(result);
    this.#final.resolve(result.outcome);
  }

  /** Handles a failed log write like a coordinator crash at that point. The slot is not reused. */
  async #onWriteFailure(error: unknown): Promise<void> {
    const wasDeciding = this.#deciding;
    this.#isStopped = true;
    this.#slot.broken = true;
    this.#queue.length = 0;
    const result = await this.#resultAfterFailure(error, wasDeciding);
    this.#conclude(result);
    if (result.outcome === "aborted")
      for (const participant of this.#participants.values()) void this.#abort(participant);
    // If the outcome is committed or unknown, the process that takes over the slot applies it.
    this.#finish();
  }

  async #resultAfterFailure(error: unknown, wasDeciding: boolean): Promise<CommitResult> {
    const aborted: CommitResult = { outcome: "aborted", cause: this.#cause ?? error };
    if (!wasDeciding) return aborted;
    if (error instanceof SlotTaken && error.found?.committed === this.#epoch) {
      return { outcome: "committed", cause: null };
    }
    if (!hasCode(error, "OUTCOME_UNKNOWN")) return await this.#recordAbort(aborted.cause);
    try {
      const outcome = await this.#retryUntilClosed(
        () => this.#context.determineOutcome(this.#epoch),
        (cause) => this.#decided.resolve({ outcome: "unknown", cause }),
      );
      if (outcome === null) return { outcome: "unknown", cause: error };
      return outcome === "committed" ? { outcome, cause: null } : aborted;
    } catch (lookupError) {
      return { outcome: "unknown", cause: lookupError };
    }
  }

  /**
   * Records the abort and returns the outcome, which is a commit if an operator committed the transaction first. Writes
   * no record if all branches were rolled back before the vote. The outcome is unknown if the store closes first.
   */
  async #recordAbort(cause: unknown): Promise<CommitResult> {
    const resultOf = (outcome: Outcome): CommitResult => ({ outcome, cause: outcome === "committed" ? null : cause });
    if (![...this.#participants.values()].some(({ canPrepare }) => canPrepare)) return resultOf("aborted");
    const unknownResult = (error: unknown): CommitResult => ({ outcome: "unknown", cause: error });
    const reportToCaller = async (): Promise<void> =>
      this.#decided.resolve(await this.#context.abandon(this.#epoch).then(resultOf, unknownResult));
    const timer = this.#context.clock.after(RECORD_WAIT_MS, () => void reportToCaller(), true);
    try {
      const earlier = await this.#retryUntilClosed(() => this.#slot.aborts.record(this.#name, "coordinator"));
      this.#hasAbortRecord = earlier === null;
      return resultOf(earlier ?? "aborted");
    } catch (error) {
      await reportToCaller();
      return unknownResult(error);
    } finally {
      timer.cancel();
    }
  }

  /**
   * Retries `attempt` until it succeeds or the store is closed. The transaction stays in flight meanwhile, so recovery
   * in this process skips it.
   */
  async #retryUntilClosed<T>(attempt: () => Promise<T>, onFailure?: (error: unknown) => void): Promise<T> {
    const backoff = new Backoff(this.#context.random);
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (hasCode(error, "CLOSED")) throw error;
        onFailure?.(error);
      }
      await this.#sleep(backoff.next());
    }
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.#context.clock.after(ms, resolve));
  }

  /** Stops the run, so that its late events cannot affect the slot's next transaction. */
  #finish(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#publishTimer?.cancel();
    // A slot is not reused once a slow transaction was published in it, because an operator may have taken it over. The
    // next transaction would notice that only when it writes its decision.
    if (this.#published) this.#slot.broken = true;
    this.#ended.resolve();
  }

  #now(): number {
    return this.#context.clock.now();
  }
}

/** Returns the record with its decision restricted to the participants that have not acknowledged it. */
function withPendingParticipants(record: SlotRecord, epoch: Epoch, participants: readonly string[]): SlotRecord {
  const { decision } = record.durable;
  if (decision?.epoch !== epoch) return record;
  return { ...record, durable: { ...record.durable, decision: { epoch, participants } } };
}

function voteTimeoutError(timeoutMs: number): QuorateError {
  return new QuorateError(
    "TIMEOUT",
    GrpcStatus.deadlineExceeded,
    `not all participants prepared within ${Math.round(timeoutMs)} ms: increase timeoutMs, or retry later`,
    { retryable: true },
  );
}
