/**
 * Admission control for a connection that pipelines its requests. Calls above an `AdaptiveLimit` wait in FIFO order, and
 * a `LoadShedder` drops those that would be late. Without overload, only a burst to a lock backend waits.
 *
 *     const ticket = window.enter("read", ctx.remainingMs);
 *     try { if (ticket.admitted !== null) await ctx.race(ticket.admitted); ... } finally { window.leave(ticket, outcome); }
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { Purpose } from "../../context/admission.ts";
import type { AcquisitionLimit } from "./acquisition-limit.ts";
import { AdaptiveLimit, type Flight } from "./adaptive-limit.ts";
import type { BurstGuard } from "./burst-guard.ts";
import { budgetAt, LoadShedder, type QueuedCall } from "./load-shedder.ts";
import { MIN_LIMIT, PIPELINE } from "./saturation-limit.ts";

export type Outcome = "responded" | "timedOut" | "failed";

/** If no call is sent for this long, a few exceed the limit, so that stuck calls cannot block the others. */
const STUCK_MS = 1_000;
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
  readonly #limit = new AdaptiveLimit(PIPELINE);
  readonly #bursts: BurstGuard | undefined;
  readonly #acquisitions: AcquisitionLimit<Ticket> | undefined;
  readonly #shedder = new LoadShedder();
  #inFlight = 0;
  /** The latency of the last response. */
  #latencyMs = 0;
  #shedAt = -Infinity;
  /** Whether calls were admitted from the queue in this event-loop iteration, and may not have been sent yet. */
  #isResuming = false;
  #oldest: Ticket | null = null;
  #newest: Ticket | null = null;
  #lastWrite: Ticket | null = null;
  /** When the queue began, or a call was last sent from it. */
  #movedAt = 0;
  #timer: (Scheduled & { readonly at: number }) | null = null;

  constructor(clock: Clock, bursts?: BurstGuard, acquisitions?: AcquisitionLimit<Ticket>) {
    this.#acquisitions = acquisitions;
    this.#bursts = bursts;
    this.#clock = clock;
  }

  /** See `TimeBudget` for the times. */
  enter(purpose: Purpose, budgetMs: number, spentMs = 0): Ticket {
    const now = this.#clock.now();
    const ticket = new Ticket(now, budgetMs, spentMs);
    const isRelease = purpose === "release";
    if (!isRelease) {
      this.#bursts?.arrived(this.#inFlight, budgetMs, now);
      this.#limit.arrived(ticket, now);
      if (this.#oldest !== null) this.#admit(now, 0);
    }
    const isFree = isRelease ? this.#lastWrite === null : this.#oldest === null && this.#admits(now) && !this.#isFull;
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
      if (this.#newest === null) [this.#oldest, this.#movedAt] = [ticket, now];
      else this.#newest.next = ticket;
      this.#newest = ticket;
      if (purpose === "write") this.#lastWrite = ticket;
      this.#scheduleCheck(now);
      this.#acquisitions?.add(ticket, purpose, () => this.#onDue(ticket));
      if (this.#isFull) this.#admit(now, 0);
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
    return this.#inFlight >= MIN_LIMIT && 4 * this.#latencyMs >= ms;
  }

  /** Call this once for each ticket, whether or not its call was sent. */
  leave(ticket: Ticket, outcome: Outcome): void {
    const now = this.#clock.now();
    if (ticket.state === "sent") {
      this.#inFlight -= 1;
      if (outcome === "responded") {
        this.#latencyMs = Math.max(1, now - ticket.sentAt);
        const sample = { load: ticket.load, latencyMs: this.#latencyMs };
        this.#bursts?.responded(sample);
        this.#acquisitions?.responded(sample);
        this.#limit.responded(ticket, now);
      } else if (outcome === "timedOut") this.#limit.timedOut(ticket, now);
    }
    // A call that left the queue too late counts too. While nothing responds, the known latency is too low to predict that.
    const hasWaited = ticket.state === "waiting" || (ticket.state === "sent" && ticket.sentAt > ticket.queuedAt);
    if (hasWaited && outcome === "timedOut") this.#shedder.missed(ticket);
    if (ticket.state === "waiting") this.#acquisitions?.delete(ticket);
    ticket.state = "ended";
    ticket.admitted = ticket.admit = null;
    if (this.#oldest !== null) this.#admit(now, 0);
  }

  #admits(now: number): boolean {
    return this.#limit.admits(this.#inFlight, now) && this.#bursts?.admits(this.#inFlight, now) !== false;
  }

  get #isFull(): boolean {
    return this.#acquisitions?.admits(this.#inFlight) === false;
  }

  /** Exempts an acquisition that is close to its deadline, unless the server is saturated or it would be late anyway. */
  #onDue(ticket: Ticket): void {
    const now = this.#clock.now();
    if (this.#limit.isLimited || budgetAt(ticket, now).budgetMs < this.#latencyMs) return;
    this.#acquisitions?.exempt.add(ticket);
    this.#admit(now, 0);
  }

  /** Sends the exempt calls past the acquisitions that only the `AcquisitionLimit` holds. */
  #overtake(now: number): void {
    this.#limit.shed(now);
    for (const ticket of this.#acquisitions?.exempt ?? []) {
      if (!this.#admits(now)) break;
      this.#acquisitions?.delete(ticket);
      this.#send(ticket, now);
    }
    this.#scheduleCheck(now);
  }

  /** Sends the waiting calls that the limit admits, and in any case until `minLoad` are in flight. */
  #admit(now: number, minLoad: number): void {
    const limit = this.#limit;
    for (let ticket = this.#oldest; ticket !== null; ticket = this.#oldest) {
      if (ticket.state === "waiting") {
        if (!this.#admits(now) && this.#inFlight >= minLoad) return this.#scheduleCheck(now);
        const isHeld = this.#isFull && this.#acquisitions?.exempt.has(ticket) === false;
        if (isHeld && this.#inFlight >= minLoad) return this.#overtake(now);
        this.#acquisitions?.delete(ticket);
        if (!limit.isOpen && this.#shedder.sheds(ticket, this.#newest ?? ticket, limit.latencyMs, now)) {
          ticket.state = "ended";
          this.#shedAt = now;
        } else {
          this.#send(ticket, now);
          this.#movedAt = now;
        }
      }
      this.#oldest = ticket.next;
      ticket.next = null;
      if (ticket === this.#lastWrite) this.#lastWrite = null;
      for (const release of ticket.releases ?? []) if (release.state === "waiting") this.#send(release, now);
    }
    this.#newest = null;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #send(ticket: Ticket, now: number): void {
    ticket.state = "sent";
    ticket.sentAt = now;
    ticket.load = ++this.#inFlight;
    if (ticket.admit === null) return;
    ticket.admit();
    if (this.#isResuming) return;
    this.#isResuming = true;
    this.#clock.soon(() => {
      this.#isResuming = false;
    });
  }

  /** Wakes the queue when time alone admits a call. */
  #scheduleCheck(now: number): void {
    const burstEndsAt = this.#bursts?.endsAt ?? now;
    const at = Math.min(this.#stuckAt, burstEndsAt > now ? burstEndsAt : Infinity);
    if (this.#timer !== null && this.#timer.at <= at) return;
    this.#timer?.cancel();
    const timer = this.#clock.after(Math.max(1, at - now), () => {
      const firedAt = this.#clock.now();
      this.#timer = null;
      this.#admit(firedAt, firedAt >= this.#stuckAt ? this.#inFlight + MIN_LIMIT : 0);
    });
    this.#timer = { at, cancel: () => timer.cancel() };
  }

  get #stuckAt(): number {
    return this.#limit.trialEndsAt ?? this.#movedAt + Math.max(STUCK_MS, 2 * this.#latencyMs);
  }
}
