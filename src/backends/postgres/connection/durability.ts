/** Finds out which failures the server's settings let fencing tokens and locks survive. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { PostgresStore } from "../store/postgres-store.ts";
import { sqlStateOf } from "./errors.ts";
import type { Connection } from "./pg.ts";

const REFRESH_MS = 10_000;

/** The capabilities that depend on the server's settings. */
export interface Durability {
  readonly fenceSurvivesRestart: boolean;
  readonly fenceSurvivesFailover: boolean;
}

export async function readDurability(connection: Connection): Promise<Durability> {
  const [[fsync, standbyNames] = []] = await connection.query(
    "SELECT current_setting('fsync'), current_setting('synchronous_standby_names')",
  );
  const standbys = fsync === "on" && standbyNames ? await countStandbys(connection) : 0;
  return durabilityOf(fsync === "on", standbyNames ?? "", standbys);
}

export function durabilityOf(hasFsync: boolean, standbyNames: string, standbys: number): Durability {
  return {
    fenceSurvivesRestart: hasFsync,
    fenceSurvivesFailover: hasFsync && standbyNames !== "" && waitsForAll(standbyNames, standbys),
  };
}

/**
 * Whether a commit waits for every standby that is named or connected. With `ANY 1 (a, b)`, or with an asynchronous
 * standby beside a synchronous one, a failover may promote a server that lacks acknowledged writes.
 */
export function waitsForAll(standbyNames: string, connected: number): boolean {
  const [, required = "1", list = standbyNames] =
    /^\s*(?:(?:first|any)\s+)?(\d+)\s*\((.*)\)\s*$/is.exec(standbyNames) ?? [];
  const named = list.match(/"(?:[^"]|"")*"|[^\s,]+/g) ?? [];
  return Number(required) >= Math.max(named.filter((name) => name !== "*").length, connected);
}

/** Uses only columns that every role may see. A logical replication client is connected to a database. */
export const COUNT_STANDBYS =
  "SELECT count(*) FROM pg_stat_replication JOIN pg_stat_activity a USING (pid) WHERE a.datid IS NULL";

async function countStandbys(connection: Connection): Promise<number> {
  try {
    const [[count] = []] = await connection.query(COUNT_STANDBYS);
    return Number(count);
  } catch (error) {
    if (sqlStateOf(error) === "42501") return Number.POSITIVE_INFINITY;
    throw error;
  }
}

/** Reports the durability regularly while the client is active, and after a failover. */
export function followDurability(store: PostgresStore, report: (found: Partial<Durability>) => void): void {
  const { database, clock } = store;
  const refresh = async (): Promise<number> => {
    using ctx = new OperationContext(clock, { timeoutMs: REFRESH_MS });
    // The store reports outages.
    await database.pool.use(ctx, readDurability).then(report, () => undefined);
    return REFRESH_MS;
  };
  void store.maintenance.repeat("the check of durability", REFRESH_MS, refresh, REFRESH_MS);
  database.identity.onChange(() => {
    // A promoted server often has no standby yet.
    report({ fenceSurvivesFailover: false });
    void outsideTrace(() => refresh());
  });
}
