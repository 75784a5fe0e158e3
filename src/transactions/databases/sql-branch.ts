/** What the branches of all SQL databases share: statements run in order, and a branch ends exactly once. */

import type { CallOptions } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { hasCode, isError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { SerialQueue } from "../../shared/node/serial-queue.ts";
import { type BranchErrorKind, markBranchError } from "../branch-errors.ts";
import { SavepointCalls } from "../handle-calls.ts";
import type { Savepoint, TransactionName } from "../participant.ts";
import { branchEnded } from "./errors.ts";
import type { SqlSession } from "./sql-participant.ts";

/** The minimum time to wait for a rollback, in ms. It applies even if the transaction's deadline has passed. */
const GRACE_MS = 250;

export interface BranchHost {
  readonly name: string;
  beginCall(description: string, call: CallOptions): OperationContext;
}

export const SAVEPOINT = "SAVEPOINT quorate_call";

type SavepointState = "none" | "due" | "set" | "failed";

interface SqlHandle {
  query(text: string, values?: readonly unknown[], call?: CallOptions): Promise<unknown>;
}

export abstract class SqlBranch<Handle extends SqlHandle> {
  abstract readonly handle: Handle;
  protected readonly statementTimeoutMs: number;
  protected hasEnded = false;
  readonly #queue = new SerialQueue();
  readonly #host: BranchHost;
  readonly #transaction: TransactionName;
  readonly #session: SqlSession;
  readonly #deadline: number;
  /** Set when the session is destroyed. Resolves after the attempt to kill it on the server. */
  #killing: Promise<void> | null = null;
  #savepoint: SavepointState = "none";

  constructor(host: BranchHost, transaction: TransactionName, session: SqlSession, remainingMs: number) {
    this.#host = host;
    this.#transaction = transaction;
    this.#session = session;
    this.statementTimeoutMs = remainingMs;
    this.#deadline = nodeClock.now() + remainingMs;
  }

  protected abstract rollBackAndRelease(ctx: OperationContext): Promise<unknown>;
  /** Must not reject. */
  protected abstract killOnServer(): Promise<void>;
  /** Sets `SAVEPOINT`, in place of an earlier one. */
  protected abstract setSavepoint(): Promise<unknown>;
  protected abstract rollBackToSavepoint(): Promise<void>;
  /** Whether the driver's error is a deadlock or a serialization failure. */
  protected abstract isDeadlock(error: unknown): boolean;
  /** Whether this is an error of the server that the application's data or rules do not explain. */
  protected abstract isFailure(error: unknown): boolean;

  /** Runs one of the application's statements after the earlier ones. */
  protected runStatement<T>(statement: () => Promise<T>): Promise<T> {
    return this.#queue.run(() => statement().catch((error: unknown) => Promise.reject(this.#marked(error))));
  }

  #marked(error: unknown): unknown {
    if (!isError(error)) return error;
    const kind = this.#kindOf(error);
    if (kind !== null) markBranchError(error, this.#transaction, kind);
    return error;
  }

  #kindOf(error: Error): BranchErrorKind | null {
    if (hasCode(error, "CONFLICT")) return this.isDeadlock(error.cause) ? "deadlock" : null;
    if (hasCode(error, "UNAVAILABLE", "TIMEOUT", "DATABASE_SETTINGS")) return "failure";
    return this.isFailure(hasCode(error, "DATABASE_REFUSED") ? error.cause : error) ? "failure" : null;
  }

  /** The savepoint is set only when a statement needs it, because SET TRANSACTION must come before it. */
  async savepoint(): Promise<Savepoint<Handle>> {
    this.#savepoint = "due";
    const calls = new SavepointCalls();
    const query: SqlHandle["query"] = (text, values, call) => calls.run(() => this.handle.query(text, values, call));
    // The database keeps the savepoint until the next one is set.
    let state: SavepointState = "none";
    const end = (): void => {
      state = this.#savepoint;
      this.#savepoint = "none";
    };
    const undo = async (call: CallOptions): Promise<boolean> => {
      if (state === "set") await this.#queue.run(() => this.#undo(call));
      return state !== "failed";
    };
    return {
      handle: { query } as Handle,
      release: async () => {
        calls.release();
        end();
      },
      rollback: async (call) => {
        await calls.drain();
        end();
        if (!(await undo(call))) throw new Error("the database did not set a savepoint");
      },
      undo,
    };
  }

  /** Whether `setDueSavepoint` must precede the next statement that can have an effect. */
  protected get isSavepointDue(): boolean {
    return this.#savepoint === "due";
  }

  protected async setDueSavepoint(ctx: OperationContext): Promise<void> {
    this.#savepoint = "failed";
    try {
      await ctx.race(this.setSavepoint());
      this.#savepoint = "set";
    } catch (error) {
      // Some storage engines have no savepoints. That matters only if the call fails.
      if (ctx.reason !== null || this.#session.isLost) throw error;
    }
  }

  async #undo(call: CallOptions): Promise<void> {
    const description = this.describe("a rollback to a savepoint");
    if (this.hasEnded) throw branchEnded(description);
    const ctx = this.#host.beginCall(description, call);
    try {
      await ctx.race(this.rollBackToSavepoint());
    } catch (error) {
      if (ctx.reason !== null || this.#session.isLost) void this.killSession();
      throw error;
    } finally {
      ctx.release();
    }
  }

  /**
   * Waits for the rollback, but not much beyond the transaction's deadline: the server may be frozen, or the pool
   * exhausted. The rollback continues in the background. Nothing commits the branch meanwhile.
   */
  async rollback(call: CallOptions): Promise<void> {
    const cleanup = this.#rollback(call);
    if (!Number.isFinite(this.#deadline)) return await cleanup;
    const { promise: expired, resolve } = Promise.withResolvers<void>();
    const timer = nodeClock.after(Math.max(GRACE_MS, this.#deadline - nodeClock.now()), resolve, true);
    await Promise.race([cleanup, expired]).finally(() => timer.cancel());
  }

  async #rollback(call: CallOptions): Promise<void> {
    if (this.hasEnded) return await (this.#killing ?? undefined);
    this.hasEnded = true;
    if (this.#queue.count > 0) return await this.killSession();
    try {
      const ctx = this.#host.beginCall(this.describe("rollback"), call);
      await this.rollBackAndRelease(ctx).finally(() => ctx.release());
    } catch {
      await this.killSession();
    }
  }

  /** Runs the branch's final operation (prepare or commit) after its queued statements have finished. */
  protected async end<T>(
    operation: string,
    call: CallOptions,
    action: (ctx: OperationContext) => Promise<T>,
  ): Promise<T> {
    const description = this.describe(operation);
    if (this.hasEnded) throw branchEnded(description);
    const ctx = this.#host.beginCall(description, call);
    this.hasEnded = true;
    try {
      return await this.#queue.run(() => {
        if (this.#killing !== null) throw branchEnded(description);
        if (ctx.reason !== null) throw ctx.reason;
        return action(ctx);
      });
    } catch (error) {
      if (ctx.reason !== null || this.#session.isLost) void this.killSession();
      throw this.#marked(error);
    } finally {
      ctx.release();
    }
  }

  /** Closes the connection and kills the server session, whose state is unknown, so that it stops working on the branch. */
  protected killSession(): Promise<void> {
    this.hasEnded = true;
    this.#session.destroy();
    this.#killing ??= this.killOnServer();
    return this.#killing;
  }

  protected describe(operation: string): string {
    return `${this.#host.name}: ${operation} in ${this.#transaction}`;
  }
}
