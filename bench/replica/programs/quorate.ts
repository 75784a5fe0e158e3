import type * as Postgres from "../../../src/backends/postgres/index.ts";
import type * as Main from "../../../src/index.ts";
import type * as Replicas from "../../../src/integrations/merging/index.ts";
import type { Job, Settings, Site } from "./job.ts";

/** A link retries forever, so a broken one would otherwise hang the benchmark. */
const SYNC_TIMEOUT_MS = 600_000;

export async function openQuorate(job: Job & Settings): Promise<Site> {
  const { modules, store } = job;
  const { connect, start } = (await import(modules.main)) as typeof Main;
  const { replica } = (await import(modules.replica)) as typeof Replicas;
  const usesPostgres = "hub" in job && job.hub.startsWith("postgres:");
  const postgres = usesPostgres ? ((await import(modules.postgres)) as typeof Postgres) : null;
  const q = await (store.startsWith("http:") ? connect(store) : start({ dataDir: store }));
  const shop = replica(q, "bench");
  const map = shop.map("items");
  let link: Replicas.ReplicaLink | undefined;
  const sync = async (hub: string): Promise<void> => {
    link = shop.sync(() => (postgres === null ? connect(hub) : postgres.connect(hub)));
    link.onError((error) => console.error(error.message));
    await link.caughtUp({ timeoutMs: SYNC_TIMEOUT_MS });
  };
  return {
    put: (key, value) => map.put(key, value),
    putAll: (records) => Promise.all(records.map(([key, value]) => map.put(key, value))),
    catchUp: sync,
    sync,
    async count() {
      // The link's periodic checks must not add to the traffic.
      await link?.close();
      let count = 0;
      for await (const { values } of map.range()) count += values.length;
      return count;
    },
    close: () => q.close(),
  };
}
