/** Adapters from the transactions of ORMs to `SqlClient`. They describe each library by its shape, and import none. */
import { invalidArgument } from "../../shared/arguments/check.ts";
import { endsOn, notInTransaction } from "./binding.ts";
import { DRIVER, type SqlClient } from "./sql-client.ts";

/** The argument of the callback of Drizzle's `db.transaction()`. */
export interface DrizzleTransaction {
  execute(query: never): PromiseLike<unknown>;
  rollback(): unknown;
}

/** The export `sql` of `drizzle-orm`. */
export interface DrizzleSql {
  raw(text: string): unknown;
  param(value: string): unknown;
  join(chunks: never): unknown;
}

/** Kysely's `Transaction` or `ControlledTransaction`. */
export interface KyselyTransaction {
  readonly isTransaction: true;
  executeQuery(query: never): PromiseLike<unknown>;
}

/** The argument of the callback of Prisma's `$transaction()`. */
export interface PrismaTransaction {
  $queryRawUnsafe(text: string, ...values: string[]): PromiseLike<unknown>;
  /** Only the database object has it. */
  readonly $connect?: never;
}

/** A transaction has one adapter, because calls are ordered and counted for each `SqlClient`. */
const adapters = new WeakMap<object, SqlClient>();

/**
 * Adapts a Drizzle transaction on `pg` or `postgres.js`: `q.inTransaction(fromDrizzle(trx, sql))`.
 * Call it first in the transaction: on `pg`, only an adapter that was made before the end refuses later calls.
 * @param sql the export of `drizzle-orm`
 * @throws QuorateError `INVALID_ARGUMENT` for the database object
 */
export function fromDrizzle(trx: DrizzleTransaction, sql: DrizzleSql): SqlClient {
  if (!hasMethods(trx, "execute", "rollback")) throw notATransaction("fromDrizzle", "db.transaction()");
  if (!hasMethods(sql, "raw", "param", "join")) {
    throw invalidArgument(
      'fromDrizzle: the second argument is not sql: import { sql } from "drizzle-orm", and pass it',
    );
  }
  return adapterOf(trx, () => {
    // On `pg`, Drizzle would send a statement after the transaction, on a connection that may serve another.
    const driver = (trx as { readonly session?: { readonly client?: object } }).session?.client ?? {};
    const ends = endsOn(driver);
    const endsBefore = ends.count;
    return {
      [DRIVER]: driver,
      async query(text, values) {
        if (ends.count !== endsBefore) throw notInTransaction("fromDrizzle");
        // Drizzle writes a placeholder for each value that it binds. The text has its own, so these go in a comment.
        const chunks = [sql.raw(`${text} /* `), ...values.map((value) => sql.param(value)), sql.raw(" */")];
        return await trx.execute(sql.join(chunks as never) as never);
      },
    };
  });
}

/**
 * Adapts a Kysely transaction: `q.inTransaction(fromKysely(trx))`.
 * @throws QuorateError `INVALID_ARGUMENT` for the database object
 */
export function fromKysely(trx: KyselyTransaction): SqlClient {
  if (!hasMethods(trx, "executeQuery") || !trx.isTransaction) {
    throw notATransaction("fromKysely", "db.transaction().execute()");
  }
  return adapterOf(trx, () => ({
    query(sql, parameters) {
      // The result of `CompiledQuery.raw`.
      const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
      return trx.executeQuery({ sql, parameters, query, queryId: { queryId: crypto.randomUUID() } } as never);
    },
  }));
}

/**
 * Adapts an interactive Prisma transaction: `q.inTransaction(fromPrisma(trx))`.
 * @throws QuorateError `INVALID_ARGUMENT` for the database object
 */
export function fromPrisma(trx: PrismaTransaction): SqlClient {
  if (!hasMethods(trx, "$queryRawUnsafe") || hasMethods(trx, "$connect")) {
    throw notATransaction("fromPrisma", "db.$transaction()");
  }
  return adapterOf(trx, () => ({ query: (text, values) => trx.$queryRawUnsafe(text, ...values) }));
}

function adapterOf(trx: object, create: () => SqlClient): SqlClient {
  const adapter = adapters.get(trx) ?? create();
  adapters.set(trx, adapter);
  return adapter;
}

function hasMethods(value: unknown, ...names: readonly string[]): boolean {
  return names.every((name) => typeof Reflect.get(Object(value) as object, name) === "function");
}

/** The value is not quoted, because a database object holds a password. */
function notATransaction(call: string, begin: string): Error {
  const remedy = `pass the argument of the callback of ${begin}, and not the database object`;
  return invalidArgument(`${call}: trx is not a transaction: ${remedy}`);
}
