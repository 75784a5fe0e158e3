/** The instances of one subject and their server. Each subject has its own, so that it is not charged for the polls of idle ones. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { DURABLE, REDIS, RedisServer } from "../../test/backends/redis/server.ts";
import { ClusterUnderTest } from "../../test/support/cluster.ts";
import { POSTGRES, PostgresServer } from "../../test/support/postgres-server.ts";
import { missing } from "../../test/support/programs.ts";
import { cpuMs } from "../cpu-time.ts";
import { median } from "../median.ts";
import { createDatabase } from "../postgres/database.ts";
import type { RunRequest, RunResponse } from "./instance.ts";
import { SUBJECTS, type SubjectName } from "./subjects.ts";

export interface Plan {
  readonly name: SubjectName;
  readonly checkout: string;
  readonly instances: number;
  readonly callers: number;
}

/** All but the first two are per task. */
export type Figures = Record<"rate" | "medianMs" | "statements" | "notifications" | "serverMs" | "instancesMs", number>;

interface Server {
  readonly url: string;
  readonly cpuMs: () => number;
}

/** Time for idle pools to reconnect before a run is counted. */
const SETTLE_MS = 750;
/** More than the pools of any subject's instance can open. */
const CONNECTIONS_PER_INSTANCE = 40;
const DRAIN_TIMEOUT_MS = 120_000;

const running = new Set<ChildProcess>();
/** Otherwise each instance would spend seconds on stripping the types from the sources. */
const compileCache = mkdtempSync(join(tmpdir(), "quorate-instances-"));
// The instances end before the servers, whose loss they would report.
process.prependListener("exit", () => {
  for (const child of running) child.kill("SIGKILL");
  rmSync(compileCache, { recursive: true, force: true, maxRetries: 5 });
});

/** Returns why a subject's server cannot be started, or false. */
export function missingServer(name: SubjectName): string | false {
  if (name === "bullmq") return missing(REDIS);
  return SUBJECTS[name].load !== "member" && missing(POSTGRES);
}

/** Starts the server and the instances, which end with `resources`. Returns a function that measures one run. */
export async function startApplication(
  plan: Plan,
  resources: AsyncDisposableStack,
): Promise<(seconds: number) => Promise<Figures>> {
  const server = await startServer(plan, resources);
  const start = (index: number): Promise<ChildProcess> => startInstance(plan, server, index, resources);
  // The first instance creates the schema, and fills the compile cache.
  const first = await start(0);
  const others = await Promise.all(Array.from({ length: plan.instances - 1 }, (_, index) => start(index + 1)));
  return (seconds) => run(plan, server, [first, ...others], seconds);
}

async function startServer({ name, checkout, instances }: Plan, resources: AsyncDisposableStack): Promise<Server> {
  if (name === "bullmq") {
    const redis = resources.use(await RedisServer.start({ config: DURABLE }));
    return { url: redis.url, cpuMs: () => cpuMs([redis.process]) };
  }
  if (SUBJECTS[name].load === "member") {
    const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate", bin: join(checkout, "bin", "quorate") });
    resources.defer(() => cluster.stop());
    return { url: cluster.endpoints.join(), cpuMs: () => cpuMs(cluster.members) };
  }
  const settings = { max_connections: 100 + CONNECTIONS_PER_INSTANCE * instances };
  const server = resources.adopt(await PostgresServer.start({ settings }), (started) => started.stop());
  const admin = resources.adopt(server.pool({ max: 1 }), (pool) => pool.end());
  const database = resources.use(await createDatabase(admin, server.connectionString));
  return { url: database.url, cpuMs: () => database.serverCpuMs() };
}

async function startInstance(
  { name, checkout }: Plan,
  { url }: Server,
  index: number,
  resources: AsyncDisposableStack,
): Promise<ChildProcess> {
  const child = fork(join(import.meta.dirname, "instance.ts"), [name, url, checkout, `${index}`], {
    env: { ...process.env, NODE_COMPILE_CACHE: compileCache },
  });
  running.add(child);
  child.on("exit", (code, signal) => {
    if (running.has(child)) throw new Error(`an instance of ${name} exited with ${code ?? signal}`);
  });
  resources.defer(async () => {
    running.delete(child);
    child.kill("SIGKILL");
    await once(child, "exit");
  });
  await once(child, "message");
  return child;
}

function ask<Response>(processes: readonly ChildProcess[], request: RunRequest | "backlog"): Promise<Response[]> {
  return Promise.all(
    processes.map(async (child) => {
      child.send(request);
      return (await once(child, "message"))[0] as Response;
    }),
  );
}

async function run(plan: Plan, server: Server, processes: readonly ChildProcess[], seconds: number): Promise<Figures> {
  const request: RunRequest = { callers: plan.callers, from: Date.now() + SETTLE_MS, windowMs: 1000 * seconds };
  const responding = ask<RunResponse>(processes, request);
  await delay(SETTLE_MS);
  const before = { server: server.cpuMs(), instances: cpuMs(processes) };
  await delay(Math.max(0, request.from + request.windowMs - Date.now()));
  const after = { server: server.cpuMs(), instances: cpuMs(processes) };
  const responses = await responding;
  await drain(plan, processes);
  const total = (field: "count" | "statements" | "notifications"): number => sum(responses.map((each) => each[field]));
  const count = total("count");
  return {
    rate: count / seconds,
    medianMs: median(responses.flatMap(({ latencies }) => latencies)),
    statements: total("statements") / count,
    notifications: total("notifications") / count,
    serverMs: (after.server - before.server) / count,
    instancesMs: (after.instances - before.instances) / count,
  };
}

/** Waits until the workers have run each submitted task, so that the next run has the machine to itself. */
async function drain({ name }: Plan, processes: readonly ChildProcess[]): Promise<void> {
  const deadline = Date.now() + DRAIN_TIMEOUT_MS;
  for (;;) {
    const backlog = sum(await ask<number>(processes, "backlog"));
    if (backlog === 0) return;
    if (backlog < 0) throw new Error(`${name} has repeated ${-backlog} tasks`);
    if (Date.now() > deadline) throw new Error(`${name} has not run ${backlog} tasks after ${DRAIN_TIMEOUT_MS} ms`);
    await delay(100);
  }
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}
