/** Expires leases and compacts the log. Every active client does both, so no daemon is needed. */

import { messageOf } from "../../../client/context/error-message.ts";
import { type EndSignal, OperationContext } from "../../../client/context/operation-context.ts";
import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import type { Clock, Random } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Database, Statement } from "../connection/database.ts";
import { isSealed } from "../connection/errors.ts";
import { sealColumn, warnIfSealed } from "../connection/seal.ts";
import type { Activity } from "./activity.ts";
import type { Guards } from "./guards.ts";
import type { Poller, PollResult } from "./poller.ts";
import type { Routing } from "./routing.ts";

const EXPIRE: Statement = {
  name: "expire_leases",
  isProcedure: true,
  isWrite: false,
  changesKeys: true,
  kind: "urgent",
};
const COMPACT: Statement = { name: "compact_by_age", isWrite: false, kind: "urgent" };
const END_STALLED: Statement = { name: "end_stalled_clients", isWrite: false, kind: "urgent" };
/** As on a cluster with default settings. */
export const MIN_TTL_SECONDS = 2;
/** How long a client may take to read a response. Where `tcp_user_timeout` applies, it ends a stall earlier. */
const STALLED_MS = 60_000;
const STALL_CHECK_MS = 30_000;
/** A client learns of other clients' new leases at least this often. */
const EXPIRY_CHECK_MS = 1_000;
/** How soon an expired lease is tried again while a transaction guards one of its keys. */
const GUARDED_CHECK_MS = 200;
const COMPACTION_CHECK_MS = 10_000;
/** Leaves the server time for other work between two steps of a large backlog. */
const BACKLOG_PAUSE_MS = 10;
const TIMEOUT_MS = 5_000;

export interface MaintainedStore {
  readonly database: Database;
  readonly guards: Guards;
  readonly poller: Poller;
  readonly routing: Routing;
  readonly activity: Activity;
  readonly clock: Clock;
  readonly random: Random;
  readonly lifetime: EndSignal;
}

export class Maintenance {
  readonly #store: MaintainedStore;
  readonly #historyMs: number;
  /** A poll has shown that no lease expires before this time. */
  #noExpiryUntil = 0;
  /** Whether the last expiry left a lease that a transaction guards. */
  #isGuarded = false;

  constructor(store: MaintainedStore, historyMs: number) {
    this.#store = store;
    this.#historyMs = historyMs;
  }

  onPoll({ expiryMs }: PollResult): void {
    this.#noExpiryUntil = this.#store.clock.now() + Math.min(expiryMs, 1_000 * MIN_TTL_SECONDS);
  }

  /**
   * Deletes the leases that expired while no client was active, or waits for the client that is deleting them. A large
   * backlog must not fail the caller, so the background work continues with what remains after `limitMs`.
   */
  async catchUp(limitMs: number, ctx: OperationContext): Promise<void> {
    const { clock, poller } = this.#store;
    // The time that a suspended server takes to start does not count.
    for (let stopAt: number | undefined; (await poller.poll(ctx)).expiryMs === 0;) {
      const isRepeat = stopAt !== undefined;
      stopAt ??= clock.now() + Math.min(limitMs, ctx.remainingMs / 2);
      const dueMs = await this.expireLeases(ctx).catch((error: unknown) =>
        isSealed(error) ? null : Promise.reject(error),
      );
      // A sealed store stays readable. The background work reports the seal.
      if (dueMs === null) return;
      const hasMore = dueMs === 0;
      if (clock.now() >= stopAt || (this.#isGuarded && !hasMore)) return;
      if (isRepeat && !hasMore) await ctx.sleep(BACKLOG_PAUSE_MS);
    }
  }

  /** Deletes some of the expired leases. Returns the time until more are due, in ms. */
  async expireLeases(ctx: OperationContext): Promise<number> {
    const { body } = await this.#store.database.call(EXPIRE, [], ctx);
    let dueMs = body.number();
    this.#isGuarded = body.hasMore;
    while (body.hasMore) {
      dueMs = Math.min(dueMs, GUARDED_CHECK_MS);
      const overdueMs = body.number();
      await this.#store.guards.onRefused(body.byteString(body.int()), overdueMs, ctx);
    }
    return dueMs;
  }

  /** @param compactsNow set if compaction is overdue, as in a store with only short-lived clients */
  start(compactsNow: boolean): void {
    void this.repeat("lease expiry", EXPIRY_CHECK_MS, async (ctx) => {
      const dueMs = this.#noExpiryUntil - this.#store.clock.now();
      return dueMs > 0 ? dueMs : await this.expireLeases(ctx);
    });
    void this.repeat(
      "the check for stalled clients",
      STALL_CHECK_MS,
      async (ctx) => {
        await this.endStalledClients(STALLED_MS, ctx);
        // A client that is busy with the inbox sends no other poll, and must also notice `set_notify`.
        await this.#store.poller.poll(ctx);
        await this.#store.routing.check(ctx);
        return STALL_CHECK_MS;
      },
      STALL_CHECK_MS,
    );
    void this.repeat(
      "compaction",
      COMPACTION_CHECK_MS,
      async (ctx) => {
        const { database, clock } = this.#store;
        const text = `SELECT ${database.schema.id}.${COMPACT.name}($1, $2), ${sealColumn(database.schema)}`;
        const { body, rows } = await database.call({ ...COMPACT, text }, [Math.ceil(this.#historyMs)], ctx);
        warnIfSealed(rows[0]?.[1], database.schema, clock);
        return body.number() === 1 ? 0 : COMPACTION_CHECK_MS;
      },
      compactsNow ? 0 : COMPACTION_CHECK_MS,
    );
  }

  async endStalledClients(stalledMs: number, ctx: OperationContext): Promise<void> {
    const { body } = await this.#store.database.call(END_STALLED, [stalledMs], ctx);
    while (body.hasMore) {
      const problem = `backend ${body.int()} held back VACUUM, because its client had not read its data after ${stalledMs} ms`;
      logOf(this.#store.clock).warn(
        `${problem}, and was terminated: look for a paused process or a slow network`,
        "QUORATE_POSTGRES",
      );
    }
  }

  /**
   * Repeats a step while the client is active, until the store closes. It does not keep the process alive.
   * @param step returns the time until it is due again
   * @param dueMs the time until the first step
   */
  async repeat(
    label: string,
    intervalMs: number,
    step: (ctx: OperationContext) => Promise<number>,
    dueMs = 0,
  ): Promise<void> {
    const { activity, lifetime } = this.#store;
    using running = new OperationContext(this.#store.clock, {}, lifetime);
    while (!running.isDone) {
      const jitteredMs = intervalMs * (0.5 + this.#store.random.uint32() / 2 ** 33);
      try {
        await running.sleep(Math.max(BACKLOG_PAUSE_MS, Math.min(dueMs, jitteredMs)), { background: true });
        // A backlog is finished first.
        if (dueMs === 0) activity.touch();
        await activity.untilActive(running);
        dueMs = intervalMs;
        using ctx = OperationContext.forRequest(this.#store.clock, { label, timeoutMs: TIMEOUT_MS }, () => undefined);
        dueMs = await outsideTrace(() => step(ctx));
      } catch (error) {
        // The store reports outages.
        if (running.isDone || isTransient(error)) continue;
        logOf(this.#store.clock).warnOnce(`${label} failed, and is retried: ${messageOf(error)}`, "QUORATE_POSTGRES");
      }
    }
  }
}
