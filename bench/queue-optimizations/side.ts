/** A child process that loads the library with one optimization on or off, and measures each `Run` that it is sent. */
import { on } from "node:events";
import { installVariant } from "../variants.ts";
import { OPTIMIZATIONS } from "./catalogue.ts";
import { drain, latency, type Run } from "./workloads.ts";

const [name = "", side, endpoints = ""] = process.argv.slice(2);
const optimization = OPTIMIZATIONS.find((each) => each.name === name);
if (optimization === undefined) throw new Error(`there is no optimization "${name}"`);
const runs = on(process, "message", { close: ["disconnect"] }) as AsyncIterable<[Run]>;

const variant = installVariant(`${name} ${side}`);
const { connect } = await import("../../src/index.ts");
const { workload } = optimization;
const open = (): ReturnType<typeof connect> => connect(endpoints.split(","), { connectTimeoutMs: 60_000 });
const sender = await open();
const workers = await Promise.all(Array.from({ length: workload.workers ?? 1 }, open));
for await (const [run] of runs) {
  const result =
    workload.type === "drain"
      ? await drain(sender, workers, workload, run)
      : await latency(sender, workers[0] ?? sender, run);
  variant.assertLoaded();
  process.send?.(result);
}
await Promise.all([sender, ...workers].map((q) => q.close()));
