/**
 * Changes of membership that wait for the engine, which takes one at a time: each is proposed when the one before it is
 * done, proposed again while the engine is not ready for it, and answered when its entry is applied, or certain to be.
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Input, Refusal } from "../consensus/engine.ts";
import type { MembershipChange } from "../consensus/membership.ts";

/** What the engine is asked, made from the members as they are when its turn has come. */
export interface Reconfiguration {
  readonly change: MembershipChange;
  readonly context: Uint8Array;
  /** Nothing can undo it once it is on this member's disk: no quorum, before or after the change, is without this member. */
  readonly isFinalOnDisk: boolean;
}

interface PendingChange {
  readonly plan: () => Reconfiguration;
  /** Of the last proposal. */
  context: Uint8Array;
  isFinalOnDisk: boolean;
  /** Of its entry; 0: it has none. */
  index: number;
  readonly done: (error: QuorateError | null) => void;
  readonly deadline: number;
  /** Of the proposal under way; 0: not proposed. */
  id: number;
}

const RETRY_DELAY_MS = 20;

export class Reconfigurations {
  #queue: PendingChange[] = [];
  #notBefore = 0;
  readonly #step: (input: Input) => void;

  constructor(step: (input: Input) => void) {
    this.#step = step;
  }

  /** `plan` throws a QuorateError if the change is not possible, or not any more. */
  add(plan: () => Reconfiguration, done: (error: QuorateError | null) => void, deadline: number): void {
    this.#queue.push({ plan, context: new Uint8Array(0), isFinalOnDisk: false, index: 0, done, deadline, id: 0 });
  }

  /** Proposes the first, if it is not under way, and answers what is certain by now, or overdue. */
  run(now: number, nextId: () => number, durableIndex: number): void {
    if (this.#queue.length === 0) return;
    const certain = this.#queue.find(({ isFinalOnDisk, index }) => isFinalOnDisk && index > 0 && index <= durableIndex);
    if (certain !== undefined) this.#finish(certain, null);
    const overdue = this.#queue.filter((pending) => pending.deadline <= now);
    if (overdue.length > 0) this.#queue = this.#queue.filter((pending) => pending.deadline > now);
    for (const pending of overdue) pending.done(etcdErrors.timeout());
    const first = this.#queue[0];
    if (first === undefined || first.id !== 0 || now < this.#notBefore) return;
    try {
      const { change, context, isFinalOnDisk } = first.plan();
      first.id = nextId();
      first.context = context;
      first.isFinalOnDisk = isFinalOnDisk;
      this.#step({ type: "reconfigure", id: first.id, change, context });
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      this.#finish(first, error);
    }
  }

  /** The engine gave a change this place in its log. */
  accepted(id: number, index: number): void {
    const pending = this.#queue.find((candidate) => candidate.id === id);
    if (pending !== undefined) pending.index = index;
  }

  refused(id: number, reason: Refusal, detail: string, now: number): void {
    const pending = this.#queue.find((candidate) => candidate.id === id);
    if (pending === undefined) return;
    if (reason === "change in progress" || reason === "not settled" || reason === "transferring leadership") {
      pending.id = 0;
      this.#notBefore = now + RETRY_DELAY_MS;
      return;
    }
    this.#finish(pending, refusalError(reason, detail));
  }

  /** The entry with this context was applied. */
  applied(context: Uint8Array): void {
    const pending = this.#queue.find((candidate) => candidate.id !== 0 && isEqual(candidate.context, context));
    if (pending !== undefined) this.#finish(pending, null);
  }

  /** One that was proposed may be committed by others yet: nobody here will know. */
  stop(): void {
    const all = this.#queue;
    this.#queue = [];
    for (const { id, done } of all) done(id === 0 ? etcdErrors.serverStopped() : etcdErrors.timeout());
  }

  #finish(pending: PendingChange, error: QuorateError | null): void {
    this.#queue = this.#queue.filter((candidate) => candidate !== pending);
    pending.done(error);
  }
}

function refusalError(reason: Refusal, detail: string): QuorateError {
  switch (reason) {
    case "not leader":
    case "leadership lost":
      return etcdErrors.notLeader();
    case "no leader":
      return etcdErrors.noLeader();
    case "learner not ready":
      return etcdErrors.learnerNotReady();
    case "unknown member":
      return etcdErrors.memberNotFound();
    default:
      return new QuorateError("RECONFIGURATION_REFUSED", GrpcStatus.failedPrecondition, `${reason}: ${detail}`);
  }
}

function isEqual(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, index) => byte === b[index]);
}
