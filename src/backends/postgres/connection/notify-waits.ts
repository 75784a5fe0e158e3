/**
 * Warns when other sessions' `NOTIFY` slows the store. A notifying commit holds a server-wide lock until it is durable,
 * and a write waits for that lock while it holds the write lock. Only a series of slow writes triggers the check.
 */

import { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Schema } from "../sql/schema.ts";
import { unlessDenied } from "./errors.ts";
import type { Connection, Row } from "./pg.ts";
import type { Pool } from "./pool.ts";

/** A write is slow if it takes this much longer than the fastest call, so that a distant server is not suspected. */
const SLOW_WRITE_MS = 100;
/** A check starts once this many writes in a row, over this long, were slow. */
const SLOW_WRITES = 5;
const SLOW_PERIOD_MS = 3_000;
/** A check ends when this many samples agree, because a single wait may be brief. */
const MAJORITY = 3;
const SAMPLE_INTERVAL_MS = 200;
const TIMEOUT_MS = 30_000;
const CHECK_INTERVAL_MS = 60_000;
const WARNING_INTERVAL_MS = 600_000;

/** Describes the holder of the lock of `NOTIFY`, which is on "database 0", if the holder of the write lock `$1` waits for it. */
const FIND_NOTIFIER = `WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE locktype IN ('advisory', 'object')),
  notifiers AS (SELECT * FROM locks WHERE locktype = 'object' AND classid = 'pg_database'::regclass AND objid = 0)
  SELECT format('process %s (database %L, role %L, application %L)', pid, datname, usename, application_name)
  FROM notifiers LEFT JOIN pg_stat_activity USING (pid)
  WHERE granted AND EXISTS (SELECT FROM notifiers waiter JOIN locks held USING (pid)
    WHERE NOT waiter.granted AND held.granted AND held.locktype = 'advisory' AND held.objsubid = 1
      AND ((held.classid::bigint << 32) | held.objid::bigint) = $1
      AND held.database = (SELECT oid FROM pg_database WHERE datname = current_database()))`;

export class NotifyWaits {
  readonly #pool: Pool;
  readonly #schema: Schema;
  readonly #clock: Clock;
  #fastestMs = Number.POSITIVE_INFINITY;
  #slowWrites = 0;
  #slowSince = 0;
  #notBefore = Number.NEGATIVE_INFINITY;

  constructor(pool: Pool, schema: Schema, clock: Clock) {
    this.#pool = pool;
    this.#schema = schema;
    this.#clock = clock;
  }

  /** Records a successful call of any kind. */
  onResponse(sentAt: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, this.#clock.now() - sentAt);
  }

  /** Records the end of a write, even of one that failed, and starts a check if one is due. */
  onWrite(sentAt: number): void {
    const now = this.#clock.now();
    this.#slowWrites = now - sentAt < this.#fastestMs + SLOW_WRITE_MS ? 0 : this.#slowWrites + 1;
    if (this.#slowWrites === 1) this.#slowSince = now;
    if (this.#slowWrites < SLOW_WRITES || now - this.#slowSince < SLOW_PERIOD_MS || now < this.#notBefore) return;
    this.#notBefore = now + CHECK_INTERVAL_MS;
    // The store reports outages.
    outsideTrace(() => this.#check()).catch(() => undefined);
  }

  async #check(): Promise<void> {
    const { id, writeLock } = this.#schema;
    using ctx = new OperationContext(this.#clock, { timeoutMs: TIMEOUT_MS });
    const sample = (connection: Connection): Promise<readonly Row[] | undefined> =>
      unlessDenied(connection.query(FIND_NOTIFIER, [writeLock]));
    const notifiers: string[] = [];
    for (let misses = 0; notifiers.length < MAJORITY;) {
      await ctx.sleep(SAMPLE_INTERVAL_MS, { background: true });
      const rows = await this.#pool.use(ctx, sample, false, "call", "urgent");
      if (rows === undefined) return;
      const notifier = rows[0]?.[0];
      if (typeof notifier === "string") notifiers.push(notifier);
      else if (++misses === MAJORITY) return;
    }
    this.#notBefore = this.#clock.now() + WARNING_INTERVAL_MS;
    const problem = `writes to the schema ${id} keep waiting for the commits of other sessions that use NOTIFY, such as ${String(notifiers[0])}`;
    const remedy = `as the schema's owner, run CALL ${id}.set_notify(false), so that Quorate polls instead`;
    logOf(this.#clock).warn(`${problem}; ${remedy}`, "QUORATE_NOTIFY_WAIT");
  }
}
