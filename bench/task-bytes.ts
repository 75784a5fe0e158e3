/** Prints the bytes of quota that a task uses in each state, and that a saga uses. Run it with `node bench/task-bytes.ts`. */
import { saga } from "../src/index.ts";
import { type TestCluster, testCluster } from "../src/testkit/test-cluster.ts";

const TASKS = 200;

async function measure(state: string, inputBytes: number, resultBytes: number): Promise<number> {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const handler = (_: string): string => {
    if (state === "failed") throw Object.assign(new Error("failed"), { stack: "s".repeat(500) });
    return "r".repeat(resultBytes);
  };
  const type = q.tasks.define("send-email", handler, { attempts: 1 });
  const tasks = await type.submitAll(Array.from({ length: TASKS }, () => ({ input: "i".repeat(inputBytes) })));
  if (state !== "waiting") {
    await using _worker = type.start({ concurrency: 50 }).on("failed", () => undefined);
    await Promise.allSettled(tasks.map((task) => task.result()));
  }
  return Math.round(Number((await q.store.quota?.status())?.sizeBytes) / TASKS);
}

for (const [input, result] of [
  [100, 10],
  [2_000, 10],
  [2_000, 2_000],
  [20_000, 10],
] as const) {
  const row: Record<string, number> = { input, result };
  for (const state of ["waiting", "done", "failed"]) row[state] = await measure(state, input, result);
  console.log(JSON.stringify(row));
}

type Quorate = Awaited<ReturnType<TestCluster["connect"]>>;

/** Prints the bytes and keys that `fill` adds for each of `count` items. */
async function measureEach(
  what: string,
  count: number,
  fill: (q: Quorate, cluster: TestCluster) => Promise<void>,
): Promise<void> {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  await fill(q, cluster);
  const bytes = Math.round(Number((await q.store.quota?.status())?.sizeBytes) / count);
  const keys = Math.round((await q.kv.count({ prefix: "" })) / count);
  console.log(JSON.stringify({ what, bytes, keys }));
}

await measureEach("a task that has failed five times", TASKS, async (q, cluster) => {
  const type = q.tasks.define("send-email", (_: string) => {
    throw Object.assign(new Error("failed"), { stack: "s".repeat(500) });
  });
  await type.submitAll(Array.from({ length: TASKS }, () => ({ input: "i".repeat(100) })));
  type.start({ concurrency: 50 }).on("failed", () => undefined);
  await cluster.advance(3_600_000);
});

await measureEach("a finished saga of three steps", TASKS, async (q) => {
  const step = { run: () => "r".repeat(10), compensate: () => undefined };
  const type = q.sagas.define("checkout", saga<string>().step("reserve", step).step("charge", step).step("ship", step));
  for (let count = 0; count < TASKS; count++) await (await type.start("i".repeat(100))).result();
});

await measureEach("a pair of a waiting task and a done dependency", 80 * 80, async (q, cluster) => {
  const items = Array.from({ length: 80 }, () => ({ input: null }));
  const extract = q.tasks.define("extract", (_: null) => "r".repeat(800));
  const load = q.tasks.define("load", (_: null) => null);
  const after = await extract.submitAll(items);
  await load.submitAll(items.map((item) => ({ ...item, after, delayMs: 3_600_000 })));
  extract.start();
  load.start();
  await cluster.advance(60_000);
});
