/**
 * Compares two-phase commit between services, and sagas, on the packed package with DTM. bench/README.md describes the method.
 *
 *   npm run bench -- dtm [--check] [--store embedded] [--loads transfer:1,saga:32] [--rounds 5] [--seconds 2] [--warm-up 8] [--tarball FILE]
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { POSTGRES } from "../test/support/postgres-server.ts";
import { missing, output, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { type Load, MAX_CALLERS, type Plan } from "./dtm/plan.ts";
import { describeEnvironment } from "./environment.ts";
import { buildGoProgram, DTM_SERVER } from "./go-programs.ts";
import { runInNamespace } from "./namespace.ts";
import { createProject } from "./project.ts";

const { values } = parseArgs({
  options: {
    store: { type: "string", default: "embedded" },
    loads: { type: "string", default: "transfer:1,transfer:32,saga:1,saga:32" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "2" },
    "warm-up": { type: "string", default: "8" },
    tarball: { type: "string" },
    check: { type: "boolean", default: false },
  },
});
const { store, tarball, check } = values;
if (store !== "embedded" && store !== "postgres") exitWithUsageError(`--store is "${store}": use embedded or postgres`);
if (tarball !== undefined && !existsSync(tarball)) exitWithUsageError(`--tarball ${tarball} does not exist`);
const settings = {
  loads: values.loads.split(",").map(parseLoad),
  rounds: parseIntegerOption("rounds", values.rounds),
  seconds: parseIntegerOption("seconds", values.seconds),
  warmUp: parseIntegerOption("warm-up", values["warm-up"]),
};
const missingProgram = missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);

console.log(`${describeEnvironment()}, ${versionOf(POSTGRES)}`);
const source = (name: string): string => join(import.meta.dirname, "dtm", `${name}.ts`);
const [project] = await Promise.all([
  createProject({ "callers.mjs": source("callers"), "services.mjs": source("services") }, tarball),
  buildGoProgram(DTM_SERVER),
]);
const listModule = ["list", "-C", dirname(DTM_SERVER.path), "-m", "-f", "{{.Dir}}", DTM_SERVER.package];
const plan: Plan = { ...settings, store, check, project, dtmSources: (await output("go", listModule)).trim() };
// DTM has no setting for the address that it listens on.
runInNamespace(source("comparison"), plan);

function parseLoad(text: string): Load {
  const [, name, callers] = /^(\w+):([1-9]\d*)$/.exec(text) ?? [];
  if ((name === "transfer" || name === "saga") && Number(callers) <= MAX_CALLERS)
    return { name, callers: Number(callers) };
  return exitWithUsageError(`--loads has "${text}": use transfer:CALLERS or saga:CALLERS, with up to ${MAX_CALLERS}`);
}
