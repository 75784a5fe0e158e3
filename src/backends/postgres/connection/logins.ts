/**
 * Limits the logins that a server rejects. A pooler may ban an address for them, and with it the instances that have the
 * right password: Supabase's does after 10 in 150 s. If PostgreSQL itself refuses a login by a rule, as during a
 * maintenance, the delay is short enough for the session to survive. Any other failure is an outage, and delays no login.
 */

import { isRefusedByRule } from "../../../client/drivers/postgres/proxy-errors.ts";
import type { Clock } from "../../../environment.ts";
import { delaysLogins, loginRetryMs } from "./errors.ts";

/** How many changed passwords are tried without that wait. A token changes each time that it is generated. */
const MAX_CHANGES = 2;
/** Logins run concurrently for this long after an accepted one. Otherwise they wait this long for the first one's outcome. */
const TRUST_MS = 1_000;
/** A login to `listenUrl` leaves the main address this long to take the turn. */
const PRECEDENCE_MS = 10_000;

export type PasswordFunction = (this: unknown, ...parameters: unknown[]) => unknown;

interface Rejection {
  readonly error: unknown;
  readonly retryAt: number;
  /** What the password function had returned. */
  readonly password: unknown;
  /** The changed passwords that were rejected since the last accepted login. */
  readonly changes: number;
}

export class Logins {
  readonly #clock: Clock;
  readonly #main: Logins | undefined;
  #rejection: Rejection | null = null;
  #acceptedAt = Number.NEGATIVE_INFINITY;
  /** The login in flight whose outcome the others wait for. */
  #first: { readonly since: number; readonly settled: Promise<void> } | null = null;
  #lastPassword: { readonly value: unknown; readonly again: () => unknown } | null = null;

  /** @param main the logins of the client's main address, if these are for `listenUrl`. Once rejected, both share one rate. */
  constructor(clock: Clock, main?: Logins) {
    this.#clock = clock;
    this.#main = main;
  }

  /** Whether a rejection holds logins back. */
  get isWaiting(): boolean {
    if (this.#rejection === null) return false;
    const now = this.#clock.now();
    const other = this.#main === undefined ? null : this.#main.#rejection;
    if (now < this.#rejection.retryAt) return true;
    return other !== null && !isRefusedByRule(other.error) && now < other.retryAt + PRECEDENCE_MS;
  }

  /** Wraps a pool's password function, so that a changed password is noticed. */
  follow(password: PasswordFunction): PasswordFunction {
    const record = async (client: unknown, parameters: unknown[]): Promise<unknown> => {
      const again = (): unknown => password.apply(client, parameters);
      const value = await again();
      this.#lastPassword = { value, again };
      return value;
    };
    return function (...parameters) {
      return record(this, parameters);
    };
  }

  /**
   * Calls `login`, or rejects with the last rejection if it is too early for that.
   * @param closed rejects if the connection is closed, which ends a wait
   */
  async attempt(login: () => Promise<unknown>, closed: Promise<never>): Promise<void> {
    const waitsUntil = (this.#first?.since ?? 0) + TRUST_MS;
    // If the first login fails in an outage, a waiting one takes its place.
    while (this.#first !== null && this.#rejection === null) {
      if (!(await this.#settlesBy(waitsUntil, Promise.race([this.#first.settled, closed])))) break;
    }
    const isChange = this.isWaiting && (await Promise.race([this.#hasChanged(), closed]));
    const earlier = this.#rejection;
    if (earlier !== null) {
      const mayTry = !this.isWaiting || (isChange && earlier.changes < MAX_CHANGES);
      if (!mayTry || this.#first !== null) throw earlier.error;
    }
    const since = this.#clock.now();
    const { promise: settled, resolve: settle } = Promise.withResolvers<void>();
    if (earlier !== null || since - this.#acceptedAt >= TRUST_MS) this.#first = { since, settled };
    try {
      await login();
      this.#acceptedAt = this.#clock.now();
      this.#rejection = null;
    } catch (error) {
      // A login that was accepted meanwhile may have had a newer password.
      if (delaysLogins(error) && this.#acceptedAt <= since) this.#onRejected(error, isChange);
      throw error;
    } finally {
      if (this.#first?.settled === settled) this.#first = null;
      settle();
    }
  }

  #onRejected(error: unknown, isChange: boolean): void {
    const changes = (this.#rejection?.changes ?? 0) + (isChange ? 1 : 0);
    const retryAt = this.#clock.now() + loginRetryMs(error);
    this.#rejection = { error, retryAt, password: this.#lastPassword?.value, changes };
  }

  async #settlesBy(time: number, settled: Promise<void>): Promise<boolean> {
    const { promise: overdue, resolve } = Promise.withResolvers<false>();
    const timer = this.#clock.after(Math.max(0, time - this.#clock.now()), () => resolve(false));
    try {
      return await Promise.race([settled.then(() => true), overdue]);
    } finally {
      timer.cancel();
    }
  }

  async #hasChanged(): Promise<boolean> {
    const [last, rejection] = [this.#lastPassword, this.#rejection];
    if (last === null || rejection === null || rejection.changes >= MAX_CHANGES) return false;
    // Another password would not help, and would use up the changes.
    if (isRefusedByRule(rejection.error)) return false;
    try {
      const password = await last.again();
      return password !== (this.#rejection ?? rejection).password;
    } catch {
      // The exception may contain a secret. The next login reports it without that.
      return false;
    }
  }
}
