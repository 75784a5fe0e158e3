import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { connect } from "quorate";

const endpoints = process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379";
const path = (file: string): string => fileURLToPath(new URL(file, import.meta.url));

// Generate sample files unless a directory was given.
const [given] = process.argv.slice(2);
const folder = given ?? (await mkdtemp(join(tmpdir(), "fleet-")));
if (given === undefined) {
  const words = "the quick brown fox jumps over a lazy dog every day".split(" ");
  for (let file = 0; file < 18; file++) {
    const line = (at: number): string => words.filter((_, n) => (n * at + file) % 3 !== 0).join(" ");
    await writeFile(join(folder, `${file}.txt`), Array.from({ length: 120 }, (_, at) => line(at)).join("\n"));
  }
}
const files = (await readdir(folder)).sort().map((name) => join(folder, name));

// Run `quorate worker words.ts` three times. Workers can run on any machine that can read the files.
const workers: ChildProcess[] = [];
for (let at = 0; at < 3; at++) {
  const words = [path("../../bin/quorate"), "worker", path("words.ts"), "--ttl", "2s", "--endpoints", endpoints];
  workers.push(spawn(process.execPath, [...words, "--defaults", "0.8"], { stdio: ["ignore", "ignore", "inherit"] }));
}

await using q = await connect(endpoints, { defaults: "0.8" });
const count = q.tasks.type<string, Record<string, number>>("fleet/count");
const run = `run ${Date.now()}`;
const parts = await Promise.all(files.map((file, at) => count.submit(file, { id: `${run}/${at}` })));
const total = await q.tasks.type<null, Record<string, number>>("fleet/sum").submit(null, { after: parts });

// Kill one worker as soon as the first file is counted.
await Promise.any(parts.map((part) => part.result()));
workers[0]?.kill("SIGKILL");
const counts = await total.result();
console.log(`${files.length} files, ${Object.keys(counts).length} distinct words, one of 3 workers killed`);

// Verify the result against a single-process count.
const expected: Record<string, number> = {};
for (const file of files) {
  for (const word of (await readFile(file, "utf8")).toLowerCase().match(/\p{L}+/gu) ?? []) {
    expected[word] = (expected[word] ?? 0) + 1;
  }
}
const sorted = (all: Record<string, number>): string => JSON.stringify(Object.entries(all).sort(byWord));
function byWord([a]: [string, number], [b]: [string, number]): number {
  return a < b ? -1 : 1;
}
console.log("matches a single-process count:", sorted(counts) === sorted(expected));
const effects = await Promise.all(parts.map(({ id }) => q.kv.get(`fleet/counted/${id}`)));
console.log(
  "each file counted once:",
  effects.every((entry) => entry?.version === 1),
);

// Shut down the remaining workers gracefully.
const others = workers.slice(1);
const ended = others.map(async (worker) => (await once(worker, "exit"))[0]);
for (const worker of others) worker.kill("SIGTERM");
console.log("worker exit codes:", (await Promise.all(ended)).join(" "));
if (given === undefined) await rm(folder, { recursive: true });
