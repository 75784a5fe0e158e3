/** What the participants of all SQL databases share: their calls in flight, pools and borrowed sessions. */

import { InFlightCalls } from "../../client/connection/remote/in-flight-calls.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { SQL_METHODS } from "../handle.ts";
import type { TransactionName } from "../participant.ts";
import { BranchQueue, type PoolState } from "./branch-queue.ts";
import { participantClosed, translateError } from "./errors.ts";
import type { HeldSessions } from "./held-sessions.ts";
import { PreparedBranches } from "./missing-branches.ts";
import { RECORD_CONNECTIONS } from "./sql-records.ts";

/** Default timeout of a call, in ms. */
const DEFAULT_TIMEOUT_MS = 10_000;

export interface SqlSession {
  readonly isLost: boolean;
  /** Resolves when the pool has the connection back, or may replace it. */
  readonly returned: Promise<void>;
  query(text: string): Promise<unknown>;
  release(): void;
  destroy(): void;
}

type OwnPool<Pool> = Pool & { end(): Promise<void> };

interface Connections<Pool, Session> {
  /** The application's pool, or a function that creates the participant's own. */
  readonly source: { readonly pool: Pool } | { readonly create: () => Promise<OwnPool<Pool>> };
  /** Creates a pool with the settings of another, or returns null if they are hidden. */
  readonly reservedPool: (pool: Pool, size: number) => OwnPool<Pool> | null;
  /** Returns null for a wrapper. */
  readonly poolState: (pool: Pool) => PoolState | null;
  readonly open: (pool: Pool, ctx: OperationContext) => Promise<Session>;
}

export abstract class SqlParticipant<Pool, Session extends SqlSession> {
  readonly name: string;
  readonly supportsIsolation = true;
  protected abstract readonly held: HeldSessions<Session>;
  protected readonly losses: PreparedBranches<string> = new PreparedBranches<string>();
  readonly #connections: Connections<Pool, Session>;
  readonly #inFlight = new InFlightCalls(nodeClock);
  readonly #branches = new BranchQueue(nodeClock);
  #reservedPool: OwnPool<Pool> | null = null;
  #ownPool: Promise<OwnPool<Pool>> | null = null;

  constructor(name: string, connections: Connections<Pool, Session>) {
    this.name = name;
    this.#connections = connections;
  }

  protected abstract finish(
    transaction: TransactionName,
    command: "COMMIT" | "ROLLBACK",
    call: CallOptions,
  ): Promise<void>;

  get handleMethods(): readonly string[] {
    return SQL_METHODS;
  }

  async commit(transaction: TransactionName, call: CallOptions): Promise<void> {
    await this.finish(transaction, "COMMIT", call);
  }

  lossOf(transaction: TransactionName): string | undefined {
    return this.losses.get(transaction);
  }

  async abort(transaction: TransactionName, call: CallOptions): Promise<void> {
    await this.finish(transaction, "ROLLBACK", call);
  }

  beginCall(description: string, { timeoutMs = DEFAULT_TIMEOUT_MS, signal }: CallOptions): OperationContext {
    if (this.#inFlight.closed) throw participantClosed(description);
    return this.#inFlight.begin(description, timeoutMs, signal === undefined ? {} : { signal });
  }

  async close(): Promise<void> {
    this.held.releaseAll();
    this.#inFlight.close(null);
    const pool = await this.#ownPool?.catch(() => null);
    this.#ownPool = null;
    const reserved = this.#reservedPool;
    this.#reservedPool = null;
    await Promise.all([pool?.end(), reserved?.end()]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  protected async call<T>(what: string, call: CallOptions, run: (ctx: OperationContext) => Promise<T>): Promise<T> {
    const ctx = this.beginCall(`${this.name}: ${what}`, call);
    return await run(ctx).finally(() => ctx.release());
  }

  protected callWithSession<T>(
    what: string,
    call: CallOptions,
    use: (session: Session, ctx: OperationContext) => Promise<T>,
  ): Promise<T> {
    return this.call(what, call, (ctx) => this.withSession(ctx, (session) => use(session, ctx)));
  }

  protected async withSession<T>(
    ctx: OperationContext,
    use: (session: Session) => Promise<T>,
    pool?: Pool,
  ): Promise<T> {
    const session = await this.open(ctx, pool);
    try {
      const result = await ctx.race(use(session));
      session.release();
      return result;
    } catch (error) {
      const failure = translateError(ctx, session, error);
      session.destroy();
      throw failure;
    }
  }

  protected async openForBranch(ctx: OperationContext): Promise<Session> {
    const { open, poolState } = this.#connections;
    const pool = await ctx.race(this.#pool());
    return await this.#branches.borrow(poolState(pool), ctx, () => open(pool, ctx));
  }

  /** Borrows a session for work that finishes transactions. Every connection of the pool may be waiting for that work. */
  protected async open(ctx: OperationContext, pool?: Pool): Promise<Session> {
    const { open, poolState } = this.#connections;
    if (pool !== undefined && this.isReserved(pool)) return await open(pool, ctx);
    const shared = await ctx.race(this.#pool());
    const state = poolState(shared);
    if (state !== null) return await (state.isFull ? this.#openFromEither(shared, ctx) : open(shared, ctx));
    return await open(shared, ctx).finally(() => this.#branches.onWrapperResponse(ctx.reason?.code !== "TIMEOUT"));
  }

  /** Also asks the full pool, because the server or a pooler may have no connection left for the reserved one. */
  async #openFromEither(shared: Pool, ctx: OperationContext): Promise<Session> {
    const { open } = this.#connections;
    const reserved = await this.recordPool("reserved", ctx);
    // The slower request may outlast the call, so that its connection is not closed.
    const own = this.beginCall(ctx.what, { timeoutMs: Math.max(1, ctx.remainingMs) });
    const openReserved = async (): Promise<Session> => {
      const session = await open(reserved, own);
      // A pooler accepts a login without having a server connection for it.
      await own.race(session.query("SELECT 1")).catch((error: unknown) => {
        session.destroy();
        throw error;
      });
      return session;
    };
    const requests = [open(shared, own), openReserved()] as const;
    let first: Session | undefined;
    try {
      first = await ctx.race(Promise.any(requests).catch(() => requests[0]));
      return first;
    } finally {
      const giveBack = (session: Session): void => (session === first ? undefined : session.release());
      void Promise.allSettled(requests.map((request) => request.then(giveBack))).then(() => own.release());
    }
  }

  protected async recordPool(poolType: "shared" | "reserved", ctx: OperationContext): Promise<Pool> {
    const shared = await ctx.race(this.#pool());
    if (poolType === "reserved") this.#reservedPool ??= this.#connections.reservedPool(shared, RECORD_CONNECTIONS);
    return this.#reservedPool ?? shared;
  }

  protected isReserved(pool: Pool): boolean {
    return pool === this.#reservedPool;
  }

  async #pool(): Promise<Pool> {
    const { source } = this.#connections;
    if ("pool" in source) return source.pool;
    this.#ownPool ??= source.create();
    return await this.#ownPool;
  }
}
