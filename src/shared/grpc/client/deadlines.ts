/**
 * Enforces the deadlines of a client's calls with a single timer. Most calls finish long before their deadline, so a
 * timer per call would be wasteful.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { MAX_TIMER_MS } from "../../arguments/times.ts";
import type { LinkedQueue } from "../http2/linked-queue.ts";
import type { ClientCall } from "./client-call.ts";
import type { SlowTransfers } from "./slow-transfers.ts";

export class Deadlines {
  readonly #clock: Clock;
  readonly #open: LinkedQueue<ClientCall>;
  readonly #transfers: SlowTransfers;
  #timer: Scheduled | null = null;
  /** The clock time in ms at which the timer fires. It is never later than the earliest deadline. */
  #firesAt = Number.POSITIVE_INFINITY;

  /** @param open the calls in flight */
  constructor(clock: Clock, open: LinkedQueue<ClientCall>, transfers: SlowTransfers) {
    this.#transfers = transfers;
    this.#clock = clock;
    this.#open = open;
  }

  /** Registers the deadline of a new call. */
  add(deadline: number, now: number): void {
    if (deadline < this.#firesAt) this.#startTimer(deadline, now);
  }

  close(): void {
    this.#timer?.cancel();
    this.#firesAt = Number.POSITIVE_INFINITY;
  }

  #startTimer(at: number, now: number): void {
    this.#timer?.cancel();
    this.#firesAt = at;
    // The check is deferred until after pending IO, so that responses that arrived during an event-loop stall do not
    // count as timeouts.
    const delayMs = Math.min(Math.max(1, at - now), MAX_TIMER_MS);
    this.#timer = this.#clock.after(delayMs, () => this.#clock.soon(() => this.#check()));
  }

  #check(): void {
    const now = this.#clock.now();
    this.#firesAt = Number.POSITIVE_INFINITY;
    const overdue: ClientCall[] = [];
    let first = Number.POSITIVE_INFINITY;
    for (let call = this.#open.first; call !== null; call = call.next) {
      call.restartTimeout(this.#transfers.progressAt);
      if (call.deadline <= now) overdue.push(call);
      else first = Math.min(first, call.deadline);
    }
    if (first !== Number.POSITIVE_INFINITY) this.#startTimer(first, now);
    for (const call of overdue) call.expire();
  }
}
