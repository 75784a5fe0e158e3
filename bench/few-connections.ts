/**
 * Measures what `maxTotalConnections` costs in latency. One client submits tasks one at a time and awaits each result,
 * and another runs them. A proxy delays each response of the server.
 *
 *   npm run bench -- few-connections [--tasks 60] [--delay-ms 10]
 */
import { loadavg } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { connect } from "../src/backends/postgres/index.ts";
import { FaultProxy } from "../test/support/fault-proxy.ts";
import { PostgresServer } from "../test/support/postgres-server.ts";
import { parseIntegerOption } from "./command-line.ts";
import { median } from "./median.ts";
import { table } from "./table.ts";

const WARM_UP_TASKS = 5;
/** The pauses cover a polling interval evenly. */
const PAUSES_MS = [100, 110, 120, 130, 140];

const { values } = parseArgs({
  options: { tasks: { type: "string", default: "60" }, "delay-ms": { type: "string", default: "10" } },
});
const tasks = parseIntegerOption("tasks", values.tasks);
const delayMs = parseIntegerOption("delay-ms", values["delay-ms"]);

await using stack = new AsyncDisposableStack();
const server = stack.adopt(await PostgresServer.start(), (each) => each.stop());
const proxy = stack.use(await FaultProxy.start(server.port));
const url = server.connectionString.replace(String(server.port), String(proxy.port));

const rows = [["maxTotalConnections", "added round trip, ms", "submit to start, ms", "submit to result, ms"]];
for (const delay of [0, delayMs]) {
  proxy.delayResponses(delay);
  for (const total of [null, 3, 2]) {
    const options = {
      schema: `run_${rows.length}`,
      connectTimeoutMs: 60_000,
      ...(total !== null && { maxTotalConnections: total }),
    };
    await using worker = await connect(url, options);
    await using producer = await connect(url, options);
    let startedAt = 0;
    worker.tasks.define("empty", () => void (startedAt = performance.now())).start();
    const [starts, results]: [number[], number[]] = [[], []];
    for (let n = -WARM_UP_TASKS; n < tasks; n++) {
      await sleep(PAUSES_MS.at(n % PAUSES_MS.length));
      const submittedAt = performance.now();
      await (await producer.tasks.type("empty").submit(null)).result({ timeoutMs: 60_000 });
      if (n < 0) continue;
      starts.push(startedAt - submittedAt);
      results.push(performance.now() - submittedAt);
    }
    rows.push([String(total ?? "none"), String(delay), median(starts).toFixed(0), median(results).toFixed(0)]);
  }
}
console.log(table(rows));
console.log(`Medians of ${tasks} tasks. Load average: ${loadavg()[0]?.toFixed(1)}`);
