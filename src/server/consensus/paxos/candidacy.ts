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
  readonly first: number;
  readonly slots: readonly ReportedSlot[];
}

class PartialPromise {
  readonly incarnation: number;
  readonly number: number;
  /** When the latest part arrived, and the longest interval between two parts, in ms. */
  lastPartAt = Number.NEGATIVE_INFINITY;
  maxIntervalMs = 0;
  readonly #parts: (PromiseMessage | undefined)[];
  #missing: number;

  constructor(incarnation: number, { reply, parts }: PromiseMessage) {
    this.incarnation = incarnation;
    this.number = reply;
    this.#parts = Array.from({ length: parts }, () => undefined);
    this.#missing = parts;
  }

  /** Adds a part. Returns the report if the reply is now complete and consistent, otherwise null. */
  add(part: PromiseMessage, now: number): PromiseReport | null {
    if (part.parts !== this.#parts.length || this.#parts[part.part] !== undefined) return null;
    if (this.lastPartAt > Number.NEGATIVE_INFINITY)
      this.maxIntervalMs = Math.max(this.maxIntervalMs, now - this.lastPartAt);
    this.lastPartAt = now;
    this.#parts[part.part] = part;
    this.#missing--;
    if (this.#missing > 0) return null;
    const slots: ReportedSlot[] = [];
    for (const piece of this.#parts) {
      if (piece === undefined || piece.from !== part.first + slots.length || piece.decided !== part.decided)
        return null;
      slots.push(...piece.slots);
    }
    // The reply must include every requested slot that it reports as decided.
    if (part.decided >= part.first + slots.length) return null;
    return { incarnation: this.incarnation, decided: part.decided, first: part.first, slots };
  }
}

export class Candidacy {
  /** The first slot requested in the prepare. All earlier slots are decided on this member. */
  readonly first: number;
  readonly transfer: boolean;
  /** The write that persists this member's own promise, which counts only once that write is durable. */
  readonly write: number;
  /** When to resend the prepares that have had no response. */
  resendAt: number;
  readonly contacted: Set<MemberId> = new Set();
  readonly refused: Set<MemberId> = new Set();
  readonly reports: Map<MemberId, PromiseReport> = new Map();
  readonly #replies = new Map<MemberId, PartialPromise>();

  constructor(setup: { first: number; transfer: boolean; write: number; resendAt: number }) {
    this.first = setup.first;
    this.transfer = setup.transfer;
    this.write = setup.write;
    this.resendAt = setup.resendAt;
  }

  /**
   * Whether a multi-part promise is still arriving: its latest part came within the last `ms`, or within twice the
   * longest interval between its parts.
   */
  isReceivingPromise(from: MemberId, now: number, ms: number): boolean {
    const reply = this.#replies.get(from);
    return reply !== undefined && now - reply.lastPartAt < Math.max(ms, 2 * reply.maxIntervalMs);
  }

  /** Adds a part of a promise. Returns the report if this completes it, otherwise null. */
  add(from: MemberId, incarnation: number, part: PromiseMessage, now: number): PromiseReport | null {
    if (this.reports.has(from)) return null;
    let reply = this.#replies.get(from);
    // A partial reply is replaced only by a newer reply or by one from another incarnation, so that a delayed part of
    // an older reply does not discard the parts collected so far.
    const newer = reply === undefined || reply.incarnation !== incarnation || part.reply > reply.number;
    if (reply === undefined || newer) {
      reply = new PartialPromise(incarnation, part);
      this.#replies.set(from, reply);
    } else if (part.reply !== reply.number) {
      return null;
    }
    const report = reply.add(part, now);
    if (report === null) return null;
    this.#replies.delete(from);
    this.refused.delete(from);
    this.reports.set(from, report);
    return report;
  }
}
