/**
 * Compares entities on the packed package with Restate's virtual objects and Durable Objects on workerd, and times them at
 * scale. bench/README.md describes the method.
 *
 *   npm run bench -- entities [--subjects member,restate] [--loads hot,alarms] [--rounds 3] [--seconds 1] [--warm-up 4] [--keys 2000] [--scale 1] [--tarball FILE]
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { POSTGRES } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption, parseListOption } from "./command-line.ts";
import { CALL_LOADS, CALLERS_FILE, HANDLERS_FILE, type Plan, SCALE_LOADS, SUBJECTS } from "./entities/plan.ts";
import { WORKERD } from "./entities/workerd.ts";
import { describeEnvironment } from "./environment.ts";
import { runInNamespace } from "./namespace.ts";
import { createProject } from "./project.ts";
import { RESTATE } from "./restate.ts";

const { values } = parseArgs({
  options: {
    subjects: { type: "string", default: SUBJECTS.join(",") },
    loads: { type: "string", default: CALL_LOADS.join(",") },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "1" },
    "warm-up": { type: "string", default: "4" },
    keys: { type: "string", default: "2000" },
    scale: { type: "string", default: "1" },
    tarball: { type: "string" },
  },
});
const settings = {
  subjects: parseListOption("subjects", values.subjects, SUBJECTS),
  loads: parseListOption("loads", values.loads, [...CALL_LOADS, ...SCALE_LOADS]),
  rounds: parseIntegerOption("rounds", values.rounds),
  seconds: parsePositive("seconds"),
  warmUpSeconds: parseIntegerOption("warm-up", values["warm-up"], 0),
  keys: parseIntegerOption("keys", values.keys, 2),
  scale: parsePositive("scale"),
};
const { tarball } = values;
if (tarball !== undefined && !existsSync(tarball)) exitWithUsageError(`--tarball ${tarball} does not exist`);
const subjects = new Set(settings.subjects);
const missingProgram = subjects.has("postgres") && missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);

const sources = join(import.meta.dirname, "entities");
const project = await createProject(
  { [CALLERS_FILE]: join(sources, "callers.ts"), [HANDLERS_FILE]: join(sources, "restate-handlers.ts") },
  tarball,
  [...(subjects.has("restate") ? RESTATE : []), ...(subjects.has("workerd") ? [WORKERD] : [])],
);
console.log(describeEnvironment() + (subjects.has("postgres") ? `, ${versionOf(POSTGRES)}` : ""));
runInNamespace(join(sources, "comparison.ts"), { ...settings, project } satisfies Plan);

function parsePositive(option: "seconds" | "scale"): number {
  const value = Number(values[option]);
  if (!Number.isFinite(value) || value <= 0)
    exitWithUsageError(`--${option} is "${values[option]}": use a number above 0`);
  return value;
}
