/** Closes the connection of a statement whose callers have all given up, unless its response still arrives in time. */
import type { Clock } from "../../../environment.ts";
import type { Connections } from "./connections.ts";
import type { Loan } from "./loans.ts";
import type { Dialler } from "./target.ts";

/** How long a connection may take to open, or to finish a query whose caller has left. */
const ABANDON_MS = 30_000;
/** A connection is not suspected until its statement has taken this many times as long as usual. */
const SUSPECT_LATENCIES = 4;

export type Abandonment =
  | { readonly reason: "callersLeft" }
  | {
      readonly reason: "timeout";
      /** Whether a late response is of use. */
      readonly outlivesTimeout: boolean;
      /** How long the statement waited for its connection. */
      readonly queuedMs: number;
      /** How long statements usually take. */
      readonly latencyMs: number;
    };

export class Abandoned {
  readonly #connections: Connections;
  readonly #dialler: Dialler;
  readonly #clock: Clock;

  constructor(connections: Connections, dialler: Dialler, clock: Clock) {
    this.#connections = connections;
    this.#dialler = dialler;
    this.#clock = clock;
  }

  add(loan: Loan, how: Abandonment): void {
    const { connection } = loan;
    // Cancel requests can crash PgBouncer 1.18 and 1.19 (pgbouncer/pgbouncer#801, #904).
    const close = (): void => (this.#dialler.isDirect === true ? connection.cancel() : connection.destroy());
    // After a rejected login, a connection that is closed cannot be replaced.
    if (how.reason === "callersLeft" || this.#dialler.logins.isWaiting)
      return this.#unlessFinished(loan, ABANDON_MS, close);
    // Neither time in the queue nor a timeout below the usual latency says anything about the connection.
    const usualMs = loan.since + SUSPECT_LATENCIES * how.latencyMs - this.#clock.now();
    const graceMs = Math.min(ABANDON_MS, Math.max(how.queuedMs, usualMs));
    if (graceMs === 0) this.#connections.distrustIdle();
    else this.#unlessFinished(loan, graceMs, () => this.#connections.distrustIdle());
    this.#unlessFinished(loan, how.outlivesTimeout ? ABANDON_MS : graceMs, close);
  }

  #unlessFinished({ running }: Loan, ms: number, act: () => void): void {
    const timer = this.#clock.after(ms, act);
    const cancel = (): void => timer.cancel();
    running?.then(cancel, cancel);
  }
}
