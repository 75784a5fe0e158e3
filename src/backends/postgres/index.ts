/** `quorate/postgres`: the whole library on PostgreSQL. */

import { QUORATE } from "../../api/quorate.ts";
import { checkOptions, pick } from "../../shared/arguments/check.ts";
import { PostgresQuorate } from "./client.ts";
import type { PostgresTarget } from "./connection/target.ts";
import { openStore } from "./open-store.ts";
import { POSTGRES_OPTIONS, type PostgresOptions } from "./options.ts";

export type { TlsOptions } from "../../client/connection/grpc/options.ts";
export * from "../../client/drivers/public.ts";
export type { TransactionMessageOptions } from "../../work/tasks/sending-tasks.ts";
export type { PostgresQuorate } from "./client.ts";
export type { PostgresPoolLike, PostgresTarget } from "./connection/target.ts";
export type { Guardable, InTransaction } from "./in-transaction.ts";
export type { PostgresOptions } from "./options.ts";
export type { DrizzleSql, DrizzleTransaction, KyselyTransaction, PrismaTransaction } from "./orms.ts";
export { fromDrizzle, fromKysely, fromPrisma } from "./orms.ts";
export type { SqlClient } from "./sql-client.ts";

/**
 * Connects to PostgreSQL 14 or newer, and creates Quorate's schema if it is missing. Needs the package `pg`.
 * @param target a URL such as `postgres://app@127.0.0.1/shop`, or a `pg.Pool`
 * @throws QuorateError `INVALID_ARGUMENT`, `UNAVAILABLE`, `AUTH_FAILED`, `PERMISSION_DENIED`, `FAILED_PRECONDITION`
 */
export async function connect(target: PostgresTarget, options?: PostgresOptions): Promise<PostgresQuorate> {
  options = checkOptions("connect", options, POSTGRES_OPTIONS);
  const opened = await openStore(target, options);
  await opened.pendingIndex?.start();
  return await new PostgresQuorate(opened, pick(options, QUORATE)).catchUp();
}
