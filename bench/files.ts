/**
 * Compares `files.put` with a plain upload with SHA-256, from a local file to each storage. `--memory` instead measures a
 * client's peak RSS during put and get of a 2 GiB stream, and needs `npm run build`.
 *
 *   npm run bench -- files [--check] [--memory] [--mib 128] [--runs 5] [--only directory|glusterfs|hdfs|s3]
 */
import { execFile } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { createReadStream, existsSync, rmSync } from "node:fs";
import { mkdtemp, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs, promisify } from "node:util";
import { start } from "../src/api/start.ts";
import { openStorage } from "../test/backends/files/context.ts";
import { freeUrl } from "../test/support/ports.ts";
import { exitWithUsageError, parseIntegerOption } from "./command-line.ts";
import { type Running, TARGETS } from "./files/targets.ts";
import { median } from "./median.ts";
import { formatNumber, table } from "./table.ts";

const MIB = 2 ** 20;
const TARGET_RATIO = 0.8;
const TARGET_RSS_MIB = 200;

interface Result {
  readonly figures: readonly number[];
  readonly met: boolean;
}

interface Timing {
  readonly mibPerSecond: number;
  readonly cpuMs: number;
}

const { values } = parseArgs({
  options: {
    check: { type: "boolean", default: false },
    memory: { type: "boolean", default: false },
    mib: { type: "string" },
    runs: { type: "string", default: "5" },
    only: { type: "string", default: "" },
  },
});
const runs = parseIntegerOption("runs", values.runs);
const mib = parseIntegerOption("mib", values.mib ?? (values.memory ? "2048" : "128"));
const selected = TARGETS.filter(({ name }) => name.includes(values.only));
if (selected.length === 0)
  exitWithUsageError(`--only "${values.only}" matches none of: ${TARGETS.map(({ name }) => name).join(", ")}`);
if (values.memory && !existsSync(join(import.meta.dirname, "../dist/backends/files")))
  exitWithUsageError("run npm run build first");

const scratch = await mkdtemp(join(tmpdir(), "quorate-bench-files-"));
process.once("exit", () => rmSync(scratch, { recursive: true, force: true }));
const source = join(scratch, "source");
await writeFile(source, Array.from<Buffer>({ length: mib }).fill(randomBytes(MIB)), { flush: true });
const url = await freeUrl();
await using q = await start({ dataDir: join(scratch, "member"), listenClientUrls: [url] });

function readSource(): AsyncIterable<Uint8Array> {
  return createReadStream(source, { highWaterMark: MIB });
}

async function* checksummed(): AsyncGenerator<Uint8Array> {
  const hash = createHash("sha256");
  for await (const chunk of readSource()) {
    hash.update(chunk);
    yield chunk;
  }
  hash.digest();
}

async function time(upload: () => Promise<unknown>): Promise<Timing> {
  const [started, before] = [performance.now(), process.cpuUsage()];
  await upload();
  const { user, system } = process.cpuUsage(before);
  return { mibPerSecond: (1_000 * mib) / (performance.now() - started), cpuMs: (user + system) / 1_000 };
}

/** Alternates the two uploads, and discards the first run of each. */
async function throughput(name: string, running: Running): Promise<Result> {
  const files = q.files(name, { storage: openStorage(running.recipe) });
  const ours: Timing[] = [];
  const plain: Timing[] = [];
  for (let run = 0; run <= runs; run++) {
    ours.push(await time(() => files.put(`file-${run}`, readSource())));
    plain.push(await time(() => running.upload(`plain-${run}`, checksummed(), mib * MIB)));
  }
  const medians = (field: keyof Timing): number[] =>
    [ours, plain].map((all) => median(all.slice(1).map((one) => one[field])));
  const [ourSpeed = 0, plainSpeed = 0] = medians("mibPerSecond");
  const ratio = ourSpeed / plainSpeed;
  return { figures: [ourSpeed, plainSpeed, ...medians("cpuMs"), ratio], met: ratio >= TARGET_RATIO };
}

async function memory(name: string, { recipe }: Running): Promise<Result> {
  const figures: number[] = [];
  for (const action of ["put", "get"]) {
    const task = JSON.stringify({ action, url, name, recipe, source, size: mib * MIB });
    const { stdout } = await promisify(execFile)(process.execPath, [
      join(import.meta.dirname, "files/transfer.mjs"),
      task,
    ]);
    figures.push(Number(stdout));
  }
  return { figures, met: figures.every((peak) => peak < TARGET_RSS_MIB) };
}

const columns = values.memory
  ? ["put RSS MiB", "get RSS MiB"]
  : ["put MiB/s", "plain MiB/s", "put CPU ms", "plain CPU ms", "ratio"];
const rows = [[`${mib} MiB`, ...columns, "target"]];
for (const target of selected) {
  const missingProgram = target.missing();
  if (missingProgram) {
    console.error(`${target.name} is not measured: ${missingProgram}`);
    if (values.check) process.exitCode = 1;
    continue;
  }
  await using running = await target.start(scratch);
  const { figures, met } = await (values.memory ? memory : throughput)(target.name, running);
  rows.push([target.name, ...figures.map(formatNumber), met ? "met" : "missed"]);
  if (values.check && !met) process.exitCode = 1;
}
console.log(table(rows));
