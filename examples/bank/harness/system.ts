/** Starts the bank's processes. The gateway, the page and the dashboard run in this one. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { flushCompileCache } from "node:module";
import type { AddressInfo } from "node:net";
import { connect, nodeListener, type Quorate } from "quorate";
import { createDashboard } from "quorate/dashboard";
import { configureMembers } from "../../methods/support/cluster.ts";
import type { Demo } from "../../methods/support/demo.ts";
import { allReady, Supervised, say } from "../../methods/support/supervised.ts";
import { createGateway } from "../app/gateway.ts";
import type { Settings } from "../app/instance.ts";
import { SERVICES, type Service } from "../app/model.ts";
import { openBooks, readBalances } from "./balances.ts";
import { createSite } from "./site.ts";
import { createDatabase } from "./storage.ts";

export type Kind = "instance" | "member" | "store";

export interface System {
  readonly q: Quorate;
  readonly url: string;
  readonly dashboard: string;
  readonly cluster: readonly string[];
  readonly storage: Readonly<Record<Service, string>>;
  readonly processes: Readonly<Record<Kind, Supervised[]>>;
}

export async function startSystem(demo: Demo, engine: string, postgres: string | undefined): Promise<System> {
  const processes: System["processes"] = { instance: [], member: [], store: [] };
  // The other processes reuse what this one has compiled.
  flushCompileCache();

  async function startMembers(kind: Kind, names: readonly string[]): Promise<string[]> {
    const members = await configureMembers(demo, names, engine);
    for (const options of members)
      processes[kind].push(new Supervised(demo, options.name, ["methods/processes/member", JSON.stringify(options)]));
    return members.flatMap(({ listenClientUrls }) => listenClientUrls);
  }

  async function startStorage(service: Service): Promise<string> {
    if (postgres !== undefined) return await createDatabase(demo, postgres, service);
    const [url = ""] = await startMembers("store", [`${service}-store`]);
    return url;
  }

  const storage = { east: await startStorage("east"), west: await startStorage("west") };
  const cluster = await startMembers("member", ["member-1", "member-2", "member-3"]);
  say(`step 1 of 2: starting the cluster${postgres === undefined ? " and the stores" : ""}`);
  await allReady([...processes.store, ...processes.member]);

  const secret = randomUUID();
  for (const service of SERVICES) {
    for (const name of [`${service}-1`, `${service}-2`]) {
      const settings: Settings = { name, service, cluster, storageUrl: storage[service], secret };
      const variables = { BANK_SETTINGS: JSON.stringify(settings) };
      processes.instance.push(new Supervised(demo, name, ["bank/harness/instance-process"], variables));
    }
  }
  say("step 2 of 2: starting the services");
  await allReady(processes.instance);

  const q = await connect(cluster, { connectTimeoutMs: 60_000 });
  const gateway = await listen(createGateway(q));
  const dashboard = await listen(createServer(createDashboard({ client: q })));
  const books = { east: await openBooks(storage.east), west: await openBooks(storage.west) };
  const site = createSite({ gateway, dashboard, processes, balances: () => readBalances(books) });
  const url = await listen(createServer(nodeListener(site)));
  return { q, url, dashboard, cluster, storage, processes };
}

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
