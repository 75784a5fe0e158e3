/**
 * Measures the start-up cost of the installed package, as CPU time relative to ioredis, BullMQ and an empty script.
 *
 *   npm run bench -- startup [--rounds 21] [--check] [--tarball FILE]
 *
 * Each sample is the user and system time of a new process with all its threads. Each round runs every program once, in
 * alternating order, and the first round is discarded. With --check, a missed target gives exit code 1.
 */
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, loadavg, tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs, promisify } from "node:util";
import { start } from "../src/index.ts";
import { freeUrl } from "../test/support/ports.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { median } from "./median.ts";
import { installPacked } from "./packed.ts";
import { formatNumber, table } from "./table.ts";

interface Program {
  readonly name: string;
  readonly args: readonly string[];
  readonly samplesMs: number[];
}

const run = promisify(execFile);
const { values } = parseArgs({
  options: { rounds: { type: "string", default: "21" }, check: { type: "boolean" }, tarball: { type: "string" } },
});
const rounds = parseIntegerOption("rounds", values.rounds);
if (values.tarball !== undefined && !existsSync(values.tarball))
  exitWithUsageError(`--tarball ${values.tarball} does not exist`);

const project = mkdtempSync(join(tmpdir(), "quorate-startup-"));
try {
  await installPacked(project, values.tarball);
  await compare();
} finally {
  rmSync(project, { recursive: true, force: true });
}

async function compare(): Promise<void> {
  const url = await freeUrl();
  await using server = await start({ dataDir: join(project, "server"), listenClientUrls: [url] });
  await server.kv.put("key", "value");

  const embedded = 'import { start } from "quorate"; await (await start({ dataDir: "data" })).close();';
  const get = ["node_modules/quorate/bin/quorate", "get", "key", "--endpoints", url];
  const comparisons: (readonly [ours: Program, baseline: Program, target: number])[] = [
    [script('import "quorate"', "import.mjs", 'import "quorate";'), peer("ioredis"), 1.6],
    [script('require("quorate")', "require.cjs", 'require("quorate");'), peer("ioredis", "require"), 1.6],
    [script("import, start(), close()", "start.mjs", embedded), peer("bullmq"), 3.7],
    [{ name: "quorate get", args: get, samplesMs: [] }, script("empty Node", "empty.cjs", ""), 4],
  ];
  const programs = comparisons.flatMap(([ours, baseline]) => [ours, baseline]);
  for (let round = 0; round <= rounds; round++) {
    rmSync(join(project, "data"), { recursive: true, force: true });
    for (const program of programs.reverse()) {
      const ms = await cpuMs(program);
      if (round > 0) program.samplesMs.push(ms);
    }
  }

  const rows = comparisons.map(([ours, baseline, target]) => {
    const [oursMs, baselineMs] = [median(ours.samplesMs), median(baseline.samplesMs)];
    const ratio = oursMs / baselineMs;
    const isMet = ratio <= target;
    if (!isMet && values.check === true) process.exitCode = 1;
    const verdict = `${target}: ${isMet ? "met" : "MISSED"}`;
    return [ours.name, oursMs.toFixed(0), baseline.name, baselineMs.toFixed(0), formatNumber(ratio), verdict];
  });
  const machine = `${availableParallelism()} cores, load ${formatNumber(loadavg()[0] ?? 0)}, Node ${process.version}`;
  console.log(`${machine}; medians of ${rounds} rounds`);
  console.log(table([["program", "CPU ms", "baseline", "CPU ms", "ratio", "target"], ...rows]));
}

function script(name: string, file: string, source: string): Program {
  writeFileSync(join(project, file), source);
  return { name, args: [file], samplesMs: [] };
}

function peer(name: string, loader: "import" | "require" = "import"): Program {
  const manifest = readFileSync(join(project, "node_modules", name, "package.json"), "utf8");
  const { version } = JSON.parse(manifest) as { version: string };
  if (loader === "require") return script(`require("${name}") ${version}`, `${name}.cjs`, `require("${name}");`);
  return script(`import "${name}" ${version}`, `${name}.mjs`, `import "${name}";`);
}

/** Returns the program's CPU time. Uses bash's `time`, because Node does not report a child's resource usage. */
async function cpuMs({ name, args }: Program): Promise<number> {
  // A minimal environment: NODE_OPTIONS, NODE_COMPILE_CACHE and NODE_EXTRA_CA_CERTS would change the result.
  const env = { PATH: process.env["PATH"], TIMEFORMAT: "%3U %3S" };
  const command = ["--norc", "-c", 'time "$@"', "bash", process.execPath, ...args];
  const { stderr } = await run("bash", command, { cwd: project, env });
  const times = /^([\d.]+) ([\d.]+)\n$/.exec(stderr);
  if (times === null) throw new Error(`${name} printed unexpected output: ${stderr}`);
  return (Number(times[1]) + Number(times[2])) * 1000;
}
