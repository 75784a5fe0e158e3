/** Calls the procedures of `sql/routines/inbox.sql` on the store's connections. */

import type { Reply } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { ByteString, TxnRequest, TxnResult } from "../../../shared/wire/kv.ts";
import type { Database, Statement } from "../connection/database.ts";
import { sqlStateOf } from "../connection/errors.ts";
import { hintOf } from "../store/hints.ts";
import { planOf } from "../store/plan.ts";
import { txnResult } from "../store/results.ts";
import { numberArray, type Reader } from "../store/wire.ts";
import type { Batch } from "./sql-calls.ts";

const UNTRANSLATABLE_CHARACTER = "22P05";
const MOVE: Statement = { name: "move_inbox", isProcedure: true, isWrite: true };

/** A task type or queue. */
export interface Destination {
  readonly kind: string;
  readonly name: string;
}

export interface InboxRow extends Destination {
  readonly id: string;
  readonly itemId: string | null;
  readonly options: { readonly delayMs?: number } | null;
  /** The time since the row was inserted, by the server's clock. */
  readonly ageMs: number;
  readonly hasWrites: boolean;
  /** The encoded writes, or else the input as JSON. */
  readonly content: ByteString;
}

/** Old rows that have these fields in common. `id` is the first of them. */
export interface OldRows extends Destination {
  readonly id: string;
  readonly version: number;
  readonly route: string;
}

export class InboxTable {
  /** The table's name in SQL. */
  readonly name: string;
  readonly #database: Database;

  constructor(database: Database) {
    this.#database = database;
    this.name = `${database.schema.id}.inbox`;
  }

  /** Returns the routes that have rows to move. */
  async routes(ctx: OperationContext): Promise<readonly string[]> {
    return jsonOf(await this.#call("inbox_routes", [], ctx)) as string[];
  }

  /** Returns the first rows of a route. */
  async read(route: string, maxRows: number, ctx: OperationContext): Promise<InboxRow[]> {
    return rowsOf(await this.#call("read_inbox", [route, maxRows], ctx));
  }

  /** Returns the first rows of these tasks after the row `afterId`, or null if the database's encoding lacks a name. */
  async readTasks(
    type: string,
    ids: readonly string[],
    afterId: string,
    ctx: OperationContext,
  ): Promise<InboxRow[] | null> {
    try {
      return rowsOf(await this.#call("read_inbox_tasks", [type, ids, afterId], ctx));
    } catch (error) {
      if (error instanceof QuorateError && sqlStateOf(error.cause) === UNTRANSLATABLE_CHARACTER) return null;
      throw error;
    }
  }

  /** Calls the function `duplicate_of` for each ID and unique key, with a new snapshot. */
  async duplicatesOf({ kind, name }: Destination, batch: Batch, ctx: OperationContext): Promise<(string | null)[]> {
    return jsonOf(await this.#call("find_duplicates", [kind, name, JSON.stringify(batch)], ctx)) as (string | null)[];
  }

  /** Records why a row cannot be moved, and skips it for a minute. */
  async postpone(id: string, problem: string, ctx: OperationContext): Promise<void> {
    await this.#call("postpone_inbox_row", [id, problem.replaceAll("\0", "")], ctx);
  }

  async oldRows(ctx: OperationContext): Promise<readonly OldRows[]> {
    return jsonOf(await this.#call("old_inbox_rows", [], ctx)) as OldRows[];
  }

  /**
   * Runs `request`, and atomically deletes the rows if it succeeds. Only its success branch may write, and it must.
   * @throws QuorateError `CONFLICT` if another client has moved one of the rows
   */
  async move(ids: readonly string[], request: TxnRequest, ctx: OperationContext): Promise<Reply<TxnResult>> {
    const plan = planOf(request, true);
    const move = { ...MOVE, hint: hintOf(request) };
    const { header, body } = await this.#database.call(move, [numberArray(ids.map(BigInt)), ...plan.parameters], ctx);
    if (!body.hasMore)
      throw new QuorateError("CONFLICT", GrpcStatus.aborted, "another client has moved the rows", { retryable: true });
    return { ...txnResult(plan, body, header.revision), header };
  }

  async #call(name: string, values: readonly unknown[], ctx: OperationContext): Promise<Reader> {
    return (await this.#database.call({ name, isProcedure: true, isWrite: false }, values, ctx)).body;
  }
}

function jsonOf(body: Reader): unknown {
  return body.hasMore ? JSON.parse(body.rest().toString()) : null;
}

export function rowsOf(body: Reader): InboxRow[] {
  const rows: InboxRow[] = [];
  while (body.hasMore) {
    const header = JSON.parse(body.bytes(body.int()).toString()) as Omit<InboxRow, "content">;
    rows.push({ ...header, content: body.byteString(body.int()) });
  }
  return rows;
}
