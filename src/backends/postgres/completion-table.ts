/** Finds out whether the user's transactions have committed their completions, and deletes the rows afterwards. */

import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { warnIfLasting } from "../../work/handlers/retried-errors.ts";
import type { Statement } from "./connection/database.ts";
import { COMPLETION, COMPLETIONS_PER_SWEEP } from "./sql/protocol.ts";
import { guardedKey } from "./store/guards.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

const STATE: Statement = { name: "completion_state", isProcedure: true, isWrite: false };
const SWEEP: Statement = { name: "sweep_completions", isProcedure: true, isWrite: false };
const SWEEP_INTERVAL_MS = 5_000;

export class CompletionTable {
  readonly #store: PostgresStore;
  /** The check of each key that is in flight. */
  readonly #checks = new Map<string, Promise<number>>();
  #isSweeping = false;
  #hasNewRows = false;

  constructor(store: PostgresStore) {
    this.#store = store;
  }

  /** See `DatabaseServer.hasCommitted`. It ends a transaction that stays open for `guardTimeoutMs`. */
  readonly hasCommitted = async (key: string, waits: boolean, options: CallOptions): Promise<boolean | null> => {
    const { clock, random, lifetime, guards } = this.#store;
    using ctx = new OperationContext(clock, options, lifetime);
    for (const backoff = new Backoff(random, 5, 200); ; await ctx.sleep(backoff.next())) {
      const state = await ctx.race(this.#stateOf(key));
      if (state === COMPLETION.committed) void outsideTrace(() => this.#sweep());
      if (state !== COMPLETION.open) return state === COMPLETION.committed;
      if (!waits) return null;
      await guards.onRefused(guardedKey(key, 0), 0, ctx);
    }
  };

  /** A check takes the key's lock for a moment, which a concurrent one would mistake for an open transaction. */
  async #stateOf(key: string): Promise<number> {
    // Its response may be older than this call.
    await this.#checks.get(key)?.catch(() => undefined);
    const check =
      this.#checks.get(key) ??
      this.#store
        .call("check of a completion", STATE, [hexOf(key)])
        .then(({ body }) => body.int())
        .finally(() => this.#checks.delete(key));
    this.#checks.set(key, check);
    return await check;
  }

  /** Deletes the rows of stored results, also those of other clients. It begins at once, so that short-lived workers take part. */
  async #sweep(): Promise<void> {
    this.#hasNewRows = true;
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    using idle = new OperationContext(this.#store.clock, {}, this.#store.lifetime);
    try {
      for (;;) {
        const { body } = await this.#store.call("deletion of completions", SWEEP, []);
        if (body.int() === COMPLETIONS_PER_SWEEP) continue;
        if (!this.#hasNewRows) return;
        this.#hasNewRows = false;
        await idle.sleep(SWEEP_INTERVAL_MS, { background: true });
      }
    } catch (error) {
      warnIfLasting(this.#store.clock, "the PostgreSQL store", "delete the rows of completed transactions", error);
    } finally {
      this.#isSweeping = false;
    }
  }
}

export function hexOf(key: string): string {
  return Buffer.from(key, "latin1").toString("hex");
}
