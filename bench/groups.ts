/**
 * Compares the CPU time of a group's member with that of a plain task, from its submission to its end, and counts the
 * members that start after their parent's cancellation. The CPU time is that of this process and of the store.
 *
 *   npm run bench -- groups [--members 10000,200000] [--stores member,postgres] [--only cost,cancel] [--rounds 3]
 *   NODE_OPTIONS=--max-old-space-size=384 npm run bench -- groups --members 1000000 --stores postgres --only group --rounds 1
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import pg from "pg";
import { PostgresServer } from "../test/support/postgres-server.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { median } from "./median.ts";
import { createDatabase } from "./postgres/database.ts";
import { connectTo } from "./steps/connect.ts";
import { onDatabase, type StoreUnderTest, startMember } from "./steps/stores.ts";
import { formatNumber, markdownTable } from "./table.ts";

const PAGE = 5_000;
const CONCURRENCY = 64;
const WARM_UP = 10_000;
const CANCELLED = { members: 50_000, handlerMs: 5 };

const { values } = parseArgs({
  options: {
    members: { type: "string", default: "10000,200000" },
    stores: { type: "string", default: "member,postgres" },
    only: { type: "string", default: "cost,cancel" },
    rounds: { type: "string", default: "3" },
  },
});
const rounds = parseIntegerOption("rounds", values.rounds);
const sizes = values.members.split(",").map((text) => parseIntegerOption("members", text));
const [stores, only] = [values.stores.split(","), values.only.split(",")];
if (stores.some((name) => name !== "member" && name !== "postgres"))
  exitWithUsageError(`--stores is "${values.stores}": use member, postgres or both`);
if (only.some((name) => !["cost", "group", "cancel"].includes(name)))
  exitWithUsageError(`--only is "${values.only}": use cost, group (without plain tasks) or cancel`);

type Client = Awaited<ReturnType<typeof connectTo>>;

function pageAt(from: number, size: number): { readonly input: number }[] {
  return Array.from({ length: Math.min(PAGE, size - from) }, (_, at) => ({ input: from + at }));
}

/** Starts a worker that adds as many rows as its input says. */
function startImports(q: Client, name: string) {
  const row = q.tasks.type<number, void>(`${name}-row`);
  const imports = q.tasks.define<number, number>(name, async (size, task) => {
    const rows = task.group("rows", row);
    for (let from = 0; from < size; from += PAGE) await rows.add("page", () => pageAt(from, size));
    return (await rows.settled()).done;
  });
  return { row, imports, worker: imports.start() };
}

async function runGroup(q: Client, name: string, size: number): Promise<void> {
  const { row, imports, worker } = startImports(q, name);
  await using _parents = worker;
  await using _rows = row.work(() => undefined, { concurrency: CONCURRENCY });
  assert.equal(await imports.run(size), size);
}

async function runPlain(q: Client, name: string, size: number): Promise<void> {
  const row = q.tasks.type<number, void>(name);
  await using worker = row.work(() => undefined, { concurrency: CONCURRENCY });
  for (let from = 0; from < size; from += PAGE) await row.submitAll(pageAt(from, size));
  while (worker.counts.done < size) await sleep(20);
}

/** Returns the CPU time in µs per task, and the tasks per second. */
async function measure(store: StoreUnderTest, run: typeof runPlain, size: number): Promise<readonly [number, number]> {
  await using q = await connectTo(store.address);
  await run(q, "warm-up", WARM_UP);
  const [cpu, serverMs, began] = [process.cpuUsage(), store.serverCpuMs(), performance.now()];
  await run(q, "measured", size);
  const { user, system } = process.cpuUsage(cpu);
  return [
    (user + system + 1_000 * (store.serverCpuMs() - serverMs)) / size,
    (1_000 * size) / (performance.now() - began),
  ];
}

/** Returns how many members start from the call of `cancel()` on, and the ms until none is unfinished. */
async function cancel(store: StoreUnderTest): Promise<readonly [number, number]> {
  await using q = await connectTo(store.address);
  const { row, imports, worker } = startImports(q, "cancelled");
  await using _parents = worker;
  const task = await imports.submit(CANCELLED.members);
  const group = task.group("rows");
  while ((await group.counts()).total < CANCELLED.members) await sleep(200);
  let started = 0;
  await using _rows = row.work(() => (started++, sleep(CANCELLED.handlerMs)), { concurrency: CONCURRENCY });
  while (started < CANCELLED.members / 10) await sleep(5);
  const [before, began] = [started, performance.now()];
  await task.cancel();
  while ((await group.counts()).unfinished > 0) await sleep(200);
  return [started - before, performance.now() - began];
}

const costs = [["Store", "Tasks", "Member, µs", "Plain task, µs", "Ratio", "Members a second"]];
const cancellations = [["Store", "Members that start after cancel()", "Until all have ended, ms"]];

async function measureAll(open: () => Promise<StoreUnderTest>): Promise<void> {
  let name = "";
  const onNewStore = async <T>(once: (store: StoreUnderTest) => Promise<T>): Promise<T> => {
    await using store = await open();
    name = store.name;
    return await once(store);
  };
  for (const size of only.includes("cost") || only.includes("group") ? sizes : []) {
    const pairs: number[][] = [];
    for (let round = 0; round < rounds; round++) {
      const [member, rate] = await onNewStore((store) => measure(store, runGroup, size));
      const [plain] = only.includes("cost")
        ? await onNewStore((store) => measure(store, runPlain, size))
        : [Number.NaN];
      pairs.push([member, plain, member / plain, rate]);
    }
    const medians = [0, 1, 2, 3].map((at) => median(pairs.map((pair) => pair[at] ?? 0)));
    costs.push([name, formatNumber(size), ...medians.map((each) => (Number.isNaN(each) ? "" : formatNumber(each)))]);
  }
  if (!only.includes("cancel")) return;
  const results = await onNewStore(cancel);
  cancellations.push([name, ...results.map(formatNumber)]);
}

console.log(describeEnvironment());
if (stores.includes("member")) await measureAll(startMember);
if (stores.includes("postgres")) {
  const server = await PostgresServer.start();
  const admin = new pg.Pool({ connectionString: server.connectionString });
  try {
    await measureAll(async () => onDatabase(await createDatabase(admin, server.connectionString)));
  } finally {
    await admin.end();
    await server.stop();
  }
}
for (const rows of [costs, cancellations]) if (rows.length > 1) console.log(`${markdownTable(rows)}\n`);
