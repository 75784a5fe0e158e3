/** Fences a user's SQL transaction with the keys of held locks, tasks and messages. */

import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { describe } from "../../../shared/arguments/describe.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { messageOf } from "../../context/error-message.ts";
import { Hold } from "../../coordination/hold.ts";
import { MultiHold } from "../../coordination/multi-lock.ts";
import { permissionDenied } from "../../drivers/errors.ts";
import { fenced } from "../../session/errors.ts";
import { builtIn } from "../../work/added-members.ts";
import { Delivery } from "../../work/queue/delivery.ts";
import { Attempt } from "../../work/tasks/worker/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/handler-context.ts";
import type { Statement } from "./connection/database.ts";
import { CHECKED, GUARD_RAISED, HELD, TRANSACTION_MARK } from "./sql/guard.ts";
import { firstValueOf, type SqlClient, sqlStateIn } from "./sql-client.ts";
import { guardedKey } from "./store/guards.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

const CHECK_GUARDS: Statement = { name: "check_guards", isWrite: false };
/** The largest value of a timeout in PostgreSQL. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
const EXPECTED =
  "a lock, permit or leadership from acquire() or campaign(), a task handler's context, or a queue message";

type HeldKey = Pick<Hold, "what" | "key" | "fence" | "session" | "held">;

/** See `InTransaction.guard`. */
export function guard(store: PostgresStore, client: SqlClient, held: readonly unknown[]): Promise<void> {
  return failingTransaction(store, client, async () => {
    if (held.length === 0) throw invalidArgument(`tx.guard: an empty guard would allow every write: pass ${EXPECTED}`);
    await lockAndCheck(
      store,
      client,
      held.flatMap((each) => keysOf(attemptOf(each))),
    );
  });
}

/** Runs `work`, and keeps the transaction from committing if that throws. */
export async function failingTransaction(
  store: PostgresStore,
  client: SqlClient,
  work: () => Promise<void>,
): Promise<void> {
  try {
    await work();
  } catch (error) {
    // After any error, COMMIT rolls back. So the transaction is safe even if the application catches this one.
    try {
      await client.query(`SELECT ${store.database.schema.id}.fail_guard()`, []);
    } catch {
      // Expected.
    }
    throw error;
  }
}

function keysOf(value: unknown): readonly HeldKey[] {
  if (value instanceof Hold) return [value];
  if (value instanceof MultiHold) return [...value.locks.values()];
  if (value instanceof Delivery) return [claimOf(value, () => true)];
  if (value instanceof Attempt) {
    return [claimOf(value.delivery, () => value.reason === null, `task ${JSON.stringify(value.id)}`)];
  }
  const hint = value instanceof Promise ? "await it" : `pass ${EXPECTED}`;
  throw invalidArgument(`tx.guard: cannot guard ${describe(value)}: ${hint}`);
}

function claimOf(
  delivery: Delivery,
  isRunning: () => boolean,
  what = `the message ${builtIn(delivery, "messageId")}`,
): HeldKey {
  const claim = builtIn(delivery, "claim");
  claim.isGuarded = true;
  const { key, session } = claim;
  return {
    what,
    key,
    fence: BigInt(claim.fence),
    session,
    get held() {
      return delivery.held && isRunning();
    },
  };
}

async function lockAndCheck(store: PostgresStore, client: SqlClient, keys: readonly HeldKey[]): Promise<void> {
  const { schema, identity } = store.database;
  const what =
    keys.length > 10
      ? `${keys[0]?.what} or one of ${keys.length - 1} others`
      : keys.map((key) => key.what).join(" and ");
  const assertHeld = (): void => {
    const lost = keys.find(({ held }) => !held);
    if (lost !== undefined) throw fenced(lost.what);
  };
  assertHeld();
  for (const key of keys) {
    if ((key.session.store as Partial<PostgresStore>).database?.identity.id === identity.id) continue;
    throw invalidArgument(`tx.guard: ${key.what} is from another store or schema: acquire it with the same client`);
  }
  const list = keys.map(({ key, fence }) => guardedKey(key, Number(fence))).join(" ");
  const check = async (): Promise<number> => (await store.call(`guard of ${what}`, CHECK_GUARDS, [list])).body.int();
  const idleMs = Math.ceil(store.guards.timeoutMs + Math.max(...keys.map(({ session }) => session.ttlMs)));
  const values = [list, String(identity.id), store.guards.role, String(Math.min(idleMs, MAX_TIMEOUT_MS))];
  listenForErrors(store.clock, client);
  let result: unknown;
  try {
    await client.query(`SELECT set_config('${TRANSACTION_MARK}', 'on', true)`, []);
    result = await client.query(`SELECT ${schema.id}.guard($1, $2, $3, $4)`, values);
  } catch (error) {
    // After a failover, the store's next call ends the sessions of the old history.
    if (sqlStateIn(error) === GUARD_RAISED.otherCluster) await check();
    assertHeld();
    throw explain(error, schema.id);
  }
  const found = firstValueOf(result) === HELD ? CHECKED.held : await check();
  assertHeld();
  if (found === CHECKED.lost) throw fenced(what);
  if (found === CHECKED.notGuardedHere) throw otherDatabase(schema.id);
}

function explain(error: unknown, schema: string): unknown {
  switch (sqlStateIn(error) ?? "") {
    case GUARD_RAISED.noTransaction:
      return unusable("is not in a transaction", "run BEGIN first, on one connection such as pool.connect()'s", error);
    case GUARD_RAISED.standby:
      return unusable("is on a standby", "run the transaction on the primary", error);
    case GUARD_RAISED.otherCluster:
    case "3F000":
    case "42883":
      return otherDatabase(schema, error);
    case "42501":
      return permissionDenied(
        `tx.guard: the connection's role may not use the schema ${schema}: grant it USAGE`,
        error,
      );
    default:
      return error;
  }
}

function otherDatabase(schema: string, cause?: unknown): QuorateError {
  const remedy = "connect both to the same database, or check the lock's fence yourself";
  return unusable(`is not to the database in which this client uses the schema ${schema}`, remedy, cause);
}

function unusable(problem: string, remedy: string, cause: unknown): QuorateError {
  const message = `tx.guard: the connection ${problem}: ${remedy}`;
  return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause });
}

interface Emitter {
  on(event: "error", listener: (error: unknown) => void): unknown;
  listenerCount(event: "error"): number;
}

const listenedTo = new WeakSet<object>();

/** `pg` emits an error when its backend is terminated. Without a listener, that would end the process. */
function listenForErrors(clock: Clock, client: SqlClient & Partial<Emitter>): void {
  if (listenedTo.has(client) || typeof client.on !== "function" || typeof client.listenerCount !== "function") return;
  listenedTo.add(client);
  let isReported = false;
  client.on("error", (error) => {
    if (isReported || client.listenerCount?.("error") !== 1) return;
    isReported = true;
    logOf(clock).warn(
      `a connection that was passed to q.inTransaction has failed: ${messageOf(error)}`,
      "QUORATE_POSTGRES",
    );
  });
}
