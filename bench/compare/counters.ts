/** The counter workloads. All clients run in this process, each with its own connection. */

import { Redis } from "ioredis";
import pg from "pg";
import type * as postgres from "../../src/backends/postgres/index.ts";
import type { Quorate } from "../../src/index.ts";
import { PostgresServer } from "../../test/support/postgres-server.ts";
import { entryUrl } from "../../test/upgrades/releases.ts";
import { closedLoop, type Processes, startQuorate, startQuorateOrEtcd, startRedis } from "./servers.ts";
import type { Run, Setup, Workload } from "./workload.ts";

const NAME = "bench";
const CLIENTS = 8;

type Measure = (seconds: number) => Promise<Run>;

function times<T>(count: number, create: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => create(index));
}

async function connectAll({ resources }: Setup, count: number, connect: () => Promise<Quorate>): Promise<Quorate[]> {
  const clients: Quorate[] = [];
  while (clients.length < count) clients.push(resources.use(await connect()));
  return clients;
}

/** Measures `add()`, and counts the reads and transactions that it sends. */
function additions(servers: Processes, clients: readonly Quorate[], callersEach = 1): Measure {
  let [requests, adds] = [0, 0];
  const counted =
    <Args extends unknown[], Result>(send: (...args: Args) => Result) =>
    (...args: Args): Result => {
      requests++;
      return send(...args);
    };
  const callers = clients.flatMap((q) => {
    const { store } = q;
    store.range = counted(store.range.bind(store));
    store.txn = counted(store.txn.bind(store));
    const counter = q.counter(NAME);
    return times(callersEach, () => () => {
      adds++;
      return counter.add();
    });
  });
  return async (seconds) => {
    [requests, adds] = [0, 0];
    return { ...(await closedLoop(servers, callers, seconds)), requests: requests / adds };
  };
}

/** Sends `INCR`. The concurrent calls of one client share round trips. */
async function onRedis(setup: Setup, clients: number, callersEach: number): Promise<Measure> {
  const redis = await startRedis(setup);
  const connected = times(clients, () => new Redis(redis.url, { enableAutoPipelining: callersEach > 1 }));
  for (const client of connected) setup.resources.defer(() => client.disconnect());
  const callers = connected.flatMap((client) => times(callersEach, () => () => client.incr(NAME)));
  return (seconds) => closedLoop([redis.process], callers, seconds);
}

function besideRedis(size: number, clients: number, callersEach: number): Workload["open"] {
  return async (setup) => {
    if (setup.isPeer) return await onRedis(setup, clients, callersEach);
    const { endpoints, members } = await startQuorate(setup, { size });
    return additions(
      members,
      await connectAll(setup, clients, () => setup.build.library.connect(endpoints)),
      callersEach,
    );
  };
}

/** Our client runs on both. */
const besideEtcd: Workload["open"] = async (setup) => {
  const { endpoints, members } = await startQuorateOrEtcd(setup);
  return additions(members, await connectAll(setup, CLIENTS, () => setup.build.library.connect(endpoints)));
};

/** An exact addition is at least one durable write, so a put is its limit. */
const besidePuts: Workload["open"] = async (setup) => {
  const { endpoints, members } = await startQuorate(setup);
  const clients = await connectAll(setup, CLIENTS, () => setup.build.library.connect(endpoints));
  if (!setup.isPeer) return additions(members, clients);
  const callers = clients.map((q, index) => () => q.kv.put(`${NAME}/${index}`, "1"));
  return (seconds) => closedLoop(members, callers, seconds);
};

/** The server's CPU time is not measured, and shows as 0. */
const besideUpdate: Workload["open"] = async (setup) => {
  const { resources, build } = setup;
  const server = resources.adopt(await PostgresServer.start(), (started) => started.stop());
  if (!setup.isPeer) {
    const { connect } = (await import(entryUrl(build.directory, "./postgres"))) as typeof postgres;
    return additions([], await connectAll(setup, CLIENTS, () => connect(server.connectionString)));
  }
  await server.query(
    "create table counters (name text primary key, value bigint); insert into counters values ('c', 0)",
  );
  const clients = times(CLIENTS, () => new pg.Client(server.connectionString));
  for (const client of clients) {
    await client.connect();
    resources.defer(() => client.end());
  }
  const update = { name: "add", text: "update counters set value = value + 1 where name = 'c' returning value" };
  const callers = clients.map((client) => () => client.query(update));
  return (seconds) => closedLoop([], callers, seconds);
};

const ROWS: readonly Omit<Workload, "unit">[] = [
  { id: "counter-puts", name: "Counter, 8 clients, against bare puts", peer: "puts", target: 0.5, open: besidePuts },
  { id: "counter-1", name: "Counter, 8 clients, one member", peer: "ioredis", open: besideRedis(1, CLIENTS, 1) },
  { id: "counter-3", name: "Counter, 8 clients, three members", peer: "etcd", open: besideEtcd },
  {
    id: "counter-postgres",
    name: "Counter, 8 clients, PostgreSQL",
    peer: "UPDATE",
    optional: true,
    open: besideUpdate,
  },
  { id: "counter-callers", name: "Counter, 64 callers of one client", peer: "ioredis", open: besideRedis(3, 1, 64) },
];

export const counterWorkloads: readonly Workload[] = ROWS.map((row) => ({ ...row, unit: "/s" }));
