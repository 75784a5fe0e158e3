/** A child process that loads the library with one optimization on or off, and measures each `Run` that it is sent. */

import assert from "node:assert/strict";
import { on } from "node:events";
import { installVariant } from "../variants.ts";
import { OPTIMIZATIONS } from "./catalogue.ts";
import { drain, fleetCost, latency, type Run } from "./workloads.ts";

const [name = "", side, endpoints = ""] = process.argv.slice(2);
const optimization = OPTIMIZATIONS.find((each) => each.name === name);
if (optimization === undefined) throw new Error(`there is no optimization "${name}"`);
const runs = on(process, "message", { close: ["disconnect"] }) as AsyncIterable<[Run]>;

const variant = installVariant(`${name} ${side}`);
const { connect } = await import("../../src/index.ts");
const { workload } = optimization;
const open = (): ReturnType<typeof connect> => connect(endpoints.split(","), { connectTimeoutMs: 60_000 });
const clients = workload.type === "fleet" ? 0 : 1 + (workload.workers ?? 1);
const [sender, ...workers] = await Promise.all(Array.from({ length: clients }, open));
let seed = 0;

function measure(run: Run): Promise<number> {
  if (workload.type === "fleet") return fleetCost(workload, ++seed);
  assert.ok(sender);
  return workload.type === "drain" ? drain(sender, workers, workload, run) : latency(sender, workers[0] ?? sender, run);
}

for await (const [run] of runs) {
  const result = await measure(run);
  variant.assertLoaded();
  process.send?.(result);
}
await Promise.all([sender?.close(), ...workers.map((q) => q.close())]);
