/**
 * Closes connections that have gone silent, as after a NAT has dropped them, while other statements wait for a connection.
 * Time alone cannot tell a silent connection from a slow statement, so the server is asked whether it is running that
 * statement. The question takes the connection for leases, and never waits for a lock.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock, Scheduled } from "../../../environment.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Connections } from "./connections.ts";
import { unlessDenied } from "./errors.ts";
import type { Loan } from "./loans.ts";
import type { Connection, Pending, Row } from "./pg.ts";
import { probe } from "./probe.ts";
import { MAX_MS_PER_BYTE } from "./transfers.ts";

/** The server is asked about a statement whose connection has received nothing for this long. */
const QUIET_MS = 4_000;
/**
 * The first check can miss a statement that has just left a pooler's queue, and the second one whose response is in
 * flight.
 */
const MISSES = 3;
const CHECK_INTERVAL_MS = 1_000;
/** The connection for leases may be silent too. */
const CHECK_TIMEOUT_MS = 2_000;

/**
 * A server process that waits for its client is not running a statement. Without `track_activities` it has no start.
 * A row of nulls says that the check cannot see the client's sessions: on a standby, or under another session user.
 */
const RUNNING = `WITH sessions AS (
    SELECT * FROM pg_catalog.pg_stat_activity WHERE usename = session_user AND backend_type = 'client backend')
  SELECT pid, query FROM sessions WHERE pid <> pg_backend_pid() AND wait_event_type IS DISTINCT FROM 'Client'
    AND (state = 'disabled' OR query_start < clock_timestamp() - interval '500 ms')
  UNION ALL SELECT NULL, NULL WHERE pg_is_in_recovery() OR NOT EXISTS (SELECT FROM sessions WHERE pid = pg_backend_pid())`;
/** Under another role, the server hides what the login role's sessions do. */
const AS_LOGIN_ROLE = "SET LOCAL ROLE NONE";

type UseReserved = <T>(ctx: OperationContext, work: (connection: Connection) => Promise<T>) => Promise<T>;

export class SilenceCheck {
  readonly #connections: Connections;
  readonly #clock: Clock;
  readonly #use: UseReserved;
  /** How many checks in a row have not found the statement, since its connection last received data. */
  readonly #misses = new WeakMap<Pending, { readonly heardAt: number; readonly count: number }>();
  #isChecking = false;
  #pause: Scheduled | null = null;

  constructor(connections: Connections, clock: Clock, use: UseReserved) {
    this.#connections = connections;
    this.#clock = clock;
    this.#use = use;
  }

  /** Call it repeatedly while a statement is overdue for a connection. */
  onBlocked(): void {
    if (this.#isChecking || this.#pause !== null || this.#suspects().size === 0) return;
    this.#isChecking = true;
    void outsideTrace(() => this.#check()).finally(() => (this.#isChecking = false));
  }

  close(): void {
    this.#pause?.cancel();
  }

  #suspects(): Map<Connection, Pending> {
    const now = this.#clock.now();
    const isQuiet = ({ callers }: Loan, { heardAt, bytes }: Pending): boolean =>
      // The server does not acknowledge a statement that is still arriving over a slow link.
      now - heardAt >= Math.max(QUIET_MS, callers > 0 ? bytes * MAX_MS_PER_BYTE : 0);
    const suspects = new Map<Connection, Pending>();
    for (const loan of this.#connections.loans()) {
      const { pending } = loan.connection;
      if (pending !== undefined && isQuiet(loan, pending)) suspects.set(loan.connection, pending);
    }
    return suspects;
  }

  async #check(): Promise<void> {
    using ctx = new OperationContext(this.#clock, { timeoutMs: CHECK_TIMEOUT_MS });
    const suspects = this.#suspects();
    const ask = (connection: Connection): Promise<readonly Row[] | undefined> =>
      unlessDenied(probe(connection, RUNNING, [AS_LOGIN_ROLE]));
    // The blocked calls report an outage.
    const running = await this.#use(ctx, ask).catch(() => undefined);
    for (const [connection, pending] of running === undefined ? [] : this.#suspects()) {
      if (suspects.get(connection) !== pending) continue;
      if (running?.some((row) => isRunning(connection, pending, row))) this.#misses.delete(pending);
      else this.#onMiss(connection, pending);
    }
    if (!ctx.isDone && !this.#connections.isClosed)
      this.#pause = this.#clock.after(CHECK_INTERVAL_MS, () => (this.#pause = null));
  }

  #onMiss(connection: Connection, pending: Pending): void {
    const { heardAt } = pending;
    const earlier = this.#misses.get(pending);
    const count = 1 + (earlier?.heardAt === heardAt ? earlier.count : 0);
    this.#misses.set(pending, { heardAt, count });
    if (count < MISSES) return;
    const silence = `the connection was silent for ${Math.round(this.#clock.now() - heardAt)} ms`;
    connection.destroy(new Error(`${silence}, and the server was not running its statement; check the network`));
    this.#connections.distrustIdle();
  }
}

/** A pooler hides the server process, so any with the same text counts. The server cuts a long text off. */
function isRunning({ isOwnSession, client }: Connection, { text }: Pending, [pid, query]: Row): boolean {
  return isOwnSession && pid !== null ? Number(pid) === client.processID : text.startsWith(query ?? "");
}
