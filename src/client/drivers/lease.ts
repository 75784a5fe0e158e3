import type { Clock } from "../../environment.ts";
import { matchAcrossCopies, type QuorateError } from "../../errors.ts";
import type { ProgressMonitor } from "../connection/progress-monitor.ts";
import { type EndSignal, OperationContext } from "../context/operation-context.ts";
import { Lifetime } from "../session/lifetime.ts";
import { Renewal, type Stall, type Validity } from "../session/renewal.ts";
import { leaseClosed, leaseLost } from "./errors.ts";

export interface LeaseTerms {
  readonly ttlMs: number;
  /** The monotonic time just before sending the request that started the TTL. */
  readonly sentAt: number;
  /**
   * How much earlier than the TTL the backend may let another client take over, in ms. Added to the usual safety
   * margin.
   */
  readonly marginMs?: number;
  /** Renews more often than every third of the TTL, so that the lease survives a longer outage. */
  readonly renewEveryMs?: number | undefined;
  /**
   * Restarts the TTL with a new request. Returns false if the lease is gone. Any rejection is retried. Calls overlap if
   * the server is slow, and each may take until `ctx` ends.
   * @param overdue true if the previous renewal has no response yet, so its connection may be dead
   */
  renew(ctx: OperationContext, overdue: boolean): Promise<boolean>;
}

/** A renewal without a response for this fraction of the TTL is overdue, and another is sent beside it. */
const OVERDUE_PER_TTL = 6;

/** A backend's lease or session. It renews itself, and expires locally before it can expire on the server. */
export class Lease implements EndSignal {
  static {
    matchAcrossCopies(this, "Lease");
  }

  readonly description: string;
  readonly #clock: Clock;
  readonly #progress: ProgressMonitor;
  readonly #lifetime = new Lifetime();
  readonly #renewal: Renewal;
  #stopped = false;
  /** Identifies the latest renewal while it is in flight. */
  #lastUnanswered: object | null = null;
  /** When the newest successful renewal was sent. */
  #confirmedAt = Number.NEGATIVE_INFINITY;
  #onResponse: (validity: Validity | null) => void = ignore;

  /** @param terms without `renew`, the driver schedules renewals itself, and calls `extend` and `failed` */
  constructor(
    clock: Clock,
    description: string,
    terms: LeaseTerms | Omit<LeaseTerms, "renew">,
    progress: ProgressMonitor,
  ) {
    this.#clock = clock;
    this.#progress = progress;
    this.description = description;
    const granted = { sentAt: terms.sentAt, ttlMs: terms.ttlMs - (terms.marginMs ?? 0) };
    this.#renewal = new Renewal(clock, granted, {
      renewEveryMs: terms.renewEveryMs,
      check: () => this.check(),
      renew: (timeoutMs) => ("renew" in terms ? this.#renew(terms, timeoutMs) : Promise.resolve(null)),
    });
  }

  /** The lease's TTL minus `LeaseTerms.marginMs`. */
  get ttlMs(): number {
    return this.#renewal.ttlMs;
  }

  /** The local deadline, on the monotonic clock. */
  get heldUntil(): number {
    return this.#renewal.heldUntil;
  }

  /** The error of the last renewal, or null if it succeeded. */
  get lastError(): Error | null {
    return this.#renewal.lastError;
  }

  /** @internal */
  get stall(): Stall | null {
    return this.#renewal.stall;
  }

  /** Returns whether the lease is alive. Reads the clock, because no timer fires in a paused process. */
  check(): boolean {
    if (!this.#stopped && this.#clock.now() >= this.heldUntil)
      this.lose("it could not be renewed in time", this.lastError);
    return !this.#stopped;
  }

  assertHeld(): void {
    if (!this.check()) throw this.#lifetime.reason ?? leaseClosed(this.description);
  }

  onEnd(handle: (reason: QuorateError) => void): () => void {
    this.check();
    return this.#lifetime.onEnd(handle);
  }

  /** Records a renewal that the driver scheduled. The server restarted the TTL no earlier than `sentAt`. */
  extend(sentAt: number): void {
    if (!this.check()) return;
    this.#renewal.extend({ sentAt, ttlMs: this.ttlMs });
    this.#renewal.lastError = null;
    this.#progress.succeeded(this);
  }

  /** Records the failure of a renewal that the driver scheduled. */
  failed(error: Error, startedAt?: number): void {
    if (this.#stopped) return;
    this.#renewal.lastError = error;
    this.#progress.failed(this, error, startedAt);
  }

  /** Ends the lease with `SESSION_LOST`. */
  lose(why: string, cause?: unknown): void {
    this.stop();
    this.#lifetime.end(leaseLost(this.description, why, cause));
  }

  /** Ends the lease with `SESSION_CLOSED`. Sends nothing to the server. */
  close(): void {
    this.stop();
    this.#lifetime.end(leaseClosed(this.description));
  }

  /** Stops renewing without notifying listeners, which saves creating an error for each release. */
  stop(): void {
    this.#stopped = true;
    this.#renewal.stop();
    this.#progress.ended(this);
  }

  /**
   * Sends a renewal, and resolves as soon as any renewal in flight succeeds. Rejects if this one fails or is overdue,
   * so that the next is sent.
   */
  async #renew(terms: LeaseTerms, timeoutMs: number): Promise<Validity | null> {
    const startedAt = this.#clock.now();
    const waitMs = Math.ceil(Math.min(timeoutMs, this.ttlMs / OVERDUE_PER_TTL));
    using wait = new OperationContext(
      this.#clock,
      { timeoutMs: waitMs, label: `renewal of ${this.description}` },
      this,
    );
    const renewed = Promise.withResolvers<Validity | null>();
    this.#onResponse = renewed.resolve;
    this.#send(terms).catch(renewed.reject);
    try {
      return await wait.race(renewed.promise);
    } catch (error) {
      if (!this.#stopped) this.#progress.failed(this, error, startedAt);
      throw error;
    }
  }

  /** Sends one request. It may take a whole TTL, because any response within that time extends the deadline. */
  async #send(terms: LeaseTerms): Promise<void> {
    const validity = { sentAt: this.#clock.now(), ttlMs: this.ttlMs };
    const timeoutMs = Math.max(1, Math.ceil(validity.ttlMs));
    using ctx = new OperationContext(this.#clock, { timeoutMs, label: `renewal of ${this.description}` }, this);
    const overdue = this.#lastUnanswered !== null;
    const request = {};
    this.#lastUnanswered = request;
    try {
      const exists = await terms.renew(ctx, overdue);
      // A later renewal has succeeded, so this response may be a deposed server's. The next renewal detects a real loss.
      if (!exists && validity.sentAt < this.#confirmedAt) return;
      this.#confirmedAt = Math.max(this.#confirmedAt, validity.sentAt);
      this.#progress.succeeded(this);
      if (!exists && !this.#stopped) this.lose("it expired or was removed on the server");
      const isAlive = this.check();
      if (isAlive) this.#renewal.extend(validity);
      this.#onResponse(isAlive ? validity : null);
    } finally {
      if (this.#lastUnanswered === request) this.#lastUnanswered = null;
    }
  }
}

function ignore(): void {}
