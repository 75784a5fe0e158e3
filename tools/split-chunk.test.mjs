// This test is in tools/ because it needs the bundler's parser, which is installed here.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { splitChunk } from "../scripts/package/split-chunk.mjs";

/** Splits and evaluates a chunk. `run` evaluates an expression in it, and `loads` counts the loads of the feature. */
function evaluate(feature, rest, eager = []) {
  const code = `// src/work.ts\nfunction unused() {}\n${feature}\n// src/main.ts\n${rest}`;
  const { main, files } = splitChunk(code, { work: /work/ }, eager);
  const chunk = { loads: 0 };
  const work = () => {
    chunk.loads++;
    return runInNewContext(files.work, { module: {} });
  };
  chunk.run = runInNewContext(`"use strict";${main}\n(source) => eval(source)`, { features$: { work } });
  return chunk;
}

test("a feature loads once, on its first call, and sees the rest of the chunk", () => {
  const chunk = evaluate(
    "var Job = class extends Base { size = SIZE; }; function isJob(value) { return value instanceof Job; }",
    "const SIZE = 3; var Base = class {}; function use() { return isJob(new Job()) && new Job().size; }",
  );
  assert.equal(chunk.loads, 0);
  assert.deepEqual([chunk.run("use()"), chunk.run("use()"), chunk.loads], [3, 3, 1]);
});

for (const [reason, feature, rest, eager] of [
  ["is used as a value", "class A { static f() { return 1; } } class B extends A {}", "const use = () => B.f();"],
  ["runs on import", "function a() { return b(); } function b() { return 1; }", "const n = a(), use = () => n;"],
  ["has a static block", "class A { static { seen.n = 1; } }", "function seen() {} const use = () => seen.n;"],
  ["reads a variable", "let n = 0; function read() { return n; }", "function use() { [n] = [1]; return read(); }"],
  ["writes a variable", "let n = 0; function add() { n++; }", "function use() { add(); return n; }"],
  ["an eager class calls", "function a() { return 1; }", "class Q { n = a(); } const use = () => new Q().n;", ["Q"]],
]) {
  test(`a declaration that ${String(reason)} stays`, () => {
    const chunk = evaluate(feature, rest, eager);
    assert.deepEqual([chunk.run("use()"), chunk.loads], [1, 0]);
  });
}

test("an indirect call of a feature during the import throws", () => {
  assert.throws(() => evaluate("function a() {}", "[1].map(() => a());"), /loaded\$work/);
});

test("exports and users of import() stay, and a feature without other code fails the build", () => {
  const code = '// src/work.ts\nclass A {}\nfunction b() { import("./b.js"); }\nexport { A };';
  assert.throws(() => splitChunk(code, { work: /work/ }, []), /no code of the feature "work" can move/);
});
