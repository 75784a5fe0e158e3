/** Builds the index that an upgrade has left pending in the background, or warns that `quorate migrate` must. */

import { messageOf } from "../../../client/context/error-message.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { type IndexState, readIndexState, tryBuildIndex } from "../connection/index-build.ts";
import type { Dialler } from "../connection/target.ts";
import type { Schema } from "../sql/schema.ts";
import { findLargeTable, pendingIndex } from "../sql/views/pending-index.ts";
import { missingTaskIndex } from "../sql/views/task-index.ts";
import type { MaintainedStore } from "./maintenance.ts";

/** How long `connect` waits for the build to start, so that a short-lived process starts it too. */
const START_MS = 500;
const CHECK_MS = 3_000;
const TIMEOUT_MS = 30_000;

export class PendingIndex {
  readonly #store: MaintainedStore;
  readonly #schema: Schema;
  readonly #dialler: Dialler | null;
  readonly #started = Promise.withResolvers<void>();

  /** @param dialler opens the build's own connection. Null if the client may not open one. */
  constructor(store: MaintainedStore, schema: Schema, dialler: Dialler | null) {
    this.#store = store;
    this.#schema = schema;
    this.#dialler = dialler;
  }

  /** Never rejects. The build neither keeps the process alive nor delays `close`. */
  async start(): Promise<void> {
    const { promise, resolve } = this.#started;
    const timer = this.#store.clock.after(START_MS, resolve, true);
    void outsideTrace(() => this.#run()).then(resolve);
    await promise;
    timer.cancel();
  }

  async #run(): Promise<void> {
    using ctx = new OperationContext(this.#store.clock, {}, this.#store.lifetime);
    try {
      await this.#follow(ctx);
    } catch (error) {
      if (!ctx.isDone) this.#warn(pendingIndex(this.#schema, messageOf(error)));
    }
  }

  /** Follows the build of any client until it ends, and takes over if another's fails. */
  async #follow(ctx: OperationContext): Promise<void> {
    let ownBuild: Promise<boolean> | null = null;
    for (let lastBlocker: string | null = null; ;) {
      let state: IndexState;
      try {
        state = await this.#readState();
      } catch (error) {
        // A failed check does not affect the build's own connection.
        if ((await ownBuild) === true) return;
        throw error;
      }
      const { isPending, isValid, isOwner, builder, blocker } = state;
      if (!isPending || (isValid && !isOwner)) return;
      if (builder !== null) this.#started.resolve();
      else if (isOwner) ownBuild ??= this.#build(isValid, ctx);
      else return this.#warn(pendingIndex(this.#schema, "this role may not build it"));
      if (blocker !== null && blocker === lastBlocker) {
        const problem = `building the index of task IDs in the schema ${this.#schema.id} waits for the transaction of backend ${blocker}`;
        this.#warn(`${problem}, which blocks no writer but delays VACUUM: end that transaction, or let it finish`);
      }
      lastBlocker = blocker;
      const pause = ctx.sleep(CHECK_MS, { background: true });
      const isOver: unknown = await Promise.race([pause, ownBuild ?? pause]);
      if (isOver === true) return;
      if (isOver === false) ownBuild = null;
      this.#started.resolve();
      await pause;
    }
  }

  async #readState(): Promise<IndexState> {
    const { clock, database } = this.#store;
    using ctx = OperationContext.forRequest(clock, { label: "its check", timeoutMs: TIMEOUT_MS }, () => undefined);
    return await database.pool.use(ctx, (connection) => readIndexState(connection, this.#schema));
  }

  /** Returns false if another client was first. */
  async #build(isValid: boolean, ctx: OperationContext): Promise<boolean> {
    const schema = this.#schema;
    if (this.#dialler === null) {
      if (!isValid) this.#warn(pendingIndex(schema, "a client with maxTotalConnections does not build it"));
      return true;
    }
    const { connection, opened } = this.#dialler.dial();
    const build = async (): Promise<boolean> => {
      await opened;
      // A long build delays VACUUM, so an operator chooses its time.
      if (!isValid && (await connection.query(findLargeTable(schema))).length > 0) this.#warn(missingTaskIndex(schema));
      // It could occupy the pooler's only server connection.
      else if (!isValid && !(await connection.isDirect()))
        this.#warn(pendingIndex(schema, "a client does not build it through a connection pooler"));
      else return await tryBuildIndex(connection, schema, this.#started.resolve);
      return true;
    };
    try {
      const isOver = await ctx.race(build());
      connection.end();
      return isOver;
    } catch (error) {
      // This does not cancel the build.
      connection.destroy();
      throw error;
    }
  }

  #warn(message: string): void {
    logOf(this.#store.clock).warnOnce(message, "QUORATE_POSTGRES");
  }
}
