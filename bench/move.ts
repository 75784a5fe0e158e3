/**
 * Times `quorate move` from a directory to PostgreSQL, on to three members, and on to a new directory.
 * Run it with `node bench/move.ts --tasks 30000`. A tenth of the tasks have finished, and the others are waiting.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { start } from "../src/index.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { PostgresServer } from "../test/support/postgres-server.ts";
import { parseIntegerOption } from "./command-line.ts";

const MAIN = join(import.meta.dirname, "../src/cli/main.ts");
const BATCH = 100;
const { values } = parseArgs({ options: { tasks: { type: "string", default: "30000" } } });
const tasks = parseIntegerOption("tasks", values.tasks);

async function fill(dataDir: string): Promise<void> {
  await using q = await start({ dataDir, timeoutMs: 60_000 });
  const handler = (input: string): number => input.length;
  const [finished, waiting] = [q.tasks.define("finished", handler), q.tasks.define("waiting", handler)];
  await using _worker = finished.start({ concurrency: BATCH });
  for (let at = 0; at < tasks; at += BATCH) {
    const items = Array.from({ length: Math.min(BATCH, tasks - at) }, () => ({ input: "i".repeat(100) }));
    if (at >= tasks / 10) await waiting.submitAll(items);
    else await Promise.all((await finished.submitAll(items)).map((task) => task.result()));
  }
}

async function time(route: string, from: string, to: string): Promise<void> {
  const startedAt = performance.now();
  const child = spawn(process.execPath, [MAIN, "move", "--from", from, "--to", to], { stdio: ["ignore", 2, 2] });
  const [code] = await once(child, "exit");
  if (code !== 0) throw new Error(`the move from ${route} failed`);
  console.log(JSON.stringify({ route, tasks, seconds: Math.round((performance.now() - startedAt) / 100) / 10 }));
}

await using cleanup = new AsyncDisposableStack();
const root = cleanup.adopt(await mkdtemp(join(tmpdir(), "quorate-bench-")), (path) => rm(path, { recursive: true }));
await fill(join(root, "first"));
const postgres = cleanup.adopt(await PostgresServer.start({ settings: { fsync: "on" } }), (server) => server.stop());
await time("directory to PostgreSQL", join(root, "first"), postgres.connectionString);
const cluster = cleanup.adopt(await ClusterUnderTest.start(), (members) => members.stop());
await time("PostgreSQL to cluster", postgres.connectionString, cluster.endpoints.join());
await time("cluster to directory", cluster.endpoints.join(), join(root, "last"));
