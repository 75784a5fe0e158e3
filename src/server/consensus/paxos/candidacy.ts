/**
 * A proposer's phase 1 state: the acceptors that were sent a prepare, those that refused, and their promises. A promise
 * may be split into parts, and counts once all have arrived, in any order. Parts of different replies from one acceptor
 * are never combined.
 */
import type { MemberId } from "../../../environment.ts";
import type { PromiseMessage, ReportedSlot } from "./messages.ts";

/** A completely reassembled promise. */
export interface PromiseReport {
  readonly incarnation: number;
  /** The acceptor's decided index: it knows that all slots up to this one are decided. */
  readonly decided: number;
  /** Index of the first element of `slots`, as requested in the prepare. */
  readonly firstSlot: number;
  readonly slots: readonly ReportedSlot[];
}

/** Collects the parts of one reply from one acceptor. */
class PartialPromise {
  readonly incarnation: number;
  readonly replySeq: number;
  /** When the latest part arrived, and the longest interval between two parts, in ms. */
  lastPartAt = Number.NEGATIVE_INFINITY;
  maxIntervalMs = 0;
  readonly #parts: (PromiseMessage | undefined)[];
  #missingParts: number;

  constructor(incarnation: number, { replySeq, partCount }: PromiseMessage) {
    this.incarnation = incarnation;
    this.replySeq = replySeq;
    this.#parts = Array.from({ length: partCount }, () => undefined);
    this.#missingParts = partCount;
  }

  /** Adds a part. Returns the report if the reply is now complete and consistent, otherwise null. */
  add(part: PromiseMessage, now: number): PromiseReport | null {
    if (part.partCount !== this.#parts.length || this.#parts[part.partIndex] !== undefined) return null;
    if (this.lastPartAt > Number.NEGATIVE_INFINITY)
      this.maxIntervalMs = Math.max(this.maxIntervalMs, now - this.lastPartAt);
    this.lastPartAt = now;
    this.#parts[part.partIndex] = part;
    this.#missingParts--;
    if (this.#missingParts > 0) return null;
    const slots: ReportedSlot[] = [];
    for (const piece of this.#parts) {
      if (
        piece === undefined ||
        piece.partFirstSlot !== part.firstSlot + slots.length ||
        piece.decided !== part.decided
      )
        return null;
      slots.push(...piece.slots);
    }
    // The reply must include every requested slot that it reports as decided.
    if (part.decided >= part.firstSlot + slots.length) return null;
    return { incarnation: this.incarnation, decided: part.decided, firstSlot: part.firstSlot, slots };
  }
}

export class Candidacy {
  /** The first slot requested in the prepare. All earlier slots are decided on this member. */
  readonly firstSlot: number;
  /** True if the leader requested this election (leadership transfer). */
  readonly transfer: boolean;
  /** The write that persists this member's own promise, which counts only once that write is durable. */
  readonly promiseWrite: number;
  /** When to resend the prepares that have had no response. */
  resendAt: number;
  /** The acceptors that were sent a prepare. */
  readonly contacted: Set<MemberId> = new Set();
  /** The acceptors that responded with a nack and have not promised since. */
  readonly refused: Set<MemberId> = new Set();
  /** The complete promises, by acceptor. This member's own promise is not included. */
  readonly reports: Map<MemberId, PromiseReport> = new Map();
  /** When a large frame to or from each acceptor last made progress. It is the promise, or delays it. */
  readonly trafficAt: Map<MemberId, number> = new Map();
  readonly #partialPromises = new Map<MemberId, PartialPromise>();

  constructor(setup: { firstSlot: number; transfer: boolean; promiseWrite: number; resendAt: number }) {
    this.firstSlot = setup.firstSlot;
    this.transfer = setup.transfer;
    this.promiseWrite = setup.promiseWrite;
    this.resendAt = setup.resendAt;
  }

  /**
   * Whether a promise is still arriving: it made progress within the last `timeoutMs`, or its latest part came within
   * twice the longest interval between its parts.
   */
  isReceivingPromise(from: MemberId, now: number, timeoutMs: number): boolean {
    const isAwaited = !this.reports.has(from) && !this.refused.has(from);
    if (isAwaited && now - (this.trafficAt.get(from) ?? Number.NEGATIVE_INFINITY) < timeoutMs) return true;
    const partial = this.#partialPromises.get(from);
    return partial !== undefined && now - partial.lastPartAt < Math.max(timeoutMs, 2 * partial.maxIntervalMs);
  }

  /** Adds a part of a promise. Returns the report if this completes it, otherwise null. */
  add(from: MemberId, incarnation: number, part: PromiseMessage, now: number): PromiseReport | null {
    if (this.reports.has(from)) return null;
    let partial = this.#partialPromises.get(from);
    // A partial reply is replaced only by a newer reply or by one from another incarnation, so that a delayed part of
    // an older reply does not discard the parts collected so far.
    const isNewer = partial === undefined || partial.incarnation !== incarnation || part.replySeq > partial.replySeq;
    if (partial === undefined || isNewer) {
      partial = new PartialPromise(incarnation, part);
      this.#partialPromises.set(from, partial);
    } else if (part.replySeq !== partial.replySeq) {
      return null;
    }
    const report = partial.add(part, now);
    if (report === null) return null;
    this.#partialPromises.delete(from);
    this.refused.delete(from);
    this.reports.set(from, report);
    return report;
  }
}
