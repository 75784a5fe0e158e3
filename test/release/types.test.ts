/** Checks that programs that compiled against a release's type declarations also compile against the current ones. */
import assert from "node:assert/strict";
import { cpSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { output, run } from "../support/programs.ts";
import { compatibilityChecks, eraseClasses, type OneWayTypes } from "./declarations.ts";
import { CURRENT, checkOut, entryPoints, missingHistory, releases, V0_1, V0_2 } from "./releases.ts";

const TSC = join(CURRENT, "node_modules/.bin/tsc");
const LIMIT = { timeoutMs: 300_000 };
/**
 * Types that only flow into or out of the library. Never list an interface that users implement, or a type that such an
 * interface returns.
 */
const ONE_WAY: OneWayTypes = {
  inputs: /Options$/,
  outputs: /^(RunningMember|TransactionStats|QueueLength)$/,
  outputMembers: {
    // Instances of internal classes, which a program cannot create.
    RunningMember: ["replica"],
    Session: ["writes"],
  },
};

/**
 * Programs of 0.2 call members of these results that a stub of 0.1 does not supply. An exception names the releases that
 * it applies to, or it would hide the next break of the same member.
 */
const ONE_WAY_IN_0_1: OneWayTypes = {
  ...ONE_WAY,
  outputs: new RegExp(`${ONE_WAY.outputs.source}|^(KafkaGroup|RabbitMqClient)$`),
  outputMembers: {
    ...ONE_WAY.outputMembers,
    KafkaGroup: ["deadLetters", "consumer", "process"],
    RabbitMqClient: ["queue"],
  },
};

/**
 * Internal classes that the releases' declarations mention only as parameters. No entry point exports them and no public
 * call returns one, so a program cannot have an instance.
 */
const UNOBTAINABLE_CLASSES = ["Wait", "Entrance"];

/** The files in programs/ that compile on each release. A later release is checked with all of them. */
const PROGRAMS: Readonly<Record<string, readonly string[]>> = {
  e0cf9c7: ["stubs-0.1.ts"],
  "597440a": ["stubs-0.1.ts"],
  ec2a199: ["stubs-0.2.ts", "retry-0.2.ts"],
  c2809dd: ["stubs-0.1.ts", "stubs-0.2.ts", "stubs-0.3.ts", "mocks-0.3.ts"],
};

/** Returns mocks.ts, which uses the types of 0.1, with the types that a user of the release would write. */
function mocksOf(release: string): string {
  const source = readFileSync(join(import.meta.dirname, "programs/mocks.ts"), "utf8");
  if (V0_1.includes(release)) return source;
  return source
    .replaceAll(/\bTask(?=Context|Handler)/g, V0_2.includes(release) ? "Durable" : "Workflow")
    .replaceAll(": TaskWorker", ": TaskWorker<number>");
}

/** Emits a checkout's published declarations. Returns the file for each import specifier. */
async function emitDeclarations(checkout: string, outDir: string): Promise<Record<string, string>> {
  const config = join(checkout, "tsconfig.build.json");
  await output(TSC, ["-p", config, "--outDir", outDir, "--emitDeclarationOnly", "--noCheck"], LIMIT);
  // Private members would make the two versions of a class incompatible whatever their public members are.
  for (const file of globSync(join(outDir, "**/*.d.ts"))) {
    writeFileSync(file, readFileSync(file, "utf8").replace(/^ +(#private;|protected (?!constructor).*;)$/gm, ""));
  }
  return Object.fromEntries(
    Object.entries(entryPoints(checkout)).map(([subpath, source]) => [
      join("quorate", subpath),
      join(outDir, source.replace(/^\.\/src\/(.*)\.ts$/, "$1.d.ts")),
    ]),
  );
}

/** Type-checks the files in `include` against the declarations in `entries`. */
function typeCheck(project: string, entries: Record<string, string>, include: string[]): ReturnType<typeof run> {
  const paths = Object.fromEntries(Object.entries(entries).map(([specifier, file]) => [specifier, [file]]));
  const compilerOptions = { paths, noUnusedLocals: false, isolatedDeclarations: false };
  writeFileSync(join(project, "checks.json"), JSON.stringify({ extends: "./tsconfig.json", compilerOptions, include }));
  return run(TSC, ["-p", join(project, "checks.json")], LIMIT);
}

for (const release of releases()) {
  test(`the types, class members, stubs and examples of ${release} type-check against the current declarations`, {
    skip: missingHistory(release),
  }, async () => {
    const project = checkOut(release);
    const released = await emitDeclarations(project, join(project, "released"));
    for (const program of PROGRAMS[release] ?? Object.values(PROGRAMS).flat()) {
      cpSync(join(import.meta.dirname, "programs", program), join(project, "programs", program));
    }
    writeFileSync(join(project, "programs/mocks.ts"), mocksOf(release));
    const onRelease = await typeCheck(project, released, ["programs"]);
    assert.equal(onRelease.code, 0, `the programs must compile on ${release} itself:\n${onRelease.stdout}`);
    eraseClasses(released, UNOBTAINABLE_CLASSES);
    const current = await emitDeclarations(CURRENT, join(project, "current"));
    const checks = compatibilityChecks(released, V0_1.includes(release) ? ONE_WAY_IN_0_1 : ONE_WAY);
    writeFileSync(join(project, "checks.ts"), checks);
    const { code, stdout, stderr } = await typeCheck(project, current, ["checks.ts", "examples", "programs"]);
    const lines = checks.split("\n");
    const report = stdout.replace(/^.*checks\.ts\((\d+),\d+\):/gm, (_, line) => `${lines[Number(line) - 1]}\n`);
    assert.equal(code, 0, report + stderr);
  });
}
