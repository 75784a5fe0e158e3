/** Fences a user's SQL transaction with the keys of held locks, tasks and messages. */

import { messageOf } from "../../client/context/error-message.ts";
import { Hold } from "../../client/coordination/hold.ts";
import { MultiHold } from "../../client/coordination/multi-lock.ts";
import { fenced } from "../../client/session/errors.ts";
import { canGuard } from "../../client/session/holder-callbacks.ts";
import type { Clock } from "../../environment.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { describe } from "../../shared/arguments/describe.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { Delivery } from "../../work/queue/delivery/delivery.ts";
import { Attempt } from "../../work/tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../work/tasks/worker/attempt/handler-context.ts";
import { Binding, type BoundSql, FAILED, failIf, notInTransaction, otherDatabase, unusable } from "./binding.ts";
import type { Statement } from "./connection/database.ts";
import { callDenied } from "./connection/denials.ts";
import { warnIfStarved } from "./pooler-warning.ts";
import { CHECKED, GUARD_RAISED, HELD, TRANSACTION_MARK } from "./sql/protocol.ts";
import { driverOf, firstValueOf, type SqlClient, sqlStateIn } from "./sql-client.ts";
import { guardedKey } from "./store/guards.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

const CHECK_GUARDS: Statement = { name: "check_guards", isWrite: false };
/** The largest value of a timeout in PostgreSQL. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
/** The results of a statement that has not called `guard`. */
const [DEFERRED, UNBOUND] = ["deferred", "unbound"];
const EXPECTED =
  "a lock, permit or leadership from acquire() or campaign(), a task handler's context, or a queue message";

type HeldKey = Pick<Hold, "what" | "key" | "fence" | "session" | "held">;

/** What `tx.complete` records with its guard. */
interface Recording {
  readonly hexLock: string;
  readonly hexKeys: string;
  readonly onTransaction: (id: string) => void;
}

/** See `InTransaction.guard`. */
export async function guard(store: PostgresStore, client: SqlClient, held: readonly unknown[]): Promise<void> {
  const what = "tx.guard";
  using binding = new Binding(client);
  try {
    if (held.length === 0) throw invalidArgument(`${what}: an empty guard would allow every write: pass ${EXPECTED}`);
    const keys = new GuardedKeys(store, what, held);
    const found = (await keys.lock(binding)) ? CHECKED.held : await keys.check();
    keys.assertHeld();
    if (found === CHECKED.lost) throw fenced(keys.description);
    if (found === CHECKED.notGuardedHere) throw await keys.notLocked(binding);
  } catch (error) {
    await binding.fail();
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

function claimOf(delivery: Delivery, isRunning: () => boolean, what = `the message ${delivery.messageId}`): HeldKey {
  const claim = delivery.claim;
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

/** The keys that one call guards. */
export class GuardedKeys {
  readonly #store: PostgresStore;
  readonly #what: string;
  readonly #keys: readonly HeldKey[];
  readonly #list: string;

  /** @throws QuorateError `INVALID_ARGUMENT`, `FENCED` */
  constructor(store: PostgresStore, what: string, held: readonly unknown[]) {
    this.#store = store;
    this.#what = what;
    this.#keys = held.flatMap((each) => keysOf(attemptOf(each)));
    this.assertHeld();
    for (const key of this.#keys) {
      if ((key.session.store as Partial<PostgresStore>).database?.identity.id === store.database.identity.id) continue;
      throw invalidArgument(`${what}: ${key.what} is from another store or schema: acquire it with the same client`);
    }
    this.#list = this.#keys.map(({ key, fence }) => guardedKey(key, Number(fence))).join(" ");
  }

  get description(): string {
    const names = this.#keys.map(({ what }) => what);
    return names.length > 10 ? `${names[0]} or one of ${names.length - 1} others` : names.join(" and ");
  }

  assertHeld(): void {
    const lost = this.#keys.find((key) => !canGuard(key));
    if (lost !== undefined) throw fenced(lost.what);
  }

  /** Locks the keys in the user's transaction. Returns whether that could also prove that they are held. */
  async lock(binding: Binding, recording?: Recording): Promise<boolean> {
    listenForErrors(this.#store.clock, driverOf(binding.client));
    try {
      return (await this.#lock(binding, recording)) === HELD;
    } catch (error) {
      // After a failover, the store's next call ends the sessions of the old history.
      if (sqlStateIn(error) === GUARD_RAISED.otherCluster) await this.check();
      this.assertHeld();
      throw explain(this.#what, error, this.#store.database.schema.id);
    }
  }

  /**
   * A statement that finds a transaction ID follows a write, and so is in a transaction block. Without an ID it might
   * commit by itself, and leaves the work to a second statement.
   */
  async #lock(binding: Binding, recording: Recording | undefined): Promise<string | undefined> {
    const { database, guards } = this.#store;
    const { id: s } = database.schema;
    const idleMs = Math.ceil(guards.timeoutMs + Math.max(...this.#keys.map(({ session }) => session.ttlMs)));
    const values = [this.#list, String(database.identity.id), guards.role, String(Math.min(idleMs, MAX_TIMEOUT_MS))];
    let [work, deferred] = [`${s}.guard($1, $2, $3, $4)`, `'${DEFERRED}'`];
    if (recording !== undefined) {
      const id = "CASE WHEN NOT pg_is_in_recovery() THEN pg_current_xact_id() END";
      work = `concat_ws(' ', ${work}, ${id}, ${s}.complete($5, $6))`;
      deferred = `concat_ws(' ', ${deferred}, ${id})`;
      values.push(recording.hexLock, recording.hexKeys);
    }
    const run = async (sql: BoundSql): Promise<string[]> => {
      const value = firstValueOf(await binding.query(this.#what, sql, values));
      return typeof value === "string" ? value.split(" ") : [];
    };
    const [first, id] = await run(
      (setting, token) => `SELECT CASE set_config('${TRANSACTION_MARK}', 'on', true)
        || set_config(${setting}, ${token} || (pg_current_xact_id_if_assigned() IS NOT NULL)::text, true)
        WHEN 'on' || ${token} || 'true' THEN ${work} ELSE ${deferred} END`,
    );
    if (id !== undefined) recording?.onTransaction(id);
    if (first !== undefined && first !== DEFERRED) return first;
    // A client that returns no rows can report only errors.
    const unbound = first === undefined ? failIf("pg_backend_pid() > 0") : `'${UNBOUND}'`;
    const [second] = await run(
      (setting, token) => `SELECT CASE current_setting(${setting}, true)
        WHEN ${token} || 'false' THEN ${work} WHEN ${token} || 'true' THEN '' ELSE ${unbound} END`,
    );
    if (second === UNBOUND) throw notInTransaction(this.#what);
    return second;
  }

  /** Asks the store about the keys and their locks. Returns one of `CHECKED`. */
  async check(): Promise<number> {
    using _warning = warnIfStarved(this.#store, this.#what);
    return (await this.#store.call(`guard of ${this.description}`, CHECK_GUARDS, [this.#list])).body.int();
  }

  /** Fails a transaction whose locks the store cannot see, and returns the reason. */
  async notLocked(binding: Binding): Promise<unknown> {
    const isOpen = await binding.fail();
    // This is no misuse, so the task may be retried. After a crash, `pg_xact_status` cannot confirm the rollback.
    if (binding.connectionError !== undefined) return binding.connectionError;
    return isOpen ? otherDatabase(this.#what, this.#store.database.schema.id) : notInTransaction(this.#what);
  }
}

function explain(what: string, error: unknown, schema: string): unknown {
  switch (sqlStateIn(error) ?? "") {
    case FAILED:
      return notInTransaction(what, error);
    case GUARD_RAISED.standby:
      return unusable(what, "is on a standby", "run the transaction on the primary", error);
    case GUARD_RAISED.otherCluster:
    case "3F000":
    case "42883":
      return otherDatabase(what, schema, error);
    case "42501":
      return callDenied(what, what === "tx.guard" ? "guard" : "complete", schema, error);
    default:
      return error;
  }
}

interface Emitter {
  on(event: "error", listener: (error: unknown) => void): unknown;
  listenerCount(event: "error"): number;
}

const listenedTo = new WeakSet<object>();

/** `pg` emits an error when its backend is terminated. Without a listener, that would end the process. */
function listenForErrors(clock: Clock, client: Partial<Emitter>): void {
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
