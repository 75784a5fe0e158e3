/** The examples and TypeScript snippets of the latest release compile against the declarations that the working tree publishes. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { output, run } from "../../support/programs.ts";
import { CURRENT, copyRelease, entryPoints, LATEST, missingHistory } from "../releases.ts";
import { listedAs, type ReleasedCode, releasedCode } from "./programs.ts";

const TSC = join(CURRENT, "node_modules/.bin/tsc");
const LIMIT = { timeoutMs: 300_000 };
/** The settings of a strict application. */
const OPTIONS = {
  strict: true,
  module: "nodenext",
  moduleDetection: "auto",
  target: "es2023",
  lib: ["es2024", "esnext.array", "esnext.collection", "esnext.disposable"],
  types: ["node"],
  allowImportingTsExtensions: true,
  experimentalDecorators: true,
  skipLibCheck: true,
  noEmit: true,
};
/** A snippet that is not run may use names, files and packages that its page leaves out, and what they return has no type. */
const MISSING_CONTEXT = /error TS(2304|2347|2834|7006):|error TS2307: Cannot find module '(?!quorate)/;
/** These have other errors with the release's own declarations too. */
const NEVER_COMPILED = [
  "docs/data/codecs.md:45",
  "docs/jobs/managing.md:6",
  "docs/jobs/nextjs.md:69",
  "docs/postgres/hosted.md:52",
  "docs/recipes/agent.md:8",
  "docs/recipes/context.md:7",
  "docs/start/tutorial.md:74",
  "docs/transactions/two-phase-commit.md:88",
];
const GLOBALS = `export {}; declare global { const q: import("quorate").Quorate; const endpoints: string; }`;

/** Emits the declarations, which lack what is `@internal`. Returns the `paths` that resolve the package to them. */
async function emitDeclarations(outDir: string): Promise<Record<string, string[]>> {
  const config = join(CURRENT, "tsconfig.build.json");
  await output(TSC, ["-p", config, "--outDir", outDir, "--emitDeclarationOnly", "--noCheck"], LIMIT);
  return Object.fromEntries(
    Object.entries(entryPoints(CURRENT)).map(([subpath, source]) => [
      subpath.replace(".", "quorate"),
      [join(outDir, source.replace(/^\.\/src\/(.*)\.ts$/, "$1.d.ts"))],
    ]),
  );
}

const fileOf = ({ page, line }: ReleasedCode): string => `snippets/${page}-${line}.ts`;

test(`the examples and snippets of ${LATEST} compile`, { skip: missingHistory(LATEST) }, async () => {
  const project = copyRelease(LATEST, ["examples"]);
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(project, path)), { recursive: true });
    writeFileSync(join(project, path), text);
  };
  const code = releasedCode().filter(({ file, extension }) => file === null && extension === "ts");
  const snippets = new Map(code.map((snippet) => [fileOf(snippet), snippet]));
  assert.ok(snippets.size > 100, `only ${snippets.size} snippets were found`);
  for (const [file, { before, source, after }] of snippets) write(file, `${before}\n${source.text}\n${after}`);
  write("snippets/globals.d.ts", GLOBALS);
  write("package.json", '{ "type": "module" }');
  const compilerOptions = { ...OPTIONS, paths: await emitDeclarations(join(project, "declarations")) };
  write("tsconfig.json", JSON.stringify({ compilerOptions, include: ["examples", "snippets"] }));

  const { code: status, stdout } = await run(TSC, ["-p", project, "--pretty", "false"], LIMIT);
  const errors = stdout.split(/\n(?! )/).filter((error) => error !== "");
  assert.equal(status === 0, errors.length === 0, stdout);
  const failures = errors.flatMap((error) => {
    const file = /(?:examples|snippets)\/[^(]+(?=\()/.exec(error)?.[0] ?? "the project";
    const snippet = snippets.get(file);
    return snippet?.notRun && MISSING_CONTEXT.test(error) ? [] : [{ name: snippet?.name ?? file, error }];
  });
  const listed = [...NEVER_COMPILED, ...listedAs("failToCompile")];
  const unlisted = failures.filter(({ name }) => !listed.includes(name));
  assert.equal(
    unlisted.length,
    0,
    unlisted.map(({ name, error }) => `${name}: ${error.replace(/^\S+: (?=error)/, "")}`).join("\n"),
  );
  const stale = listed.filter((name) => !failures.some((failure) => failure.name === name));
  assert.deepEqual(stale, [], "these programs compile or do not exist: remove them from their list");
});
