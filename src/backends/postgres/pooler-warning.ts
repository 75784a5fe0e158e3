import { logOf } from "../../shared/arguments/warning.ts";
import type { PostgresStore } from "./store/postgres-store.ts";

const WARN_AFTER_MS = 3_000;

/** Warns unless it is disposed of soon. For work on Quorate's connections that the user's open transaction waits for. */
export function warnIfStarved({ clock, database }: PostgresStore, what: string): Disposable {
  const timer = clock.after(WARN_AFTER_MS, () => {
    if (database.isDirect) return;
    const problem = `${what} has waited ${WARN_AFTER_MS} ms for a query on one of Quorate's own connections`;
    const remedy = `if your open transactions fill the pool of a pooler such as PgBouncer, enlarge that pool, lower the concurrency, or connect Quorate through a pool of its own`;
    logOf(clock).warnOnce(`${problem}; ${remedy}`, "QUORATE_POOL_WAIT", problem);
  });
  return { [Symbol.dispose]: () => timer.cancel() };
}
