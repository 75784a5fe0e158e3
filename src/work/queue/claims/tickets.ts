/**
 * The round-robin order of `perKey.fair`. Admission writes a ticket with each message, and the consumer that tries to claim
 * the message deletes it. In a backlog, every worker watches the tickets, so all have about the same order.
 *
 *     per priority:   key A: ■ ■ ■ ─▶ key B: ■ ─▶ key C: ■ ■      A new key, or one whose ticket is deleted, goes last.
 *
 * A ticket is only a hint. If its message has moved, the claim fails. A message without one is found by a scan. Does no I/O.
 */
import type { ByteString } from "../../../shared/wire/kv.ts";
import { type Layout, LOWEST_PRIORITY, messageIdOf } from "../../storage/layout.ts";
import type { MessageLocation } from "../store/new-message.ts";
import type { MessageCandidate } from "./claimer.ts";

/** The keys of one priority share this many tickets, and have at least one each. A key with fewer may go up to twice its share. */
const LOW_WATER_MARK = 64;
/** More tickets than this are a backlog; see `ticket-ranking.ts`. */
export const MAX_RANKED_TICKETS = 32;

export interface AdmissionTicket extends MessageCandidate {
  readonly ticketKey: ByteString;
  readonly limitKey: ByteString;
  readonly priority: number;
  /** Whether one of this consumer's scans has found the message unclaimed. */
  isListed?: boolean;
}

export class Tickets {
  /** Called when there is a new message to claim. */
  onAdded: (() => void) | undefined;
  /** Called when a key needs more tickets. */
  onLow: ((limitKey: ByteString) => void) | undefined;
  /** When the tickets were last read, or undefined while they are watched; see `../../tasks/limits/reserve.ts`. */
  sampledAt: number | undefined;
  readonly #layout: Layout;
  readonly #byMessageId = new Map<ByteString, AdmissionTicket>();
  /** By priority: the keys in the order in which they are served, each with its tickets. */
  #rounds = Array.from({ length: LOWEST_PRIORITY + 1 }, () => new Map<ByteString, Set<AdmissionTicket>>());
  /** By priority: the number of tickets in each partition. */
  readonly #partitionCounts = this.#rounds.map(() => new Map<number, number>());
  readonly #used = this.#rounds.map(() => 0);
  #lastRevision = 0;
  #needsSort = false;

  constructor(layout: Layout) {
    this.#layout = layout;
  }

  get size(): number {
    return this.#byMessageId.size;
  }

  /** The most urgent priority that has a ticket. */
  get priority(): number {
    return this.size === 0 ? LOWEST_PRIORITY : this.#rounds.findIndex(({ size }) => size > 0);
  }

  /** Counts the tickets of all priorities, unless one is given. */
  countIn(partition: number, priority?: number): number {
    if (priority !== undefined) return this.#partitionCounts[priority]?.get(partition) ?? 0;
    return this.#partitionCounts.reduce((sum, counts) => sum + (counts.get(partition) ?? 0), 0);
  }

  countAt(priority: number): number {
    let sum = 0;
    for (const count of this.#partitionCounts[priority]?.values() ?? []) sum += count;
    return sum;
  }

  /** How many tickets of a priority have been deleted so far, by any worker. */
  usedAt(priority: number): number {
    return this.#used[priority] ?? 0;
  }

  covers({ kv }: MessageCandidate): boolean {
    return this.#byMessageId.get(messageIdOf(kv.key))?.kv.createRevision === kv.createRevision;
  }

  /** Returns how many of a key's tasks to admit. If that is 0, `onLow` follows. */
  wanted(limitKey: ByteString, priority: number): number {
    const round = this.#rounds[priority];
    const share = Math.ceil(LOW_WATER_MARK / (round?.size || 1));
    const count = round?.get(limitKey)?.size ?? 0;
    return count < share ? 2 * share - count : 0;
  }

  /** @param revision at which both the ticket and its message were written */
  add(ticketKey: ByteString, limitKey: ByteString, location: MessageLocation, revision: number): void {
    const { partition, priority, messageId } = location;
    const round = this.#rounds[priority];
    this.delete(ticketKey);
    if (round === undefined || messageId !== messageIdOf(ticketKey)) return;
    const kv = { key: this.#layout.message(partition, priority, messageId), createRevision: revision };
    const order = `${priority}/${messageId}`;
    const ticket: AdmissionTicket = {
      type: "message",
      partition,
      kv,
      order,
      position: Number.NaN,
      ticketKey,
      limitKey,
      priority,
    };
    this.#byMessageId.set(messageId, ticket);
    round.set(limitKey, (round.get(limitKey) ?? new Set<AdmissionTicket>()).add(ticket));
    this.#partitionCounts[priority]?.set(partition, this.countIn(partition, priority) + 1);
    this.#needsSort ||= revision < this.#lastRevision;
    this.#lastRevision = revision;
    if (this.sampledAt === undefined) this.onAdded?.();
  }

  delete(ticketKey: ByteString): void {
    const ticket = this.#byMessageId.get(messageIdOf(ticketKey));
    if (ticket === undefined) return;
    const { limitKey, priority, partition } = ticket;
    const round = this.#rounds[priority] as Map<ByteString, Set<AdmissionTicket>>;
    const remaining = round.get(limitKey) as Set<AdmissionTicket>;
    this.#byMessageId.delete(messageIdOf(ticketKey));
    this.#partitionCounts[priority]?.set(partition, this.countIn(partition, priority) - 1);
    this.#used[priority] = this.usedAt(priority) + 1;
    remaining.delete(ticket);
    round.delete(limitKey);
    if (remaining.size > 0) round.set(limitKey, remaining);
    if (this.wanted(limitKey, priority) > 0) this.onLow?.(limitKey);
  }

  has(limitKey: ByteString): boolean {
    return this.#rounds.some((round) => round.has(limitKey));
  }

  /** Like `covers`, for a message that a scan would otherwise claim. */
  coversListed(message: MessageCandidate): boolean {
    if (!this.covers(message)) return false;
    (this.#byMessageId.get(messageIdOf(message.kv.key)) as AdmissionTicket).isListed = true;
    return true;
  }

  all(): Iterable<AdmissionTicket> {
    return this.#byMessageId.values();
  }

  clear(): void {
    for (const each of [this.#byMessageId, ...this.#partitionCounts, ...this.#rounds]) each.clear();
  }

  /** Returns the next `want` tickets of the most urgent priority. Leaves up to `skip` to other consumers, if there are enough. */
  next(want: number, skip: number): readonly AdmissionTicket[] {
    if (this.#needsSort) this.#sort();
    const pending: Iterator<AdmissionTicket, undefined>[] = [];
    for (const tickets of this.#rounds[this.priority]?.values() ?? []) {
      if (pending.push(tickets.values()) >= want + skip) break;
    }
    const next: AdmissionTicket[] = [];
    for (const tickets of pending) {
      if (next.length === want + skip) break;
      const { value } = tickets.next();
      if (value === undefined) continue;
      next.push(value);
      pending.push(tickets);
    }
    return next.slice(Math.max(0, next.length - want));
  }

  /** A new worker reads the tickets by name. In that order, workers that often restart would never reach the last keys. */
  #sort(): void {
    const admittedAt = ([first]: Set<AdmissionTicket>): number => first?.kv.createRevision ?? 0;
    this.#rounds = this.#rounds.map(
      (round) => new Map([...round].sort(([, a], [, b]) => admittedAt(a) - admittedAt(b))),
    );
    this.#needsSort = false;
  }
}
