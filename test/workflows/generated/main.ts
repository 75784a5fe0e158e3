/** The command that checks generated programs. `test/workflows/generated/README.md` describes it. */
import { parseArgs } from "node:util";
import { withCleanups } from "./cancellations.ts";
import { compare, shrunkDifference } from "./compare.ts";
import { hazardousVariantOf } from "./hazards.ts";
import type { History } from "./history.ts";
import { type Library, loadLibrary, loadMemoryLibrary } from "./library.ts";
import { inMemory, withReleases } from "./memory-cluster.ts";
import { type Program, programOf } from "./program.ts";
import { withRefunds } from "./refunds.ts";
import { rewoundProgramOf } from "./rewinds.ts";
import { check } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";
import { explain, runSeeds, shrunk } from "./seeds.ts";
import { deployedVariantOf, variantOf, withCache } from "./variants.ts";

const LISTED_SEEDS = 8;
const LABELS = { broken: "BROKEN", tolerated: "tolerated" };

const { values: flags } = parseArgs({
  options: {
    seed: { type: "string", default: "0" },
    seeds: { type: "string", default: "1" },
    plan: { type: "string" },
    on: { type: "string" },
    compare: { type: "string" },
    shrink: { type: "string" },
    rewinds: { type: "boolean" },
    cleanups: { type: "boolean" },
    refunds: { type: "boolean" },
    deploys: { type: "boolean" },
    hazards: { type: "boolean" },
    cache: { type: "boolean" },
    memory: { type: "boolean" },
    brief: { type: "boolean" },
    trace: { type: "boolean" },
  },
});
const [start, count] = [integer("seed", 0), integer("seeds", 1)];

function integer(name: "seed" | "seeds", min: number): number {
  const value = Number(flags[name]);
  if (Number.isInteger(value) && value >= min && value < 2 ** 31) return value;
  return refuse(`--${name} is ${JSON.stringify(flags[name])}: use an integer from ${min} to ${2 ** 31 - 1}`);
}

function refuse(message: string): never {
  console.error(message);
  return process.exit(2);
}

function draw(seed: number): Program {
  const plain = flags.rewinds ? rewoundProgramOf : programOf;
  const variant = flags.hazards ? hazardousVariantOf : variantOf;
  const cleaned = flags.cleanups ? (each: number) => withCleanups(each, plain) : plain;
  const program = (flags.deploys ? deployedVariantOf : variant)(
    seed,
    flags.refunds ? (each) => withRefunds(each, cleaned) : cleaned,
  );
  return flags.cache ? withCache(seed, program) : program;
}

async function load(commit: string | undefined): Promise<Library> {
  if (flags.deploys) return await withReleases(commit);
  return flags.memory ? inMemory(await loadMemoryLibrary(commit)) : await loadLibrary(commit);
}

async function* historiesOn(version: Library): AsyncGenerator<[number, History]> {
  if (flags.plan === undefined) yield* runSeeds(version, start, count, draw);
  else yield* (await runPrograms(version, [JSON.parse(flags.plan)])).entries();
}

function print(title: string, history: History): void {
  console.log(`\n// ${title}\n${explain(history)}`);
  if (flags.trace) console.log(history.trace.join("\n"));
}

// The histories have the warnings.
process.removeAllListeners("warning");
const library = await load(flags.on);
const release = flags.compare === undefined ? undefined : await load(flags.compare);
const released = release && historiesOn(release);
const seedsByRow = new Map<string, number[]>();
/** The shortest history for each kind of finding that is to be shrunk. */
const examples = new Map<string, [number, History]>();
let failed = 0;
for await (const [seed, history] of historiesOn(library)) {
  const findings = check(history);
  const violation = findings.find(({ verdict }) => verdict === "broken");
  const rows = new Set(findings.map(({ verdict, kind }) => `${LABELS[verdict]} ${kind}`));
  rows.add(
    `ended ${history.tasks.get("root")?.state}${history.retries.some(({ isRewind }) => !isRewind) ? " after retry()" : ""}`,
  );
  if (history.retries.some(({ isRewind }) => isRewind)) rows.add("rewound");
  const example =
    flags.shrink === undefined ? violation : findings.find(({ kind }) => kind.includes(flags.shrink ?? ""));
  if (example && !flags.brief) {
    const shortest = examples.get(example.kind)?.[1].trace.length ?? Infinity;
    if (history.trace.length < shortest) examples.set(example.kind, [seed, history]);
  } else if (count === 1) print(`seed ${seed}`, history);
  if (release && released) {
    const [, before] = (await released.next()).value;
    const { verdict } = await compare({ library: release, history: before }, { library, history });
    rows.add(`compared: ${verdict}`);
    if (verdict === "different" && !flags.brief) {
      const smallest = await shrunkDifference(release, { library, history });
      print(`seed ${seed}, shrunk; ${smallest.differences.join("; ")}`, smallest.history);
    }
  }
  if (violation || rows.has("compared: different")) failed++;
  for (const row of rows) seedsByRow.set(row, [...(seedsByRow.get(row) ?? []), seed]);
  if ((seed - start) % 1_000 === 999) console.error(`${seed - start + 1} programs, ${failed} failed`);
}
const { user, system } = process.cpuUsage();
console.log(`${failed} of ${count} programs failed in ${Math.round((user + system) / 1e6)} CPU seconds`);
for (const [row, seeds] of [...seedsByRow].sort(([a], [b]) => a.localeCompare(b))) {
  console.log(`${String(seeds.length).padStart(6)}  ${row} (${seeds.slice(0, LISTED_SEEDS).join(", ")})`);
}
for (const [kind, [seed, history]] of examples) print(`seed ${seed}, shrunk`, await shrunk(library, history, kind));
process.exitCode = failed > 0 ? 1 : 0;
