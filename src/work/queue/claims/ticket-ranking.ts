/**
 * Decides which tickets a consumer tries to claim, so that idle consumers do not all race for each one.
 *
 * While tickets are few, the owner of a message's partition claims it at once. The others wait by rank, in groups that
 * double in size. In a backlog, every consumer takes the next tickets of the round.
 * A consumer that does not watch the tickets sets no timer: its scans find the messages that their owners have left.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { visiblePartition } from "../../storage/layout.ts";
import { TICKET_OWNER_MS } from "../fleet/delays.ts";
import type { Partitions } from "../fleet/partitions.ts";
import { type AdmissionTicket, MAX_RANKED_TICKETS, type Tickets } from "./tickets.ts";

/** How long a consumer acts as a partition's owner after replacing it, unless it loses a claim there. */
const TAKEOVER_MS = 2_000;

export class TicketRanking {
  readonly #tickets: Tickets;
  readonly #partitions: Partitions;
  readonly #clock: Clock;
  readonly #dueAt = new WeakMap<AdmissionTicket, number>();
  /** When each takeover ends, by partition. */
  readonly #takeovers = new Map<number, number>();
  /** A consumer that had no capacity left briefly ignores the ranks, because the others are probably busy too. */
  #wasFull = false;
  #unrankedUntil = Number.NEGATIVE_INFINITY;
  #timer: Scheduled | undefined;

  constructor(tickets: Tickets, partitions: Partitions, clock: Clock) {
    this.#tickets = tickets;
    this.#partitions = partitions;
    this.#clock = clock;
  }

  /** Returns whether the consumer should claim a ticket now. If not, `Tickets.onAdded` is called when it should. */
  check(): boolean {
    const [tickets, now] = [this.#tickets, this.#clock.now()];
    if (this.#wasFull) this.#unrankedUntil = now + TICKET_OWNER_MS;
    this.#wasFull = false;
    this.#timer?.cancel();
    if (tickets.size === 0) return false;
    const waitMs = this.#shortestWaitMs();
    if (waitMs <= 0) return true;
    if (tickets.sampledAt !== undefined) return false;
    this.#timer = this.#clock.after(Math.ceil(waitMs), () => {
      if (tickets.size > 0) tickets.onAdded?.();
    });
    return false;
  }

  /** Like `Tickets.next`, without the tickets that are still left to other consumers. */
  next(want: number, skip: number): readonly AdmissionTicket[] {
    const tickets = this.#tickets;
    if (this.#isUnranked) return tickets.next(want, skip);
    const round = tickets.next(MAX_RANKED_TICKETS, 0);
    const due = round.filter((ticket) => this.#waitMs(ticket) <= 0).slice(0, want + skip);
    if (due.length > 0) return due.slice(Math.max(0, due.length - want));
    // A less urgent ticket is due, and must not overtake these.
    return this.#shortestWaitMs() <= 0 ? tickets.next(want, skip) : [];
  }

  recordClaims(tried: readonly AdmissionTicket[], hasWonAll: boolean, isFull: boolean): void {
    const now = this.#clock.now();
    this.#wasFull = isFull || this.#tickets.size > MAX_RANKED_TICKETS;
    for (const ticket of tried) {
      const partition = visiblePartition(ticket.partition);
      if (!hasWonAll) this.#takeovers.delete(partition);
      else if (this.#dueAt.has(ticket)) this.#takeovers.set(partition, now + TAKEOVER_MS);
    }
  }

  get #isUnranked(): boolean {
    return this.#tickets.size > MAX_RANKED_TICKETS || this.#clock.now() < this.#unrankedUntil;
  }

  #shortestWaitMs(): number {
    return this.#isUnranked ? 0 : Math.min(...Array.from(this.#tickets.all(), (ticket) => this.#waitMs(ticket)));
  }

  #waitMs(ticket: AdmissionTicket): number {
    const [partition, now] = [visiblePartition(ticket.partition), this.#clock.now()];
    const { sampledAt } = this.#tickets;
    if (sampledAt !== undefined && ticket.isListed === true) return 0;
    if (this.#partitions.isOwn(partition) || now < (this.#takeovers.get(partition) ?? now)) return 0;
    let dueAt = this.#dueAt.get(ticket);
    if (dueAt === undefined) {
      dueAt = now + this.#partitions.fleet.delayFor("ticket", `${partition}`);
      this.#dueAt.set(ticket, dueAt);
    }
    return dueAt - (sampledAt ?? now);
  }
}
