/**
 * Compares workflows on the packed package with Restate and DBOS. bench/README.md describes the method.
 *
 *   npm run bench -- workflows [--subjects member,restate] [--loads five:1,long] [--rounds 3] [--seconds 0.5] [--warm-up 400] [--size 1000] [--tarball FILE] [--against FILE]
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { POSTGRES } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { runInNamespace } from "./namespace.ts";
import { createProject } from "./project.ts";
import { RESTATE } from "./restate.ts";
import {
  CALLERS_FILE,
  type Load,
  type Plan,
  REPEATED_LOADS,
  SINGLE_LOADS,
  SUBJECTS,
  type Subject,
} from "./workflows/plan.ts";

const NAMES = SUBJECTS.map(({ name }) => name).join(",");

const { values } = parseArgs({
  options: {
    subjects: { type: "string" },
    loads: { type: "string", default: "task:1,five:1,five:64,wait:1,wait:64,late:1,long,fan,children,requests" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "0.5" },
    "warm-up": { type: "string", default: "400" },
    size: { type: "string", default: "1000" },
    tarball: { type: "string" },
    against: { type: "string" },
  },
});
const { against } = values;
const chosen = (values.subjects ?? (against === undefined ? NAMES : "member,postgres")).split(",").map(parseSubject);
const settings = {
  subjects: against === undefined ? chosen : chosen.flatMap(withBaseline),
  loads: values.loads.split(",").map(parseLoad),
  rounds: parseIntegerOption("rounds", values.rounds),
  seconds: Number(values.seconds),
  warmUp: parseIntegerOption("warm-up", values["warm-up"]),
  size: parseIntegerOption("size", values.size),
};
if (!Number.isFinite(settings.seconds) || settings.seconds <= 0) {
  exitWithUsageError(`--seconds is "${values.seconds}": use a number above 0`);
}
for (const option of ["tarball", "against"] as const) {
  const file = values[option];
  if (file !== undefined && !existsSync(file)) exitWithUsageError(`--${option} ${file} does not exist`);
}
const servers = new Set(settings.subjects.map(({ server }) => server));
const missingProgram = servers.has("postgres") && missing(POSTGRES);
if (missingProgram !== false) exitWithUsageError(missingProgram);

const [project, baseline = project] = await Promise.all([
  install(values.tarball),
  against === undefined ? undefined : install(against),
]);
console.log(describeEnvironment() + (servers.has("postgres") ? `, ${versionOf(POSTGRES)}` : ""));
const plan: Plan = { ...settings, project, baseline };
// Restate looks up api.github.com even without telemetry.
runInNamespace(join(import.meta.dirname, "workflows", "comparison.ts"), plan);

function install(tarball: string | undefined): Promise<string> {
  const programs = { [CALLERS_FILE]: join(import.meta.dirname, "workflows", "callers.ts") };
  return createProject(programs, tarball, servers.has("restate") ? RESTATE : []);
}

function parseSubject(text: string): Subject {
  return (
    SUBJECTS.find(({ name }) => name === text) ?? exitWithUsageError(`--subjects has "${text}": use some of ${NAMES}`)
  );
}

/** Returns a subject whose peer is the same setup with the package of `--against`, and that peer. */
function withBaseline({ peer: _, ...subject }: Subject): Subject[] {
  if (subject.engine !== "quorate") exitWithUsageError(`--against compares Quorate: remove "${subject.name}"`);
  const baseline = { ...subject, name: `${subject.name}-baseline`, isBaseline: true };
  return [{ ...subject, peer: baseline.name }, baseline];
}

function parseLoad(text: string): Load {
  const single = SINGLE_LOADS.find((name) => name === text);
  if (single !== undefined) return { name: single };
  const [, given, callers] = /^(\w+):([1-9]\d*)$/.exec(text) ?? [];
  const repeated = REPEATED_LOADS.find((name) => name === given);
  if (repeated !== undefined) return { name: repeated, callers: Number(callers) };
  const forms = [...REPEATED_LOADS.map((name) => `${name}:CALLERS`), ...SINGLE_LOADS];
  return exitWithUsageError(`--loads has "${text}": use some of ${forms.join(",")}`);
}
