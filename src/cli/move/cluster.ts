/** Connects to a cluster that is the source or the target of a move. */
import type { Store } from "../../client/connection/store.ts";
import type { Admin } from "../backup/admin.ts";
import { ClusterClient } from "../client/client.ts";
import { openQuorate } from "../client-options.ts";
import type { Connection } from "../client-settings.ts";

export interface Cluster extends Admin {
  readonly store: Store;
}

export async function withCluster<T>(
  connection: Connection,
  warn: Admin["warn"],
  run: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  await using q = await openQuorate(connection);
  const client = new ClusterClient(connection);
  try {
    return await run({ client, store: q.store, warn });
  } finally {
    client.close();
  }
}
