/** Times one check for incidents, as the overview makes every 5 s, while finished tasks and sagas accumulate. With `--failed`, the tasks fail. */
import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import { connect as connectPostgres } from "../src/backends/postgres/index.ts";
import { checkOnce } from "../src/incidents/sample.ts";
import { connect, type Quorate, refused, saga } from "../src/index.ts";
import { ClusterUnderTest } from "../test/support/cluster.ts";
import { PostgresServer } from "../test/support/postgres-server.ts";
import { parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { median } from "./median.ts";
import { formatNumber, table } from "./table.ts";

const BATCH = 1_000;
const OPTIONS = { timeoutMs: 60_000 };

const { values } = parseArgs({
  options: {
    tasks: { type: "string", default: "10000,100000" },
    runs: { type: "string", default: "21" },
    failed: { type: "boolean", default: false },
  },
});
const sizes = values.tasks.split(",").map((size) => parseIntegerOption("tasks", size));
const runs = parseIntegerOption("runs", values.runs);

console.log(describeEnvironment());
const rows = [["store", "tasks, and sagas", "median ms", "first check of a client, ms"]];
{
  await using stack = new AsyncDisposableStack();
  const cluster = stack.adopt(await ClusterUnderTest.start({ size: 1 }), (started) => started.stop());
  await measure("member", () => connect(cluster.endpoints, OPTIONS));
  const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  await measure("postgres", () => connectPostgres(server.connectionString, OPTIONS));
}
console.log(table(rows));

async function measure(store: string, open: () => Promise<Quorate>): Promise<void> {
  await using q = await open();
  const type = q.tasks.define(
    "report",
    (number: number) => (values.failed ? Promise.reject(new Error("declined")) : number),
    { attempts: 1 },
  );
  type.start({ concurrency: 256 }).on("failed", () => undefined);
  const plan = saga<boolean>()
    .pivot()
    .step("ship", { run: (fails) => (fails ? Promise.reject(refused("closed")) : undefined) });
  const orders = q.sagas.define("order", plan);
  await assert.rejects((await orders.start(true, { id: "stuck" })).result());
  await (await orders.start(false, { id: "done" })).result();
  // Copies of one record load faster than sagas run.
  const finished = (await q.kv.get("saga/order//r/done"))?.value ?? "";
  let stored = 0;
  for (const size of sizes.toSorted((a, b) => a - b)) {
    while (stored < size) {
      const numbers = Array.from({ length: Math.min(BATCH, size - stored) }, () => stored++);
      const handles = await type.submitAll(numbers.map((input) => ({ input })));
      await Promise.allSettled(handles.map((handle) => handle.result()));
      await Promise.all(numbers.map((number) => q.kv.put(`saga/order//r/${number}`, finished)));
    }
    await using viewer = await open();
    const times: number[] = [];
    for (let run = 0; run <= runs; run++) {
      const start = performance.now();
      const found = (await checkOnce(viewer)).flatMap(({ findings }) => findings.map(({ subject }) => subject));
      times.push(performance.now() - start);
      assert.deepEqual(found, ["Saga order stuck"]);
    }
    rows.push([store, ...[size, median(times.slice(1)), times[0] ?? 0].map(formatNumber)]);
  }
}
