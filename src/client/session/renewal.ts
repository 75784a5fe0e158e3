/**
 * Renews a lease and tracks its local deadline, for sessions and for the leases of other backends.
 *
 *     heldUntil = send time of the last successful renewal + TTL - margin        (local monotonic clock)
 *
 * The server starts counting the TTL later, when it receives the renewal, so the lease expires on the client first.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { isError } from "../../errors.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";

/** The server keeps the lease for at least `ttlMs` after `sentAt`. */
export interface Validity {
  readonly sentAt: number;
  readonly ttlMs: number;
}

/** Bounds of a time in which no timer could fire. It began between the scheduling of a timer and its due time. */
export interface Stall {
  readonly minMs: number;
  readonly maxMs: number;
}

export interface Renewable {
  /** The lease's ID, if it is a lease of a `Store`. */
  readonly id?: bigint;
  /** The time between successful renewals, if it is less than a third of the TTL. */
  readonly renewEveryMs?: number | undefined;
  /** Returns whether the lease is alive, and ends it if `heldUntil` has passed. */
  check(): boolean;
  /** Renews the lease. If the lease no longer exists, ends it locally and returns null. A rejected call is retried. */
  renew(timeoutMs: number): Promise<Validity | null>;
}

const RENEWALS_PER_TTL = 3;
const RETRIES_PER_RENEWAL = 4;
/** The safety margin allows for clock drift, and gives the holder time to react to the loss. */
const MARGIN_MS = 100;
const MARGIN_FRACTION = 0.02;
/** A timer that is late by less than this fraction of the TTL does not explain a loss. */
const STALL_FRACTION = 0.1;

export class Renewal {
  ttlMs = 0;
  heldUntil = 0;
  lastError: Error | null = null;
  readonly #clock: Clock;
  readonly #lease: Renewable;
  #next: Scheduled | null = null;
  #expiry: Scheduled | null = null;
  /** When the next renewal starts, or the one in flight times out. */
  #dueAt = Number.POSITIVE_INFINITY;
  #waitMs = 0;
  #stall: Stall | null = null;

  constructor(clock: Clock, granted: Validity, lease: Renewable) {
    this.#clock = clock;
    this.#lease = lease;
    this.#onRenewed(granted);
  }

  /** The longest stall of the event loop since the last successful renewal was sent. */
  get stall(): Stall | null {
    const lateMs = this.#clock.now() - this.#dueAt;
    if (lateMs <= (this.#stall?.minMs ?? STALL_FRACTION * this.ttlMs)) return this.#stall;
    return { minMs: Math.floor(lateMs), maxMs: Math.ceil(lateMs + this.#waitMs) };
  }

  stop(): void {
    this.#next?.cancel();
    this.#expiry?.cancel();
  }

  /** Extends the deadline. Also called for a renewal that succeeded after its attempt had timed out. */
  extend({ sentAt, ttlMs }: Validity): void {
    this.ttlMs = ttlMs;
    const marginMs = MARGIN_MS + MARGIN_FRACTION * ttlMs;
    this.heldUntil = Math.max(this.heldUntil, sentAt + ttlMs - marginMs);
  }

  #onRenewed(validity: Validity): void {
    this.extend(validity);
    this.#stall = null;
    const intervalMs = Math.min(validity.ttlMs / RENEWALS_PER_TTL, this.#lease.renewEveryMs ?? Infinity);
    this.#scheduleRenewal(Math.min(validity.sentAt + intervalMs, this.heldUntil));
    const onDeferred = (ms: number): void => {
      this.heldUntil += ms;
      this.#dueAt += ms;
    };
    this.#next?.deferrable?.({ lease: this.#lease.id, onDeferred });
  }

  #expectWakeUp(time: number): void {
    const now = this.#clock.now();
    this.#stall = this.stall;
    this.#dueAt = Math.max(now, time);
    this.#waitMs = this.#dueAt - now;
  }

  #scheduleAt(time: number, run: () => void): Scheduled {
    return this.#clock.after(Math.min(Math.max(0, time - this.#clock.now()), MAX_TIMER_MS), run);
  }

  #watchExpiry(): void {
    this.#expiry = this.#scheduleAt(this.heldUntil, () => {
      if (this.#lease.check()) this.#watchExpiry();
    });
    this.#expiry.deferrable?.();
  }

  #scheduleRenewal(time: number): void {
    this.#expectWakeUp(time);
    this.#next = this.#scheduleAt(time, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const startedAt = this.#clock.now();
    if (!this.#lease.check()) return;
    // Start the expiry timer lazily, because most leases that serve a single lock are released before their first
    // renewal.
    if (this.#expiry === null) this.#watchExpiry();
    const intervalMs = this.ttlMs / RENEWALS_PER_TTL;
    const timeoutMs = Math.min(intervalMs, this.heldUntil - startedAt, MAX_TIMER_MS);
    this.#expectWakeUp(startedAt + timeoutMs);
    try {
      const renewed = await this.#lease.renew(timeoutMs);
      // Nothing further is scheduled, for example because a driver renews the lease itself.
      if (renewed === null) [this.#dueAt, this.#stall] = [Number.POSITIVE_INFINITY, null];
      if (renewed === null || !this.#lease.check()) return;
      this.lastError = null;
      this.#onRenewed(renewed);
    } catch (error) {
      if (!this.#lease.check()) return;
      this.lastError = isError(error) ? error : new Error(String(error));
      this.#scheduleRenewal(startedAt + intervalMs / RETRIES_PER_RENEWAL);
    }
  }
}
