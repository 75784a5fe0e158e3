/** Prints the bytes of quota that a task uses in each state. Run it with `node bench/task-bytes.ts`. */
import { testCluster } from "../src/simulator/testkit/test-cluster.ts";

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
    await using _worker = type.start({ concurrency: 50 });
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
