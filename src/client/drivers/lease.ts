import type { Clock } from "../../environment.ts";
import { matchAcrossCopies, type QuorateError } from "../../errors.ts";
import { type EndSignal, OperationContext } from "../context/operation-context.ts";
import { Lifetime } from "../session/lifetime.ts";
import { Renewal, type Validity } from "../session/renewal.ts";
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
  /** Restarts the TTL with a new request. Returns false if the lease is gone. Any rejection is retried. */
  renew(ctx: OperationContext): Promise<boolean>;
}

/** A backend's lease or session. It renews itself, and expires locally before it can expire on the server. */
export class Lease implements EndSignal {
  static {
    matchAcrossCopies(this, "Lease");
  }

  readonly #clock: Clock;
  readonly #description: string;
  readonly #lifetime = new Lifetime();
  readonly #renewal: Renewal;
  #stopped = false;

  constructor(clock: Clock, description: string, terms: LeaseTerms) {
    this.#clock = clock;
    this.#description = description;
    const granted = { sentAt: terms.sentAt, ttlMs: terms.ttlMs - (terms.marginMs ?? 0) };
    this.#renewal = new Renewal(clock, granted, {
      check: () => this.check(),
      renew: (timeoutMs) => this.#renew(terms, timeoutMs),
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

  /** Returns whether the lease is alive. Reads the clock, because no timer fires in a paused process. */
  check(): boolean {
    if (!this.#stopped && this.#clock.now() >= this.heldUntil)
      this.lose("it could not be renewed in time", this.lastError);
    return !this.#stopped;
  }

  assertHeld(): void {
    if (!this.check()) throw this.#lifetime.reason ?? leaseClosed(this.#description);
  }

  onEnd(handle: (reason: QuorateError) => void): () => void {
    this.check();
    return this.#lifetime.onEnd(handle);
  }

  /** Ends the lease with `SESSION_LOST`. */
  lose(why: string, cause?: unknown): void {
    this.stop();
    this.#lifetime.end(leaseLost(this.#description, why, cause));
  }

  /** Ends the lease with `SESSION_CLOSED`. Sends nothing to the server. */
  close(): void {
    this.stop();
    this.#lifetime.end(leaseClosed(this.#description));
  }

  /** Stops renewing without notifying listeners, which saves creating an error for each release. */
  stop(): void {
    this.#stopped = true;
    this.#renewal.stop();
  }

  async #renew(terms: LeaseTerms, timeoutMs: number): Promise<Validity | null> {
    using ctx = new OperationContext(
      this.#clock,
      { timeoutMs: Math.ceil(timeoutMs), label: `renewal of ${this.#description}` },
      this,
    );
    const validity = { sentAt: this.#clock.now(), ttlMs: this.ttlMs };
    // A response that arrives after `ctx` has ended still renews the lease.
    const response = terms.renew(ctx).then((exists) => {
      if (!exists) this.lose("it expired or was removed on the server");
      if (!this.check()) return null;
      this.#renewal.extend(validity);
      return validity;
    });
    return await ctx.race(response);
  }
}
