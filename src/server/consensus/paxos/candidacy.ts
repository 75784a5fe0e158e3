/**
 * A proposer's phase 1: who was asked, who refused, and what each acceptor reports. A reply in parts counts when all its
 * parts are there, in whatever order they came; parts of another reply of the same acceptor do not fit to them.
 */
import type { MemberId } from "../../../environment.ts";
import type { PromiseMessage, ReportedSlot } from "./messages.ts";

/** A whole reply. */
export interface PromiseReport {
  readonly incarnation: number;
  /** All slots up to here are decided, as far as this acceptor knows. */
  readonly decided: number;
  /** Index of the first of `slots`: what was asked for. */
  readonly first: number;
  readonly slots: readonly ReportedSlot[];
}

class Reply {
  readonly incarnation: number;
  readonly number: number;
  /** When a part of it came last, and the longest wait for one behind another, in ms. */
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

  /** The report, once this part completes it. */
  add(part: PromiseMessage, now: number): PromiseReport | null {
    if (part.parts !== this.#parts.length || this.#parts[part.part] !== undefined) return null;
    if (this.lastPartAt > Number.NEGATIVE_INFINITY)
      this.maxIntervalMs = Math.max(this.maxIntervalMs, now - this.lastPartAt);
    this.lastPartAt = now;
    this.#parts[part.part] = part;
    this.#missing--;
    if (this.#missing > 0) return null;
    const slots: ReportedSlot[] = [];
    for (const each of this.#parts) {
      if (each === undefined || each.from !== part.first + slots.length || each.decided !== part.decided) return null;
      slots.push(...each.slots);
    }
    // What it says is decided must be there.
    if (part.decided >= part.first + slots.length) return null;
    return { incarnation: this.incarnation, decided: part.decided, first: part.first, slots };
  }
}

export class Candidacy {
  /** The first slot asked for: all before it were decided here. */
  readonly first: number;
  readonly transfer: boolean;
  /** The write that holds this member's own promise: it counts from when that is durable. */
  readonly write: number;
  /** When prepares that were not answered are sent again. */
  resendAt: number;
  readonly contacted: Set<MemberId> = new Set();
  readonly refused: Set<MemberId> = new Set();
  readonly reports: Map<MemberId, PromiseReport> = new Map();
  readonly #replies = new Map<MemberId, Reply>();

  constructor(setup: { first: number; transfer: boolean; write: number; resendAt: number }) {
    this.first = setup.first;
    this.transfer = setup.transfer;
    this.write = setup.write;
    this.resendAt = setup.resendAt;
  }

  /** Whether an acceptor is in the middle of a promise: a part came within `ms`, or as soon as parts may come by their pace. */
  isReceivingPromise(from: MemberId, now: number, ms: number): boolean {
    const reply = this.#replies.get(from);
    return reply !== undefined && now - reply.lastPartAt < Math.max(ms, 2 * reply.maxIntervalMs);
  }

  /** A part of a promise. Returns the report if it is whole now. */
  add(from: MemberId, incarnation: number, part: PromiseMessage, now: number): PromiseReport | null {
    if (this.reports.has(from)) return null;
    let reply = this.#replies.get(from);
    // A reply is forgotten for a newer one only: an old part that comes late must not undo what has gathered.
    const newer = reply === undefined || reply.incarnation !== incarnation || part.reply > reply.number;
    if (reply === undefined || newer) {
      reply = new Reply(incarnation, part);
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
