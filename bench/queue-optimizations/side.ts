/** A child process that loads the library with one optimization on or off, and measures each `Run` that it is sent. */
import { on } from "node:events";
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { applyPatches, filesOf } from "../../test/mutation/patch.ts";
import { OPTIMIZATIONS, patchesOf } from "./catalogue.ts";
import { drain, latency, type Run } from "./workloads.ts";

const [name = "", side, endpoints = ""] = process.argv.slice(2);
const optimization = OPTIMIZATIONS.find((each) => each.name === name);
if (optimization === undefined) throw new Error(`there is no optimization "${name}"`);
const runs = on(process, "message", { close: ["disconnect"] }) as AsyncIterable<[Run]>;

const change = { name, patches: patchesOf(optimization, side === "on") };
const unpatched = new Map(filesOf(change).map((file) => [new URL(`../../${file}`, import.meta.url).href, file]));
registerHooks({
  load(url, context, nextLoad) {
    const file = unpatched.get(url);
    if (file === undefined) return nextLoad(url, context);
    unpatched.delete(url);
    const source = applyPatches(change, file, readFileSync(new URL(url), "utf8"));
    return { format: "module-typescript", source, shortCircuit: true };
  },
});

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
  if (unpatched.size > 0)
    throw new Error(`${name} patches files that were not loaded: ${[...unpatched.values()].join(", ")}`);
  process.send?.(result);
}
await Promise.all([sender, ...workers].map((q) => q.close()));
