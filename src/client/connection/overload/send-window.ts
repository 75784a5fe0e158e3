/**
 * Admission control for a connection that pipelines its requests. Calls above an `AdaptiveLimit` wait in FIFO order, and
 * a `LoadShedder` drops those that would be late. Without overload, nothing waits.
 *
 *     const ticket = window.enter("read", ctx.remainingMs);
 *     try { if (ticket.admitted !== null) await ctx.race(ticket.admitted); ... } finally { window.leave(ticket, outcome); }
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { Purpose } from "../../context/admission.ts";
import { AdaptiveLimit, type Flight, MIN_LIMIT } from "./adaptive-limit.ts";
import { LoadShedder, type QueuedCall } from "./load-shedder.ts";

export type Outcome = "responded" | "timedOut" | "failed";

const LATE_SAMPLES = 8;
/** If no call is sent for this long, a few exceed the limit, so that stuck calls cannot block the others. */
const PROBE_MS = 1_000;
/** A queue that is empty this soon after a call was shed does not show that the overload has ended. */
const SHED_MEMORY_MS = 1_000;

export class Ticket implements Flight, QueuedCall {
  readonly queuedAt: number;
  readonly budgetMs: number;
  readonly spentMs: number;
  /** Null if the call may be sent at once. Stays pending if the call is shed, so that it ends at its own deadline. */
  admitted: Promise<void> | null = null;
  admit: (() => void) | null = null;
  state: "waiting" | "sent" | "ended" = "waiting";
  sentAt = 0;
  load = 0;
  /** The window's load integral when the call was sent. */
  loadMs = 0;
  next: Ticket | null = null;
  /** The releases that wait for this write to leave the queue. */
  releases: Ticket[] | null = null;

  constructor(queuedAt: number, budgetMs: number, spentMs: number) {
    this.spentMs = spentMs;
    this.queuedAt = queuedAt;
    this.budgetMs = budgetMs;
  }
}

export class SendWindow {
  readonly #clock: Clock;
  readonly #limit: AdaptiveLimit;
  readonly #shedder = new LoadShedder();
  #inFlight = 0;
  /** The integral of `#inFlight` over time, from when it was last 0 until `#integratedAt`. */
  #loadMs = 0;
  #integratedAt = 0;
  #shedAt = -Infinity;
  /** Whether calls were admitted from the queue in this event-loop iteration, and may not have been sent yet. */
  #isResuming = false;
  #oldest: Ticket | null = null;
  #newest: Ticket | null = null;
  #lastWrite: Ticket | null = null;
  #probe: Scheduled | null = null;

  /** See `AdaptiveLimit` for `initialLimit`. */
  constructor(clock: Clock, initialLimit?: number) {
    this.#limit = new AdaptiveLimit(LATE_SAMPLES, initialLimit);
    this.#clock = clock;
  }

  /** See `TimeBudget` for the times. */
  enter(purpose: Purpose, budgetMs: number, spentMs = 0): Ticket {
    const now = this.#clock.now();
    const ticket = new Ticket(now, budgetMs, spentMs);
    const isRelease = purpose === "release";
    const isFree = isRelease ? this.#lastWrite === null : this.#oldest === null && this.#inFlight < this.#limit.at(now);
    // While admitted calls resume, a new one takes the same path, so that it cannot overtake them.
    if (!isFree || this.#isResuming) {
      ticket.admitted = new Promise((resolve) => {
        ticket.admit = resolve;
      });
    }
    if (isFree) this.#send(ticket, now);
    else if (isRelease && this.#lastWrite !== null) {
      this.#lastWrite.releases ??= [];
      this.#lastWrite.releases.push(ticket);
    } else {
      if (this.#newest === null && now - this.#shedAt > SHED_MEMORY_MS) this.#shedder.queueEmptied();
      if (this.#newest === null) this.#oldest = ticket;
      else this.#newest.next = ticket;
      this.#newest = ticket;
      if (purpose === "write") this.#lastWrite = ticket;
      this.#scheduleProbe();
    }
    return ticket;
  }

  /** Like `enter`, for work that is in flight whatever waits. */
  count(): Ticket {
    const ticket = new Ticket(this.#clock.now(), Infinity, 0);
    this.#send(ticket, ticket.queuedAt);
    return ticket;
  }

  /** Whether the calls in flight may delay a response for `ms`. Latency lags behind a growing queue, hence the margin. */
  isBusyFor(ms: number): boolean {
    return this.#inFlight >= MIN_LIMIT && 4 * this.#limit.latencyMs >= ms;
  }

  /** Call this once for each ticket, whether or not its call was sent. */
  leave(ticket: Ticket, outcome: Outcome): void {
    const now = this.#clock.now();
    if (ticket.state === "sent") {
      const loadMs = this.#integrateLoad(now) - ticket.loadMs;
      const meanLoad = now > ticket.sentAt ? Math.round(loadMs / (now - ticket.sentAt)) : ticket.load;
      this.#inFlight -= 1;
      if (outcome === "responded") this.#limit.responded(ticket, now, meanLoad);
      else if (outcome === "timedOut") this.#limit.timedOut(ticket, now);
    }
    // A call that left the queue too late counts too. While nothing responds, the known latency is too low to predict that.
    const hasWaited = ticket.state === "waiting" || (ticket.state === "sent" && ticket.sentAt > ticket.queuedAt);
    if (hasWaited && outcome === "timedOut") this.#shedder.missed(ticket);
    ticket.state = "ended";
    ticket.admitted = ticket.admit = null;
    if (this.#oldest !== null) this.#admitUpTo(this.#limit.at(now), now);
  }

  #admitUpTo(limit: number, now: number): void {
    for (let ticket = this.#oldest; ticket !== null; ticket = this.#oldest) {
      if (ticket.state === "waiting") {
        if (this.#inFlight >= limit) return this.#scheduleProbe();
        if (this.#shedder.sheds(ticket, this.#newest ?? ticket, this.#limit.latencyMs, now)) {
          ticket.state = "ended";
          this.#shedAt = now;
        } else {
          this.#send(ticket, now);
          this.#cancelProbe();
        }
      }
      this.#oldest = ticket.next;
      ticket.next = null;
      if (ticket === this.#lastWrite) this.#lastWrite = null;
      for (const release of ticket.releases ?? []) if (release.state === "waiting") this.#send(release, now);
    }
    this.#newest = null;
    this.#cancelProbe();
  }

  #send(ticket: Ticket, now: number): void {
    ticket.state = "sent";
    ticket.sentAt = now;
    ticket.loadMs = this.#integrateLoad(now);
    ticket.load = ++this.#inFlight;
    if (ticket.admit === null) return;
    ticket.admit();
    if (this.#isResuming) return;
    this.#isResuming = true;
    this.#clock.soon(() => {
      this.#isResuming = false;
    });
  }

  /** Call this before `#inFlight` changes. */
  #integrateLoad(now: number): number {
    this.#loadMs = this.#inFlight === 0 ? 0 : this.#loadMs + this.#inFlight * (now - this.#integratedAt);
    this.#integratedAt = now;
    return this.#loadMs;
  }

  #scheduleProbe(): void {
    this.#probe ??= this.#clock.after(Math.max(PROBE_MS, 2 * this.#limit.latencyMs), () => {
      this.#probe = null;
      this.#admitUpTo(this.#inFlight + MIN_LIMIT, this.#clock.now());
    });
  }

  #cancelProbe(): void {
    this.#probe?.cancel();
    this.#probe = null;
  }
}
