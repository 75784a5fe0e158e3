/** A worker process for `sleeping.ts`. Its tasks sleep for a week. It answers each message of its parent with a `Usage`. */
import { connectTo } from "./connect.ts";

const WEEK_MS = 604_800_000;
const CONCURRENCY = 256;

export interface Usage {
  /** The handlers that have started, and those of them that are not suspended yet. */
  readonly started: number;
  readonly running: number;
  readonly cpuMs: number;
  readonly rssMib: number;
  /** Includes buffers. */
  readonly heapMib: number;
}

const [address = "", type = ""] = process.argv.slice(2);
const q = await connectTo(address);
let started = 0;
const worker = q.tasks
  .define(type, async (_, task) => {
    started += 1;
    await task.sleep("week", WEEK_MS);
  })
  .start({ concurrency: CONCURRENCY });

function report(): void {
  const { user, system } = process.cpuUsage();
  const { rss, heapUsed, external } = process.memoryUsage();
  const memory = { rssMib: rss / 2 ** 20, heapMib: (heapUsed + external) / 2 ** 20 };
  process.send?.({
    started,
    running: worker.running.length,
    cpuMs: (user + system) / 1_000,
    ...memory,
  } satisfies Usage);
}

process.on("message", (request) => {
  // Also returns free pages to the system, as V8 does by itself once a process has been idle for a while.
  if (request === "collect") gc?.({ type: "major", execution: "sync", flavor: "last-resort" });
  report();
});
process.on("disconnect", () => void q.close());
report();
