/** Starts hubs that hold a given number of records. They stop when `resources` is disposed. */
import { once } from "node:events";
import { ClusterUnderTest } from "../../test/support/cluster.ts";
import { PostgresServer } from "../../test/support/postgres-server.ts";
import { firstMessage, type Project } from "./project.ts";

/** Quorate's hubs. */
export const HUBS = ["member", "postgres"] as const;
export type HubName = (typeof HUBS)[number];

export interface Hub {
  readonly name: string;
  readonly library: "quorate" | "pouchdb";
  readonly url: string;
}

/** Returns the URL of a new, empty member. */
export async function startMember({ bin }: Project, resources: AsyncDisposableStack): Promise<string> {
  const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate", bin });
  resources.defer(() => cluster.stop());
  return `http://${cluster.member(0).endpoint}`;
}

/** One site writes the records, and its links copy them to the hubs. */
export async function startQuorateHubs(
  project: Project,
  names: readonly HubName[],
  records: number,
  resources: AsyncDisposableStack,
): Promise<Hub[]> {
  const site = { library: "quorate", store: project.newDirectory() } as const;
  await project.run({ ...site, action: "fill", records });
  const hubs: Hub[] = [];
  for (const name of names) {
    const postgres = name === "postgres" ? resources.adopt(await PostgresServer.start(), (each) => each.stop()) : null;
    const url = postgres?.connectionString ?? (await startMember(project, resources));
    await project.run({ ...site, action: "sync", hub: url, records });
    // The server would otherwise do this in the background, during a measurement.
    await postgres?.query("VACUUM ANALYZE");
    await postgres?.query("CHECKPOINT");
    hubs.push({ name: postgres === null ? "one member" : "PostgreSQL", library: "quorate", url });
  }
  return hubs;
}

export async function startPouchDbHub(
  project: Project,
  records: number,
  resources: AsyncDisposableStack,
): Promise<Hub> {
  const child = project.launch("pouchdb-hub", { directory: project.newDirectory() });
  const exited = once(child, "exit");
  resources.defer(async () => {
    if (child.connected) child.disconnect();
    await exited;
  });
  const url = await firstMessage<string>(child, "the hub of PouchDB");
  await project.run({ library: "pouchdb", store: url, action: "fill", records });
  return { name: "PouchDB", library: "pouchdb", url };
}
