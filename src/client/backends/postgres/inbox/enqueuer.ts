/** Inserts the writes of a `submit` or `send` into the inbox, through the user's connection. */

import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { describe } from "../../../../shared/arguments/describe.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { CallOptions, Store } from "../../../connection/store.ts";
import { type OperationContext, tryOnceIfZeroTimeout } from "../../../context/operation-context.ts";
import { permissionDenied } from "../../../drivers/errors.ts";
import { textOfPart } from "../../../kv/names.ts";
import type { StagedWrite, Staging } from "../../../kv/staging.ts";
import { clusterContext } from "../../../session/cluster-context.ts";
import { Queue } from "../../../work/queue/queue.ts";
import type { SendOptions, Sent } from "../../../work/queue/sender.ts";
import type { TaskHandle } from "../../../work/tasks/handle.ts";
import { TaskKeys } from "../../../work/tasks/state/keys.ts";
import type { SubmitOptions } from "../../../work/tasks/store/options.ts";
import { TaskType } from "../../../work/tasks/task-type.ts";
import { firstValueOf, type SqlClient, sqlStateIn } from "../sql-client.ts";
import type { PostgresStore } from "../store/postgres-store.ts";
import type { Mover } from "./mover.ts";
import { encodeWrites } from "./row-writes.ts";
import type { Destination, InboxTable } from "./table.ts";

/** The result of the SQL function `inbox_transaction`. */
interface Transaction {
  readonly id: string;
  readonly isReadCommitted: boolean;
  /** Null until the store has recovered from a restart. */
  readonly clusterId: string | null;
}

/** What one transaction has inserted so far. It includes rows that were rolled back to a savepoint. */
interface Inserted {
  readonly transactionId: string;
  /** The number of rows for each queue prefix. */
  readonly counts: Map<ByteString, number>;
  /** The result of `duplicate_of` for each unique key. */
  readonly unique: Map<ByteString, string>;
}

interface ConnectionState {
  /** The query for the current transaction, while it is in flight. */
  identifying: Promise<Transaction> | null;
  /** Rows are inserted in the order of the calls. */
  previous: Promise<unknown>;
  inserted: Inserted | null;
}

/** One call of `tx.submit` or `tx.send`. */
interface Call extends Destination {
  readonly what: string;
  readonly client: SqlClient;
  readonly state: ConnectionState;
}

export class Enqueuer {
  readonly #store: PostgresStore;
  readonly #table: InboxTable;
  readonly #mover: Mover;
  readonly #states = new WeakMap<SqlClient, ConnectionState>();

  constructor(store: PostgresStore, table: InboxTable, mover: Mover) {
    this.#store = store;
    this.#table = table;
    this.#mover = mover;
  }

  async submit<In, Out, Parsed>(
    client: SqlClient,
    type: TaskType<In, Out, Parsed>,
    input: In,
    options: SubmitOptions | undefined,
  ): Promise<TaskHandle<Out, In>> {
    if (!(type instanceof TaskType)) {
      throw invalidArgument(`tx.submit: taskType is ${describe(type)}: pass q.tasks.type(name) or q.tasks.define(…)`);
    }
    return await type.joinTransaction(this.#stagingFor("tx.submit", client, "task", type.name)).submit(input, options);
  }

  async send<In, Out>(
    client: SqlClient,
    queue: Queue<In, Out>,
    value: In,
    options: SendOptions | undefined,
  ): Promise<Required<Sent>> {
    if (!(queue instanceof Queue)) {
      const remedy = "pass q.queue(name); for a topic or another backend, submit a task that sends the message";
      throw invalidArgument(`tx.send: queue is ${describe(queue)}: ${remedy}`);
    }
    return await queue.joinTransaction(this.#stagingFor("tx.send", client, "queue", queue.name)).send(value, options);
  }

  #stagingFor(what: string, client: SqlClient, kind: string, name: string): (store: Store) => Staging {
    const state = this.#states.get(client) ?? { identifying: null, previous: Promise.resolve(), inserted: null };
    this.#states.set(client, state);
    const call: Call = { what, client, state, kind, name };
    return (store) => {
      if ((store as Partial<PostgresStore>).database?.identity.id !== this.#store.database.identity.id) {
        throw invalidArgument(
          `${what}: ${describe(name)} is from another store or schema: get it from the same client`,
        );
      }
      // This query is sent before the first await. The insert can come after the caller's ROLLBACK, as when another
      // call in a `Promise.all` has failed, and must then not run in a later transaction.
      state.identifying ??= this.#identify(call).finally(() => (state.identifying = null));
      const transaction = state.identifying;
      transaction.catch(() => undefined);
      return {
        run: (run) => run(),
        flush: (ctx) => ctx.raceKeepingAlive(this.#mover.pass()),
        add: (...args) => {
          const added = state.previous.then(async () => await this.#add(call, await transaction, ...args));
          state.previous = added.catch(() => undefined);
          return added;
        },
      };
    };
  }

  async #identify(call: Call): Promise<Transaction> {
    return (await this.#select(call, "inbox_transaction", [])) as Transaction;
  }

  async #add(
    call: Call,
    transaction: Transaction,
    write: StagedWrite,
    prefix: ByteString,
    options: CallOptions,
    admit: (staged: number, ctx: OperationContext) => Promise<void>,
  ): Promise<ByteString | null> {
    const { what, state, kind, name } = call;
    const { uniqueKey } = write;
    const writes = base64(encodeWrites(write, what));
    const { itemId, messageId } = idsOf(call, write, prefix);
    using ctx = clusterContext(this.#store, tryOnceIfZeroTimeout(options));
    await this.#checkDatabase(call, transaction, ctx);
    if (state.inserted?.transactionId !== transaction.id) {
      state.inserted = { transactionId: transaction.id, counts: new Map(), unique: new Map() };
    }
    const { counts, unique } = state.inserted;
    let repeated: string | null = null;
    if (uniqueKey !== null) {
      // An older snapshot could miss a task or show a removed one, and a serializable read would cause conflicts.
      const values = [kind, name, itemId, base64(uniqueKey)];
      const existing = transaction.isReadCommitted
        ? ((await this.#select(call, "duplicate_of", values)) as string | null)
        : await ctx.raceKeepingAlive(this.#table.duplicateOf(values, ctx));
      if (existing !== null) return existing;
      // The earlier row may have been rolled back to a savepoint, so this one is inserted too. Only one takes effect.
      if (!transaction.isReadCommitted) repeated = unique.get(uniqueKey) ?? null;
    }
    const staged = counts.get(prefix) ?? 0;
    if (repeated === null) await admit(staged, ctx);
    ctx.throwIfDone();
    if (!(await this.#select(call, "add_to_inbox", [transaction.id, kind, name, itemId, messageId, writes]))) {
      const remedy = "run BEGIN first, and await the call before COMMIT or ROLLBACK";
      throw unusable(what, "is not in a transaction, or it ended during the call", remedy);
    }
    this.#mover.onInsert();
    if (repeated !== null) return repeated;
    counts.set(prefix, staged + 1);
    if (uniqueKey !== null && !transaction.isReadCommitted) unique.set(uniqueKey, messageId);
    return null;
  }

  async #checkDatabase({ what }: Call, { clusterId }: Transaction, ctx: OperationContext): Promise<void> {
    const { identity, schema } = this.#store.database;
    if (clusterId === null || clusterId === String(identity.id)) return;
    // After a failover, the store learns the new ID from its next response.
    await ctx.raceKeepingAlive(this.#table.routes(ctx));
    if (clusterId !== String(identity.id)) throw otherDatabase(what, schema.id);
  }

  /** Calls a SQL function on the user's connection. Parameters and result are text, which every driver leaves as it is. */
  async #select({ what, client }: Call, name: string, values: string[]): Promise<unknown> {
    const { id: schema } = this.#store.database.schema;
    const parameters = values.map((_, at) => `$${at + 1}`).join(", ");
    let result: unknown;
    try {
      result = await client.query(`SELECT coalesce(to_json(${schema}.${name}(${parameters}))::text, 'null')`, values);
    } catch (error) {
      throw explain(what, schema, error);
    }
    const json = firstValueOf(result);
    if (typeof json === "string") return JSON.parse(json);
    throw invalidArgument(`${what}: client.query() returned no rows: make it resolve to { rows }, or to the rows`);
  }
}

/** Returns the task ID or deduplication ID, and the ID of a message that has the latter. Each is empty if there is none. */
function idsOf(
  { what, kind, name }: Call,
  { uniqueKey, puts }: StagedWrite,
  prefix: ByteString,
): { readonly itemId: string; readonly messageId: string } {
  const { records } = new TaskKeys(prefix);
  const put = puts.find(({ key }) => (kind === "task" ? key.startsWith(records) : key === uniqueKey));
  const itemId = put === undefined ? "" : textOfPart(put.key.slice(put.key.lastIndexOf("/") + 1));
  const unstorable = [name, itemId].find((text) => text.includes("\0"));
  if (unstorable !== undefined) {
    throw invalidArgument(`${what}: PostgreSQL cannot store the NUL character in ${describe(unstorable)}: remove it`);
  }
  return { itemId, messageId: kind === "task" ? "" : (put?.value ?? "") };
}

/** Other errors stay as they are, so that the application can recognize those after which it repeats a transaction. */
function explain(what: string, schema: string, error: unknown): unknown {
  const state = sqlStateIn(error);
  if (state === "3F000" || state === "42883") return otherDatabase(what, schema, error);
  if (state !== "42501") return error;
  const remedy = "grant it USAGE, INSERT on inbox, and SELECT on inbox, kv and server_start";
  return permissionDenied(`${what}: the connection's role may not use the schema ${schema}: ${remedy}`, error);
}

function otherDatabase(what: string, schema: string, cause?: unknown): QuorateError {
  const problem = `is not to the database in which this client uses the schema ${schema}`;
  return unusable(what, problem, "connect both to the same database", cause);
}

function unusable(what: string, problem: string, remedy: string, cause?: unknown): QuorateError {
  const message = `${what}: the connection ${problem}: ${remedy}`;
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause });
}

function base64(bytes: ByteString): string {
  return Buffer.from(bytes, "latin1").toString("base64");
}
