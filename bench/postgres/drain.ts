/** A worker process for `backlog.ts`: handles a number of tasks with one client, and prints its CPU time and memory as JSON. */
import { readFileSync } from "node:fs";
import { getHeapSpaceStatistics } from "node:v8";
import { connect } from "../../src/backends/postgres/index.ts";
import { CONNECT_OPTIONS, QUEUE } from "./subjects.ts";
import { CONCURRENCY } from "./workloads.ts";

const [url = "", tasks] = process.argv.slice(2);
const q = await connect(url, CONNECT_OPTIONS);
const { promise: done, resolve } = Promise.withResolvers<void>();
let handled = 0;
const handle = (): void => {
  if (++handled === Number(tasks)) resolve();
};
const before = process.cpuUsage();
const worker = q.tasks.type(QUEUE).work(handle, { concurrency: CONCURRENCY });
await done;
await worker.drain();
const { user, system } = process.cpuUsage(before);
// `resourceUsage().maxRSS` would include the memory that the parent had when it forked this process.
const peakKib = Number(/^VmHWM:\s*(\d+)/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1]);
const youngBytes = getHeapSpaceStatistics().find((space) => space.space_name === "new_space")?.physical_space_size ?? 0;
console.log(JSON.stringify({ handled, cpuUs: user + system, rssMib: peakKib / 1024, youngMib: youngBytes / 2 ** 20 }));
await q.close();
