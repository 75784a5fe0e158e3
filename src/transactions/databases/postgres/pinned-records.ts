/**
 * Lets a three-phase branch behind a pooler write its record on its own server connection. Any other connection would have
 * to come from the pooler, whose pool may be full of clients that wait for the branch's locks.
 *
 * The coordinator creates the record while it prepares the branch, so that write waits until the branch is prepared.
 */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { SerialQueue } from "../../../shared/node/serial-queue.ts";
import type { TransactionName } from "../../participant.ts";
import { translateError } from "../errors.ts";
import type { HeldSessions } from "../held-sessions.ts";
import type { RecordSession } from "../sql-records.ts";
import type { PostgresResult } from "./driver.ts";
import { recordSession } from "./records.ts";
import type { PostgresSession } from "./session.ts";

interface Entry {
  /** Resolved when the branch is prepared, or has released its session. */
  readonly settled: PromiseWithResolvers<void>;
  readonly uses: SerialQueue;
}

export class PinnedRecords {
  readonly #held: HeldSessions<PostgresSession>;
  readonly #entries = new Map<TransactionName, Entry>();

  constructor(held: HeldSessions<PostgresSession>) {
    this.#held = held;
  }

  /** Tracks a branch until its session is released. */
  add(transaction: TransactionName, session: PostgresSession): void {
    const entry: Entry = { settled: Promise.withResolvers(), uses: new SerialQueue() };
    this.#entries.set(transaction, entry);
    session.onRelease = () => {
      if (this.#entries.get(transaction) === entry) this.#entries.delete(transaction);
      entry.settled.resolve();
    };
  }

  has(transaction: TransactionName): boolean {
    return this.#entries.has(transaction);
  }

  markPrepared(transaction: TransactionName): void {
    this.#entries.get(transaction)?.settled.resolve();
  }

  /**
   * Removes and returns the held session once the record calls that use it have finished, so that the caller can apply
   * the outcome on it. Returns null if no session is held.
   */
  async take(transaction: TransactionName, ctx: OperationContext): Promise<PostgresSession | null> {
    const uses = this.#entries.get(transaction)?.uses;
    if (uses === undefined) return this.#held.take(transaction);
    const taking = uses.run(async () => this.#held.take(transaction));
    try {
      return await ctx.race(taking);
    } catch (error) {
      void taking.then((session) => session?.destroy());
      throw error;
    }
  }

  /**
   * Runs `use` on the branch's own session once the branch is prepared. Returns null, without calling `use`, if no
   * session is held.
   */
  async run<T>(
    transaction: TransactionName,
    ctx: OperationContext,
    use: (session: RecordSession) => Promise<T>,
  ): Promise<{ readonly value: T } | null> {
    const entry = this.#entries.get(transaction);
    if (entry === undefined) return null;
    await ctx.race(entry.settled.promise);
    return await ctx.race(entry.uses.run(() => this.#borrow(transaction, ctx, use)));
  }

  async #borrow<T>(
    transaction: TransactionName,
    ctx: OperationContext,
    use: (session: RecordSession) => Promise<T>,
  ): Promise<{ readonly value: T } | null> {
    if (ctx.reason !== null) throw ctx.reason;
    const session = this.#held.take(transaction);
    if (session === null) return null;
    const results = (text: string): Promise<readonly PostgresResult[]> => session.resultsKeepingPin(text);
    const query = async (text: string): Promise<PostgresResult> => (await results(text)).at(-1) as PostgresResult;
    try {
      const value = await ctx.race(use(recordSession({ results, query }, ctx)));
      this.#held.hold(transaction, session);
      return { value };
    } catch (error) {
      const failure = translateError(ctx, session, error);
      session.destroy();
      throw failure;
    }
  }
}
