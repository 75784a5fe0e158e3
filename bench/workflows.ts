/**
 * Compares workflows on the packed package with Restate and DBOS. bench/README.md describes the method.
 *
 *   npm run bench -- workflows [--subjects member,restate] [--loads five:1,long] [--rounds 3] [--seconds 0.5] [--warm-up 400] [--size 1000] [--tarball FILE] [--against FILE]
 */
import { spawn } from "node:child_process";
import { chmodSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { build } from "esbuild";
import { POSTGRES } from "../test/support/postgres-server.ts";
import { missing, versionOf } from "../test/support/programs.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { installPacked } from "./packed.ts";
import { CALLERS_FILE, type Load, type Plan, SUBJECTS, type Subject } from "./workflows/plan.ts";

/** Not in bench/package.json, because the server is large and no other benchmark needs it. */
const RESTATE = ["@restatedev/restate-sdk@1.17.2", `@restatedev/restate-server-linux-${process.arch}@1.8.1`];
/** PostgreSQL deletes files as it exits, which would interrupt the removal of the project. */
const SERVER_EXIT_MS = 1_000;
const NAMES = SUBJECTS.map(({ name }) => name).join(",");

const { values } = parseArgs({
  options: {
    subjects: { type: "string" },
    loads: { type: "string", default: "five:1,five:64,wait:1,wait:64,long,fan" },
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
  createProject(values.tarball),
  against === undefined ? undefined : createProject(against),
]);
console.log(describeEnvironment() + (servers.has("postgres") ? `, ${versionOf(POSTGRES)}` : ""));
compareInNamespace({ ...settings, project, baseline });

/** Returns a temporary directory with the packages and the bundled callers. */
async function createProject(tarball: string | undefined): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-workflows-"));
  process.on("exit", () => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  // PostgreSQL may run as another user, and its data is in the project.
  chmodSync(directory, 0o711);
  await installPacked(directory, tarball, servers.has("restate") ? RESTATE : []);
  await build({
    entryPoints: [join(import.meta.dirname, "workflows", "callers.ts")],
    outfile: join(directory, CALLERS_FILE),
    bundle: true,
    packages: "external",
    platform: "node",
    format: "esm",
    // The repository's tsconfig.json would resolve "quorate" to the sources.
    tsconfigRaw: {},
  });
  return directory;
}

/** Restate looks up api.github.com even without telemetry, so all subjects run in a namespace with only loopback. */
function compareInNamespace(plan: Plan): void {
  const flags = process.getuid?.() === 0 ? ["--net"] : ["--net", "--map-current-user", "--keep-caps"];
  const command = [process.execPath, join(import.meta.dirname, "workflows", "comparison.ts"), JSON.stringify(plan)];
  const child = spawn("unshare", [...flags, "sh", "-c", 'ip link set lo up && exec "$@"', "sh", ...command], {
    stdio: "inherit",
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => child.kill(signal));
  child.on("error", ({ message }) => exitWithUsageError(`${message}: use Linux with util-linux and iproute2`));
  child.on("exit", (code) => setTimeout(() => process.exit(code ?? 1), SERVER_EXIT_MS));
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
  if (text === "long" || text === "fan") return { name: text };
  const [, name, callers] = /^(\w+):([1-9]\d*)$/.exec(text) ?? [];
  if (name === "five" || name === "wait") return { name, callers: Number(callers) };
  return exitWithUsageError(`--loads has "${text}": use five:CALLERS, wait:CALLERS, long or fan`);
}
