/** Checks that the patches of benchmarks and of long tests still apply. `mutants.test.ts` does that for the mutants. */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { basename, join } from "node:path";
import { test } from "node:test";
import { patchedSources, VARIANTS } from "../../bench/variants.ts";
import { SITES, withDefect } from "../fuzz/defect-sites.ts";
import { tableWith } from "../work/life-cycle-mutant.ts";
import { mutants } from "./catalogue.ts";

const ROOT = join(import.meta.dirname, "../..");
/** Module hooks, the plugins of bundlers, and the mutation suite's own patcher. */
const PATCHING =
  /\bregisterHooks\b|\bregister\b.*"node:module"|\bmodule\.register\b|-loader\b|\bonLoad\b|\bapplyPatches\b/;

const textOf = (file: string): string => readFileSync(join(ROOT, file), "utf8");
const find = (glob: string): string[] =>
  globSync(glob, { cwd: ROOT, exclude: (path) => basename(path) === "node_modules" });
const assertParses = (source: string): void => assert.doesNotThrow(() => stripTypeScriptTypes(source));

for (const { name } of VARIANTS) {
  test(`the benchmark variant "${name}" applies, and the result parses`, () => {
    assert.equal(VARIANTS.filter((each) => each.name === name).length, 1);
    for (const source of patchedSources(name).values()) assertParses(source);
  });
}

test("benchmarks patch the sources only through bench/variants.ts", () => {
  const patching = find("bench/**/*.{ts,mts,js,mjs,cjs}").filter((file) => PATCHING.test(textOf(file)));
  assert.deepEqual(patching, [join("bench", "variants.ts")]);
});

test("the catalogue has the mutants of every file", async () => {
  const modules = await Promise.all(
    find("test/mutation/mutants/*.ts").map((file) => import(`./mutants/${basename(file)}`)),
  );
  const defined = modules.flatMap((each) => Object.values(each).flat()).filter((each) => each.patches);
  assert.deepEqual(new Set(defined.map(({ name }) => name)), new Set(mutants.map(({ name }) => name)));
});

for (const [target, [file]] of Object.entries(SITES)) {
  test(`a defect for the fuzz target ${target} applies, and the result parses`, () => {
    const source = withDefect(target, "null.planted")(file, textOf(file));
    assert.match(source, /null\.planted/);
    assertParses(source);
  });
}

test("a changed action of the life cycle applies, and the result parses", () => {
  assertParses(tableWith("return", "complete", "fail"));
});
