/**
 * Requires the recommended `defaults` in every example that opens a client with tasks, because readers copy examples.
 * It reads the manual's code blocks, the doc comments of the sources, the files of examples/ and the dashboard's example.
 */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { test } from "node:test";
import { DEFAULTS } from "../../src/shared/arguments/defaults.ts";
import { blocksIn, manual, read, root } from "./page.ts";

const RECOMMENDED = Object.keys(DEFAULTS).at(-1);
const OPTION = `defaults: "${RECOMMENDED}"`;
const FLAG = `--defaults ${RECOMMENDED}`;

/** Of the methods, only a module's own count: `worker.start()` opens no client, and `cluster.connect()` inherits. */
const OPENING =
  /(?:(?<![\w.#])|(?<=\bquorate\.|"quorate[\w/]*"\)\)\.))(connect|start|new Quorate|testCluster|checkWorkflow|replayWorkflow|QuorateModule\.forRoot\w*)\(/g;
const COMMAND = /\bquorate (?:worker|task replay) .*/g;

/** Whether `name` is a local function, or comes from a module whose clients have no tasks, such as `quorate/redis`. */
function isOtherFunction(code: string, name: string): boolean {
  const source = new RegExp(`^import [^;]*\\b${name}\\b[^;]* from "([^"]+)"`, "m").exec(code)?.[1];
  if (source !== undefined) return !/^quorate(\/(postgres|core|testing))?$/.test(source);
  return new RegExp(`\\b(function|const|async) ${name}\\b`).test(code);
}

/** Returns the text from `from` to the parenthesis that closes the first one. */
function callAt(code: string, from: number): string {
  let depth = 0;
  for (let at = from; at < code.length; at++) {
    if (code[at] === "(") depth++;
    if (code[at] === ")" && --depth === 0) return code.slice(from, at + 1);
  }
  return code.slice(from);
}

/** Returns the calls that open a client, and lack the option both in their arguments and in a constant that they name. */
function callsWithout(source: string): string[] {
  const code = source.replace(/\/\*\*[^]*?\*\/|(^|\s)\/\/.*/g, "");
  const constants = [...code.matchAll(/\bconst (\w+) = ([{"][^;]*);/g)].filter(([, name, value]) =>
    `${name}: ${value}`.includes(OPTION),
  );
  return [...code.matchAll(OPENING)]
    .filter(([, name]) => !isOtherFunction(code, name))
    .map(({ index }) => callAt(code, index))
    .filter((call) => !/^QuorateModule.*\bclient\b/s.test(call)) // The module refuses `defaults` beside a client.
    .filter((call) => !call.includes(OPTION) && !constants.some(([, name]) => new RegExp(`\\b${name}\\b`).test(call)));
}

function omissionsOn(page: string): string[] {
  return blocksIn(page).flatMap(({ language, text }) => {
    if (/^([cm]?[tj]s|typescript|javascript)$/.test(language)) return callsWithout(text);
    if (!/^(sh|bash|console)$/.test(language)) return [];
    return (text.replaceAll("\\\n", "").match(COMMAND) ?? []).filter((command) => !command.includes(FLAG));
  });
}

/** Returns the doc comments of a source file as Markdown. */
function docComments(source: string): string {
  return (source.match(/\/\*\*[^]*?\*\//g) ?? []).join("\n").replace(/^ *\* ?/gm, "");
}

function assertNone(files: readonly string[], omissionsIn: (text: string) => string[]): void {
  assert.ok(files.length > 50, `only ${files.length} files were found`);
  const omissions = files.flatMap((file) => omissionsIn(read(file)).map((omission) => `${file}: ${omission}`));
  assert.deepEqual(omissions, [], `add ${OPTION} or ${FLAG} to:\n${omissions.join("\n")}`);
}

test("an omitted or older value is found", () => {
  const calls = [
    "connect(url)",
    'connect(url, { defaults: "0.5" })',
    'start({\n  dataDir: join(root, "data"),\n})',
    "new Quorate(store)",
    "testCluster({ members: 3 })",
    "QuorateModule.forRoot({ connect: options })",
  ];
  for (const call of calls) {
    assert.deepEqual(callsWithout(`await ${call}; // ${OPTION}\nother({ ${OPTION} });`), [call]);
  }
  assert.deepEqual(callsWithout('import { connect } from "quorate/postgres";\nconnect(pool);'), ["connect(pool)"]);
  assert.deepEqual(callsWithout('(await import("quorate/postgres")).connect(url);'), ["connect(url)"]);
  assert.deepEqual(callsWithout("quorate.start({ dataDir });"), ["start({ dataDir })"]);
  assert.deepEqual(omissionsOn("```sh\nquorate worker a.ts\nquorate workers\n```"), ["quorate worker a.ts"]);
  assert.deepEqual(omissionsOn(docComments("  /**\n   * ```ts\n   * connect(url);\n   * ```\n   */")), [
    "connect(url)",
  ]);
});

test("calls that have the option, or cannot take it, are accepted", () => {
  for (const code of [
    `connect(urls.map((url) => route(url)), { ${OPTION} });`,
    `const options = { ${OPTION} } as const;\nconnect(url, options);`,
    `const defaults = "${RECOMMENDED}";\nconnect(url, { defaults });`,
    'import { connect } from "quorate/redis";\nconnect(url);',
    "pool.connect(); type.start({ concurrency: 4 });",
    "function start(id) {}\nstart(1);",
    "QuorateModule.forRoot({ client });",
  ]) {
    assert.deepEqual(callsWithout(code), []);
  }
});

test("the manual's examples have the recommended defaults", () => {
  assertNone(manual, omissionsOn);
});

test("the examples in doc comments have the recommended defaults", () => {
  const sources = globSync("src/**/*.ts", { cwd: root }).filter((file) => !file.endsWith(".test.ts"));
  assertNone(sources, (source) => omissionsOn(docComments(source)));
});

test("the programs in examples/ have the recommended defaults", () => {
  assertNone(globSync("examples/**/*.ts", { cwd: root }), callsWithout);
});

test("the program that the dashboard shows for an empty store has the recommended defaults", () => {
  const source = read("dashboard/pages/usage.tsx");
  assert.match(source, /await connect\(/);
  assert.deepEqual(callsWithout(source), []);
});
