/** Measures the CPU time per task of Quorate and of a peer, in alternating runs. It counts clients and servers. */

import { fork } from "node:child_process";
import { once } from "node:events";
import { join, resolve } from "node:path";
import { DURABLE, REDIS, RedisServer } from "../../test/backends/redis/server.ts";
import { ClusterUnderTest } from "../../test/support/cluster.ts";
import { POSTGRES, PostgresServer } from "../../test/support/postgres-server.ts";
import { missing } from "../../test/support/programs.ts";
import { entryUrl } from "../../test/upgrades/releases.ts";
import { exitWithUsageError } from "../command-line.ts";
import { cpuMs } from "../cpu-time.ts";
import { median } from "../median.ts";
import { createDatabase } from "../postgres/database.ts";
import { formatNumber, table } from "../table.ts";
import type { Fleet, Load } from "./clients.ts";

/** A running server, and the first arguments of `clients.ts`. */
interface Setup {
  readonly args: readonly string[];
  readonly serverMs: () => number;
}

type Start = (resources: AsyncDisposableStack, checkout: string) => Promise<Setup>;
export type Result = Record<"clientMs" | "serverMs" | "waitMs" | "p99WaitMs", number>;

const FIELDS = ["clientMs", "serverMs", "waitMs", "p99WaitMs"] as const;
/** Enough for a hundred workers of either library. */
const POSTGRES_SETTINGS = { max_connections: 800 };

function members(size: number): Start {
  return async (resources, checkout) => {
    const cluster = await ClusterUnderTest.start({ size, target: "quorate", bin: join(checkout, "bin", "quorate") });
    resources.defer(() => cluster.stop());
    return { args: [entryUrl(checkout, "."), cluster.endpoints.join()], serverMs: () => cpuMs(cluster.members) };
  };
}

function postgres(library?: string): Start {
  return async (resources, checkout) => {
    const server = resources.adopt(await PostgresServer.start({ settings: POSTGRES_SETTINGS }), (started) =>
      started.stop(),
    );
    const admin = resources.adopt(server.pool({ max: 1 }), (pool) => pool.end());
    const database = resources.use(await createDatabase(admin, server.connectionString));
    const args = [library ?? entryUrl(checkout, "./postgres"), database.url];
    return { args, serverMs: () => database.serverCpuMs() };
  };
}

const bullMq: Start = async (resources) => {
  const redis = resources.use(await RedisServer.start({ config: DURABLE }));
  return { args: ["BullMQ", `${redis.port}`], serverMs: () => cpuMs([redis.process]) };
};

const graphile = "graphile-worker";
const ROWS = new Map([
  ["one", { start: members(1), peer: "BullMQ", startPeer: bullMq, needs: REDIS }],
  ["three", { start: members(3), peer: "BullMQ", startPeer: bullMq, needs: REDIS }],
  ["postgres", { start: postgres(), peer: graphile, startPeer: postgres(graphile), needs: POSTGRES }],
]);

/** Starts the clients, and returns a function that measures one run. */
async function meter(
  resources: AsyncDisposableStack,
  { args, serverMs }: Setup,
  fleet: Fleet,
): Promise<(load: Load) => Promise<Result>> {
  const child = fork(new URL("./clients.ts", import.meta.url), [...args, JSON.stringify(fleet)]);
  const exited = new AbortController();
  const exit = once(child, "exit").then(([code]) => exited.abort(new Error(`the clients exited with code ${code}`)));
  resources.defer(() => {
    if (child.connected) child.disconnect();
    return exit;
  });
  await once(child, "message", { signal: exited.signal });
  return async (load) => {
    child.send("restart");
    await once(child, "message", { signal: exited.signal });
    const [client, server] = [cpuMs([child]), serverMs()];
    child.send(load);
    const [waits] = (await once(child, "message", { signal: exited.signal })) as [number[]];
    return {
      clientMs: (cpuMs([child]) - client) / load.tasks,
      serverMs: (serverMs() - server) / load.tasks,
      waitMs: median(waits),
      p99WaitMs: waits.sort((a, b) => a - b)[Math.floor(0.99 * waits.length)] ?? 0,
    };
  };
}

export interface Plan {
  readonly fleet: Fleet;
  readonly warmUp: Load;
  readonly load: Load;
  readonly rounds: number;
  /** A checkout of Quorate that replaces the peer. */
  readonly against: string | undefined;
}

/** Medians over the pairs of runs. */
export interface Comparison {
  readonly peer: string;
  readonly ours: Result;
  readonly theirs: Result;
  readonly ratio: number;
}

export const totalMs = ({ clientMs, serverMs }: Result): number => clientMs + serverMs;

export async function compareOn(store: string, { fleet, warmUp, load, rounds, against }: Plan): Promise<Comparison> {
  const row = ROWS.get(store) ?? exitWithUsageError(`--only has "${store}": use ${[...ROWS.keys()].join(", ")}`);
  const missingProgram = missing(row.needs);
  if (missingProgram) exitWithUsageError(missingProgram);
  await using resources = new AsyncDisposableStack();
  const startOther = against === undefined ? row.startPeer : row.start;
  const ours = await meter(resources, await row.start(resources, join(import.meta.dirname, "..", "..")), fleet);
  const theirs = await meter(resources, await startOther(resources, resolve(against ?? "")), fleet);
  await Promise.all([ours(warmUp), theirs(warmUp)]);
  const pairs: (readonly [Result, Result])[] = [];
  while (pairs.length < rounds) pairs.push([await ours(load), await theirs(load)]);
  const medians = (side: 0 | 1): Result =>
    Object.fromEntries(FIELDS.map((field) => [field, median(pairs.map((pair) => pair[side][field]))])) as Result;
  const ratio = median(pairs.map(([first, second]) => totalMs(first) / totalMs(second)));
  return { peer: against ?? row.peer, ours: medians(0), theirs: medians(1), ratio };
}

/** @param target is the highest allowed ratio */
export function formatComparison(title: string, { peer, ours, theirs, ratio }: Comparison, target?: number): string {
  const figures = (result: Result): string[] => FIELDS.map((field) => formatNumber(result[field]));
  const verdict = target === undefined ? "" : `≤ ${target}: ${ratio <= target ? "met" : "missed"}`;
  return table([
    [title, "client CPU, ms", "server CPU, ms", "wait, ms", "p99", "CPU ratio", "target"],
    ["Quorate", ...figures(ours), ratio.toFixed(2), verdict],
    [peer, ...figures(theirs)],
  ]);
}
