/** One library with its own server and client process, which serve all its loads in turn. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { DURABLE, RedisServer } from "../../test/backends/redis/server.ts";
import { ClusterUnderTest } from "../../test/support/cluster.ts";
import { PostgresServer } from "../../test/support/postgres-server.ts";
import { cpuMs } from "../cpu-time.ts";
import { createDatabase } from "../postgres/database.ts";
import type { Load, Request, RunResponse, ServerKind, Setup } from "./plan.ts";

const LONE_PUT: Load = { title: "A lone put", kind: "put" };
const LONE_PUT_PAUSE_MS = 2;

export interface Plan extends Omit<Setup, "url"> {
  readonly title: string;
  readonly server: ServerKind;
}

/** The figures of one run, per operation. */
export interface Figures extends Record<"clientUs" | "serverUs" | "wallUs" | "requests" | "statements", number> {
  /** The latencies of the neighbour's puts, in ms. */
  readonly lonePuts: readonly number[];
}

export interface Subject extends Plan {
  /** Prepares a load, which ends with `resources`. Returns a function that measures one run. */
  open(load: Load, resources: AsyncDisposableStack): Promise<(ms: number) => Promise<Figures>>;
}

interface Server {
  readonly url: string;
  readonly cpuMs: () => number;
}

type Ask = <Response>(request: Request) => Promise<Response>;

export async function startSubject(plan: Plan, processes: AsyncDisposableStack): Promise<Subject> {
  const server = await startServer(plan, processes);
  const client = await startClient(plan, server, processes);
  let neighbour: Ask | undefined;
  let loads = 0;
  const open: Subject["open"] = async (load, resources) => {
    const openOn = async (ask: Ask, opened: Load): Promise<Ask> => {
      await ask({ type: "open", load: opened, name: `load${++loads}` });
      resources.defer(() => ask({ type: "close" }));
      return ask;
    };
    await openOn(client, load);
    const other =
      load.hasNeighbour && (await openOn((neighbour ??= await startClient(plan, server, processes)), LONE_PUT));
    return async (ms) => {
      const serverMs = server.cpuMs();
      const [run, beside] = await Promise.all([
        client<RunResponse>({ type: "run", ms }),
        other ? other<RunResponse>({ type: "run", ms, pauseMs: LONE_PUT_PAUSE_MS }) : undefined,
      ]);
      const operations = run.calls * (load.operations ?? 1);
      return {
        clientUs: (1_000 * run.cpuMs) / operations,
        serverUs: (1_000 * (server.cpuMs() - serverMs)) / operations,
        wallUs: (1_000 * run.ms) / operations,
        requests: run.requests / operations,
        statements: run.statements / operations,
        lonePuts: beside?.latencies ?? [],
      };
    };
  };
  return { ...plan, open };
}

async function startServer({ server, project }: Plan, processes: AsyncDisposableStack): Promise<Server> {
  if (server === "redis") {
    const redis = processes.use(await RedisServer.start({ config: DURABLE }));
    return { url: redis.url, cpuMs: () => cpuMs([redis.process]) };
  }
  if (server === "postgres") {
    const postgres = processes.adopt(await PostgresServer.start(), (started) => started.stop());
    const admin = processes.adopt(postgres.pool({ max: 1 }), (pool) => pool.end());
    const database = processes.use(await createDatabase(admin, postgres.connectionString));
    return { url: database.url, cpuMs: () => database.serverCpuMs() };
  }
  const bin = join(project, "node_modules/quorate/bin/quorate");
  const cluster = await ClusterUnderTest.start({
    size: 1,
    target: server === "etcd" ? "etcd-current" : "quorate",
    bin,
  });
  processes.defer(() => cluster.stop());
  return { url: cluster.member(0).endpoint, cpuMs: () => cpuMs(cluster.members) };
}

async function startClient(
  { title, library, project }: Plan,
  { url }: Server,
  processes: AsyncDisposableStack,
): Promise<Ask> {
  const setup: Setup = { library, url, project };
  // JSON has no Infinity.
  const child = fork(join(import.meta.dirname, "client.ts"), [JSON.stringify(setup)], { serialization: "advanced" });
  const exited = once(child, "exit");
  processes.defer(async () => {
    child.kill("SIGKILL");
    await exited;
  });
  const failure = exited.then(([code, signal]) =>
    Promise.reject(new Error(`the client of ${title} exited with ${code ?? signal}`)),
  );
  const response = async <Response>(): Promise<Response> =>
    (await Promise.race([once(child, "message"), failure]))[0] as Response;
  await response();
  return (request) => {
    if (child.connected) child.send(request);
    return response();
  };
}
