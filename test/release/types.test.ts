/** Checks that programs that compiled against a release's type declarations also compile against the current ones. */
import assert from "node:assert/strict";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { output, run } from "../support/programs.ts";
import { compatibilityChecks, eraseClasses, type OneWayTypes } from "./declarations.ts";
import { CURRENT, checkOut, entryPoints, missingHistory, releases } from "./releases.ts";

const TSC = join(CURRENT, "node_modules/.bin/tsc");
const LIMIT = { timeoutMs: 300_000 };
/**
 * Types that only flow into or out of the library. Never list an interface that users implement, or a type that such an
 * interface returns.
 */
const ONE_WAY: OneWayTypes = {
  inputs: /Options$/,
  outputs: /^(RunningMember|TransactionStats|QueueLength|KafkaGroup|RabbitMqClient)$/,
};

/**
 * Internal classes that the releases' declarations mention only as parameters. No entry point exports them and no public
 * call returns one, so a program cannot have an instance.
 */
const UNOBTAINABLE_CLASSES = ["Wait", "Entrance"];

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

for (const release of releases()) {
  test(`the types, class members and examples of ${release} type-check against the current declarations`, {
    skip: missingHistory(release),
  }, async () => {
    const project = checkOut(release);
    const released = await emitDeclarations(project, join(project, "released"));
    eraseClasses(released, UNOBTAINABLE_CLASSES);
    const current = await emitDeclarations(CURRENT, join(project, "current"));
    const checks = compatibilityChecks(released, ONE_WAY);
    writeFileSync(join(project, "checks.ts"), checks);
    const paths = Object.fromEntries(Object.entries(current).map(([specifier, file]) => [specifier, [file]]));
    const config = {
      extends: "./tsconfig.json",
      compilerOptions: { paths, noUnusedLocals: false },
      include: ["checks.ts", "examples"],
    };
    writeFileSync(join(project, "checks.json"), JSON.stringify(config));
    const { code, stdout, stderr } = await run(TSC, ["-p", join(project, "checks.json")], LIMIT);
    const lines = checks.split("\n");
    const report = stdout.replace(/^.*checks\.ts\((\d+),\d+\):/gm, (_, line) => `${lines[Number(line) - 1]}\n`);
    assert.equal(code, 0, report + stderr);
  });
}
