/** Reads the status of the members, or of the database server, and times a read. */
import type { DatabaseStatus } from "../client/connection/store.ts";
import { QuorateError } from "../errors.ts";
import type { ClusterStatus, RemoteStore, Store } from "../index.ts";
import { invalidArgument } from "../shared/arguments/check.ts";
import type { CheckContext } from "./context.ts";

export interface ClusterView extends ClusterStatus {
  /** The duration of one linearizable read, or null if it failed. */
  readonly readMs: number | null;
  /** The IDs of the members that respond but know no leader, as in an election or when cut off from their peers. */
  readonly leaderless?: readonly string[];
  /** Set if the store is kept in a database server. It then has no members. */
  readonly database?: DatabaseStatus;
}

const PROBE_TIMEOUT_MS = 1_000;
/** Shorter than the request's timeout, so that the page shows the cause of an outage. */
const STATUS_TIMEOUT_MS = 5_000;

export async function readCluster(context: CheckContext): Promise<ClusterView> {
  const store: Store & Partial<Pick<RemoteStore, "clusterStatus">> = context.q.store;
  if (store.databaseServer !== undefined) {
    const database = await store.databaseServer.status({ ...context.call, timeoutMs: STATUS_TIMEOUT_MS });
    return { leader: null, members: [], database, readMs: await timeRead(context) };
  }
  if (store.clusterStatus === undefined)
    throw invalidArgument("this store does not report cluster status: use a client from connect() or start()");
  const readMs = await timeRead(context);
  const cluster = await store.clusterStatus({ ...context.call, timeoutMs: STATUS_TIMEOUT_MS });
  const leaderless = cluster.members.filter(({ status, error }) =>
    cluster.withoutLogin ? error === null : status?.errors.some((text) => text.includes("no leader")),
  );
  return { ...cluster, readMs, leaderless: leaderless.map(({ id }) => id) };
}

async function timeRead({ q, call }: CheckContext): Promise<number | null> {
  const start = performance.now();
  try {
    await q.kv.count("health", { ...call, timeoutMs: PROBE_TIMEOUT_MS });
    return performance.now() - start;
  } catch (error) {
    if (error instanceof QuorateError && error.code !== "UNAUTHENTICATED") return null;
    throw error;
  }
}
