/**
 * Measures `whenEnded` and `debounce.collect` at two sizes: tasks that all fail at once, and keys that each collect 10 items.
 * One process submits and runs the tasks. The last column compares the CPU time with that of the first size.
 *
 *   npm run bench -- reactions [--failures 1000,10000] [--keys 100,1000] [--stores member,postgres]
 */
import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import pg from "pg";
import { PostgresServer } from "../test/support/postgres-server.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { createDatabase } from "./postgres/database.ts";
import { connectTo } from "./steps/connect.ts";
import { onDatabase, type StoreUnderTest, startMember } from "./steps/stores.ts";
import { formatNumber, markdownTable } from "./table.ts";

type Client = Awaited<ReturnType<typeof connectTo>>;
type Workload = (q: Client, name: string, size: number) => Promise<void>;

const ITEMS_PER_KEY = 10;
const WORKER = { concurrency: 64 };

const { values } = parseArgs({
  options: {
    failures: { type: "string", default: "1000,10000" },
    keys: { type: "string", default: "100,1000" },
    stores: { type: "string", default: "member,postgres" },
  },
});
const stores = values.stores.split(",");
if (stores.some((name) => name !== "member" && name !== "postgres")) {
  exitWithUsageError(`--stores is "${values.stores}": use member, postgres or both`);
}

const failures: Workload = async (q, name, size) => {
  const [followed, done] = [new Set<string>(), Promise.withResolvers<void>()];
  const alert = q.tasks.define(`${name}-alert`, ({ id }: { readonly id: string }) => {
    if (followed.add(id).size === size) done.resolve();
  });
  const job = q.tasks.define(name, () => Promise.reject(new Error("refused")), {
    attempts: 1,
    whenEnded: { failed: alert },
  });
  await job.submitAll(Array.from({ length: size }, () => ({ input: undefined })));
  await using _alerts = alert.start(WORKER);
  await using _jobs = job.start(WORKER).on("failed", () => {});
  await done.promise;
  assert.equal(await alert.count(), size);
};

const keys: Workload = async (q, name, size) => {
  const done = Promise.withResolvers<void>();
  let received = 0;
  const digest = q.tasks.define(name, (items: string[]) => {
    if ((received += items.length) === size * ITEMS_PER_KEY) done.resolve();
  });
  // The window outlasts the rounds, and `reschedule` ends it.
  for (let round = 1; round <= ITEMS_PER_KEY; round++) {
    const collecting = { windowMs: 3_600_000, collect: { maxItems: 100 } };
    const input = ["x".repeat(190)];
    await digest.submitAll(
      Array.from({ length: size }, (_, key) => ({ input, debounce: { key: `${key}`, ...collecting } })),
    );
  }
  const tasks = await Array.fromAsync(digest.list());
  assert.equal(tasks.length, size);
  await Promise.all(tasks.map(({ id }) => digest.handle(id).reschedule({ delayMs: 0 })));
  await using _worker = digest.start(WORKER);
  await done.promise;
};

async function measure(store: StoreUnderTest): Promise<string[][]> {
  await using q = await connectTo(store.address);
  const totals = async (): Promise<number[]> => {
    const { revision } = await q.kv.put("bench/revision", "");
    const { user, system } = process.cpuUsage();
    return [performance.now(), (user + system) / 1_000, store.serverCpuMs(), revision];
  };
  const rows: string[][] = [];
  for (const [name, workload] of Object.entries({ failures, keys })) {
    const sizes = values[name as "failures" | "keys"].split(",").map((text) => parseIntegerOption(name, text));
    await workload(q, `${name}-warm-up`, Math.min(...sizes));
    let firstCpuMs: number | undefined;
    for (const [at, size] of sizes.entries()) {
      const before = await totals();
      await workload(q, `${name}-${at}`, size);
      const [ms = 0, client = 0, server = 0, commits = 0] = (await totals()).map(
        (total, i) => total - (before[i] ?? 0),
      );
      firstCpuMs ??= client + server;
      rows.push([
        store.name,
        name,
        ...[size, ms, client, server, commits - 1, (client + server) / firstCpuMs].map(formatNumber),
      ]);
    }
  }
  return rows;
}

console.log(describeEnvironment());
const rows = [["Store", "Workload", "Size", "Time, ms", "Client CPU, ms", "Store CPU, ms", "Revisions", "CPU ratio"]];
if (stores.includes("member")) {
  await using member = await startMember();
  rows.push(...(await measure(member)));
}
if (stores.includes("postgres")) {
  const server = await PostgresServer.start();
  const admin = new pg.Pool({ connectionString: server.connectionString });
  try {
    await using database = onDatabase(await createDatabase(admin, server.connectionString));
    rows.push(...(await measure(database)));
  } finally {
    await admin.end();
    await server.stop();
  }
}
console.log(markdownTable(rows));
