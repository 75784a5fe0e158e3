/** The store's side of guarded transactions: it waits for them, and ends those that delay a takeover for too long. */

import { Backoff } from "../../../client/connection/backoff.ts";
import { BlockedError } from "../../../client/connection/errors.ts";
import { formatKey } from "../../../client/connection/remote/remote-store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock, Random } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Database, Response, Statement } from "../connection/database.ts";

const END_GUARDS: Statement = { name: "end_guards", isWrite: false, kind: "urgent" };
const WARN_AFTER_MS = 1_000;
const MAX_RETRY_MS = 200;
/** A deletion that is not tried for this long has been given up. */
const FORGET_AFTER_MS = 3_000;
/** Leaves a terminated backend time to exit, and limits the reads of `pg_locks`. */
const END_INTERVAL_MS = 1_000;

/** Returns the form in which the SQL functions name one holder's key. Lists are separated by spaces. */
export function guardedKey(key: ByteString, createRevision: number): string {
  return `${createRevision}:${Buffer.from(key, "latin1").toString("hex")}`;
}

/** A key whose deletion is waiting. */
interface Wait {
  readonly since: number;
  lastRefusedAt: number;
  lastEndedAt: number;
  hasWarned: boolean;
}

export class Guards {
  /** How long a guarded transaction may delay the deletion of its key. */
  readonly timeoutMs: number;
  /** The role of the store's connections. Valid after `start`. */
  role = "";
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #random: Random;
  /** By `guardedKey`, in the order of their last refusal. */
  readonly #waits = new Map<string, Wait>();
  /** The backends that could not be terminated, so that each is reported once. */
  readonly #reported = new Set<number>();

  constructor(database: Database, clock: Clock, random: Random, timeoutMs: number) {
    this.#database = database;
    this.#clock = clock;
    this.#random = random;
    this.timeoutMs = timeoutMs;
  }

  /**
   * Repeats a write for as long as a guard refuses it. It holds no lock and no connection in between.
   * @param error the first refusal, or any other error, which is rethrown
   * @param mayWait false to rethrow a refusal too, after recording it
   */
  async retry<T>(error: unknown, write: () => Promise<T>, ctx: OperationContext, mayWait: boolean): Promise<T> {
    const backoff = new Backoff(this.#random, 10, MAX_RETRY_MS);
    while (error instanceof BlockedError) {
      ctx.lastFailure = error;
      const { detail } = error.cause as { readonly detail: string };
      // A busy holder would soon guard the key again.
      if (await this.onRefused(detail, 0, ctx)) backoff.reset();
      if (!mayWait) break;
      // An attempt that the deadline interrupts would end in OUTCOME_UNKNOWN instead of TIMEOUT.
      do await ctx.sleep(backoff.next(), { background: true });
      while (ctx.remainingMs < MAX_RETRY_MS / 4);
      try {
        return await write();
      } catch (caught) {
        error = caught;
      }
    }
    throw error;
  }

  /**
   * Records that guarded keys could not be deleted, and ends their transactions if that has lasted for `timeoutMs`.
   * @param keys a list of `guardedKey`
   * @param overdueMs for how long the deletion has been due, if that is known
   * @returns whether it tried to end transactions
   */
  async onRefused(keys: string, overdueMs: number, ctx: OperationContext): Promise<boolean> {
    const now = this.#clock.now();
    for (const [key, { lastRefusedAt }] of this.#waits) {
      if (now - lastRefusedAt < FORGET_AFTER_MS) break;
      this.#waits.delete(key);
    }
    if (this.#waits.size === 0) this.#reported.clear();
    const [slow, stalled]: [string[], string[]] = [[], []];
    for (const key of keys.split(" ")) {
      const wait = this.#waits.get(key) ?? {
        since: now - overdueMs,
        lastRefusedAt: now,
        lastEndedAt: Number.NEGATIVE_INFINITY,
        hasWarned: false,
      };
      wait.lastRefusedAt = now;
      this.#waits.delete(key);
      this.#waits.set(key, wait);
      if (now - wait.since >= this.timeoutMs) {
        if (now - wait.lastEndedAt < END_INTERVAL_MS) continue;
        wait.lastEndedAt = now;
        stalled.push(key);
      } else if (now - wait.since >= WARN_AFTER_MS && !wait.hasWarned) {
        wait.hasWarned = true;
        slow.push(key);
      }
    }
    if (slow.length > 0) {
      const problem = `an open SQL transaction guards ${describe(slow)}, and delays its release or takeover`;
      const remedy = "commit before you release a lock, or return or wait in a handler";
      logOf(this.#clock).warn(
        `${problem}; it is ended after ${this.timeoutMs} ms (guardTimeoutMs): ${remedy}`,
        "QUORATE_GUARD_WAIT",
      );
    }
    if (stalled.length > 0) await this.#end(stalled, ctx);
    return stalled.length > 0;
  }

  async #end(keys: readonly string[], ctx: OperationContext): Promise<void> {
    // A termination is also reported if the caller has timed out meanwhile.
    const report = (response: Response): void => this.#report(keys, response);
    report(await this.#database.call(END_GUARDS, [keys.join(" ")], ctx, report));
  }

  #report(keys: readonly string[], { body }: Response): void {
    const problem = `has delayed the release or takeover of ${describe(keys)} for ${this.timeoutMs} ms (guardTimeoutMs)`;
    while (body.hasMore) {
      const [pid, isEnded] = [body.int(), body.int() === 1];
      if (isEnded) {
        logOf(this.#clock).warn(
          `the SQL transaction of backend ${pid} ${problem}, and was terminated`,
          "QUORATE_GUARD_TIMEOUT",
        );
      } else if (!this.#reported.has(pid)) {
        this.#reported.add(pid);
        const message =
          pid === 0
            ? `a prepared transaction ${problem}: find it in pg_prepared_xacts, and commit it or roll it back`
            : `the SQL transaction of backend ${pid} ${problem}, and the role ${JSON.stringify(this.role)} ` +
              `may not terminate it: run pg_terminate_backend(${pid}), or grant that role pg_signal_backend`;
        logOf(this.#clock).warn(message, "QUORATE_GUARD_TIMEOUT");
      }
    }
  }
}

function describe([first = "", ...others]: readonly string[]): string {
  const key = formatKey(Buffer.from(first.slice(first.indexOf(":") + 1), "hex").toString("latin1"));
  return others.length === 0 ? `the key ${key}` : `the key ${key} and ${others.length} more`;
}
