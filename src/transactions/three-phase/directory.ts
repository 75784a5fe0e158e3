/** Finds and calls participants by name, for the duration of one recovery pass or operator request. */

import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { RecentCommits } from "../coordinator/recent-commits.ts";
import type { AuditEntry } from "../coordinator/records.ts";
import { isThreePhase, KV } from "../names.ts";
import type { Participant, TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import { StoreParticipant } from "../store/store-participant.ts";
import { callWithTimeout, type Ports } from "./calls.ts";
import { unregistered } from "./errors.ts";
import { supportsThreePhase } from "./records.ts";

/** The dependencies of recovery. The optional members are provided only when it runs in a client. */
export interface RecoveryContext extends Ports {
  readonly participants: ReadonlyMap<string, Participant<object>>;
  readonly callTimeoutMs: number;
  /** Whether the transaction uses this participant name for a different resource than this client does. */
  isForeign?(participant: string, name: TransactionName, call: CallOptions): Promise<boolean>;
  /** Whether this process is still coordinating the transaction. */
  isInFlight?(name: TransactionName): boolean;
  /** Whether this process began the transaction. */
  isOwn?(name: TransactionName): boolean;
  /** The audit entries of this client that may not be in the store yet. */
  unwrittenAudit?(): readonly AuditEntry[];
  /** Called for each branch that recovery finishes. */
  ended?(name: TransactionName, outcome: Outcome): void;
}

/** Time limit for reading the audit log. It is short, because recovery has to work while the cluster is down. */
const AUDIT_TIMEOUT_MS = 2_000;

type Send<T> = (participant: Participant<object>, call: CallOptions) => Promise<T>;

export class Directory {
  readonly context: RecoveryContext;
  /**
   * Participants that have timed out. Further calls to them fail immediately, so each delays a pass by at most one
   * timeout.
   */
  readonly #timedOut = new Map<string, unknown>();
  readonly #ctx: OperationContext;
  #commits: RecentCommits | null = null;

  constructor(context: RecoveryContext, ctx: OperationContext) {
    this.context = context;
    this.#ctx = ctx;
  }

  /** The registered participants that support three-phase commit. */
  get names(): readonly string[] {
    return [...this.context.participants.values()].filter(supportsThreePhase).map(({ name }) => name);
  }

  /**
   * Calls a participant of a transaction.
   * @throws QuorateError `UNAVAILABLE` if the participant is not registered, or its name refers to a different resource
   * in this transaction
   */
  call<T>(name: TransactionName, to: string, send: Send<T>): Promise<T> {
    return this.#call(to, name, async (participant, call) => {
      if (await this.context.isForeign?.(to, name, call)) throw unregistered(name, to);
      return await send(participant, call);
    });
  }

  /** Returns the three-phase transactions among those that `list` finds at a participant. */
  find(at: string, list: Send<readonly TransactionName[]>): Promise<readonly TransactionName[]> {
    return this.#call(at, "a transaction", async (participant, call) => {
      const found: TransactionName[] = [];
      for (const name of await list(participant, call)) {
        if (isThreePhase(name) && !(await this.context.isForeign?.(at, name, call))) found.push(name);
      }
      return found;
    });
  }

  /**
   * Whether a missing branch or record of this transaction can be trusted to be absent. That holds only for this
   * cluster's own transactions: a client also sees those of other clusters, whose applications may use its participant
   * names for other resources.
   */
  async trustsAbsence(name: TransactionName): Promise<boolean> {
    const { clock, callTimeoutMs } = this.context;
    // Bypass `call`, because a cached coordinator ID can decide this even after the store has timed out.
    const isOwn = async (call: CallOptions): Promise<boolean> => !(await this.context.isForeign?.(KV, name, call));
    return await callWithTimeout(clock, KV, callTimeoutMs, isOwn).catch(() => false);
  }

  /** Whether the cluster's audit log shows that the transaction committed. False if the log cannot be read. */
  async isKnownCommitted(name: TransactionName): Promise<boolean> {
    const kv = this.context.participants.get(KV);
    if (!(kv instanceof StoreParticipant)) return false;
    this.#commits ??= new RecentCommits(kv.store, this.context.unwrittenAudit?.() ?? [], {
      timeoutMs: AUDIT_TIMEOUT_MS,
      signal: this.#ctx.signal,
    });
    return await this.#commits.has(name).catch(() => false);
  }

  inDoubt(at: string): Promise<readonly TransactionName[]> {
    return this.find(at, (participant, call) => participant.inDoubt(call));
  }

  async isPrepared(name: TransactionName, at: string): Promise<boolean> {
    return (await this.call(name, at, (participant, call) => participant.status(name, call))) === "prepared";
  }

  async #call<T>(to: string, subject: string, send: Send<T>): Promise<T> {
    const { clock, participants, callTimeoutMs } = this.context;
    const participant = participants.get(to);
    if (participant === undefined) throw unregistered(subject, to);
    if (this.#timedOut.has(to)) throw this.#timedOut.get(to);
    this.#ctx.throwIfDone();
    try {
      return await this.#ctx.race(callWithTimeout(clock, to, callTimeoutMs, (call) => send(participant, call)));
    } catch (error) {
      if (hasCode(error, "TIMEOUT")) this.#timedOut.set(to, error);
      throw error;
    }
  }
}
