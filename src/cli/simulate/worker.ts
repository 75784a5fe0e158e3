/** A worker thread that runs each seed that it receives, and responds with a summary. */
import { parentPort } from "node:worker_threads";
import { runSeed, type SeedOptions } from "../../simulator/cluster/run-seed.ts";
import { restoreFrames } from "../../simulator/cluster/stack-frames.ts";
import { hideClientWarnings } from "./client-warnings.ts";
import { summarise } from "./summary.ts";

const port = parentPort;
if (port === null) throw new Error("this module runs in a worker thread only");
hideClientWarnings();
process.on("uncaughtExceptionMonitor", restoreFrames);
port.on("message", (options: SeedOptions) => {
  const started = performance.now();
  void runSeed(options).then((result) => port.postMessage(summarise(result, performance.now() - started)));
});
