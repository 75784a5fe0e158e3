/** Checks the inbox, the log and the leases in one statement, so that an idle client needs no query for each. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Database, Statement } from "../connection/database.ts";
import type { Dialler } from "../connection/target.ts";

const POLL: Statement = { name: "poll", isProcedure: true, isWrite: false, kind: "urgent" };
/** A statement that waits must not occupy one of the connections for calls. */
const LONG_POLL: Statement = { ...POLL, purpose: "longPoll" };
/** It is less than the shortest TTL, so a client learns of each lease before it expires. */
export const LONG_POLL_MS = 1_400;

export interface PollResult {
  /** It may not be durable yet. */
  readonly revision: number;
  /** Whether writes are announced with `NOTIFY`. */
  readonly notifies: boolean;
  /** A value of `ROUTING`, or 0 if this client cannot use routed notifications. */
  readonly routing: number;
  /** The time until the next lease expires, or 0 if one has. */
  readonly expiryMs: number;
  /** The routes of the inbox that have rows to move. */
  readonly routes: readonly string[];
}

export interface PollListener {
  /** Whether this client must be notified of every write. */
  needsBroadcasts(): boolean;
  /** @param isRepeated whether the next poll follows after `pollMs` */
  onResult(result: PollResult, isRepeated: boolean): void;
  /** Called when the client reads the inbox itself, instead of polling. */
  onInterrupted(): void;
}

export class Poller {
  /** Whether the last poll found rows in the inbox. */
  hasSeenRows = false;
  /** The schema's version in the last response, or 0 if that had none, as before version 7. */
  version = 0;
  readonly #database: Database;
  readonly #dialler: Dialler;
  readonly #listener: PollListener;
  /** The routes that the last `wait` returned, as the server encodes them. */
  #known: ByteString = "[]";

  constructor(database: Database, dialler: Dialler, listener: PollListener) {
    this.#database = database;
    this.#dialler = dialler;
    this.#listener = listener;
  }

  poll(ctx: OperationContext): Promise<PollResult> {
    return this.#call(POLL, 0, 0, ctx);
  }

  /**
   * Like `poll`, but the server first checks every `stepMs` whether the inbox has a new route, for up to `LONG_POLL_MS`.
   * It does not wait where connections are scarce: behind a pooler, at the server's limit, after a rejected login, or
   * under a low total.
   */
  wait(stepMs: number, ctx: OperationContext): Promise<PollResult> {
    const { isDirect = false, isAtLimit = false, logins } = this.#dialler;
    if (!isDirect || isAtLimit || logins.isWaiting || this.#database.pool.isCapped || 2 * stepMs > LONG_POLL_MS)
      return this.#call(POLL, 0, Math.ceil(stepMs), ctx);
    return this.#call(LONG_POLL, LONG_POLL_MS, Math.ceil(stepMs), ctx);
  }

  /** Call it after moving rows, so that the next row of the same route ends a `wait`. */
  forgetRoutes(): void {
    this.#known = "[]";
    this.#listener.onInterrupted();
  }

  async #call(statement: Statement, waitMs: number, stepMs: number, ctx: OperationContext): Promise<PollResult> {
    // The input of `response` tells the schema whether this client can do without broadcasts, and asks for its version.
    const text = `CALL ${this.#database.schema.id}.poll($1, $2, $3, $5, $4)`;
    const values = [Buffer.from(this.#known, "latin1"), waitMs, stepMs, this.#listener.needsBroadcasts() ? null : "v"];
    const { body } = await this.#database.call({ ...statement, text }, values, ctx);
    const [revision, notifies, expiryMs] = [body.number(), body.number() === 1, body.number()];
    const encoded = body.byteString(body.int());
    if (waitMs > 0) this.#known = encoded;
    const routes = JSON.parse(Buffer.from(encoded, "latin1").toString()) as string[];
    this.hasSeenRows = routes.length > 0;
    const result = { revision, notifies, expiryMs, routes, routing: body.hasMore ? body.byte() : 0 };
    this.version = body.hasMore ? body.int() : 0;
    this.#listener.onResult(result, waitMs === 0 && stepMs > 0);
    return result;
  }
}
