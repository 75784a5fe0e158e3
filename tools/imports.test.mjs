// Tests the import checks. Each violation must be reported when added to a small source tree, and the clean tree must
// pass.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { checkImports } from "./imports.mjs";
import { MODULES, WORK_ENTRIES } from "./layers.mjs";

const tempDirs = [];
after(() => {
  for (const folder of tempDirs) rmSync(folder, { recursive: true });
});

const CLEAN = {
  "package.json":
    '{ "type": "module", "dependencies": { "@bufbuild/protobuf": "2", "pino": "10" }, "devDependencies": { "fast-check": "4" } }',
  "node_modules/@bufbuild/protobuf/package.json": '{ "name": "@bufbuild/protobuf", "main": "i.js" }',
  "node_modules/@bufbuild/protobuf/i.js": "",
  "node_modules/fast-check/package.json": '{ "name": "fast-check", "main": "i.js" }',
  "node_modules/fast-check/i.js": "",
  "node_modules/pino/package.json": '{ "name": "pino", "main": "i.js" }',
  "node_modules/pino/i.js": "",
  "src/environment.ts": "export interface Clock { now(): number }",
  "src/errors.ts": 'import type { Clock } from "./environment.ts"; export type E = Clock;',
  "src/index.ts": 'export * from "./server/replica/replica.ts";',
  "src/shared/wire/kv.ts": 'import "@bufbuild/protobuf"; export const a = 1;',
  "src/server/consensus/engine.ts":
    'import type { E } from "../../errors.ts"; import { a } from "../../shared/wire/kv.ts"; export type G = E; export { a };',
  "src/server/consensus/engine.test.ts":
    'import { test } from "node:test"; import "fast-check"; import "./testing/net.ts"; import "./engine.ts"; test("x", () => {});',
  "src/server/consensus/testing/net.ts": 'import "node:assert"; export const net = 1;',
  "src/server/state-machine/tree.ts": "export const t = 1;",
  "src/server/replica/replica.ts":
    'import "../consensus/engine.ts"; import "../state-machine/tree.ts"; export const r = 1;',
  "src/simulator/cluster/world.ts": 'import "../../server/replica/replica.ts";',
  "src/work/tasks/tasks.ts": "export {};",
  "src/work/queue/queue.ts": "export {};",
  "src/work/operations/operator.ts": "export {};",
  "src/work/operations.ts": 'import "./tasks/tasks.ts";',
  "src/cli/task.ts": 'import "../work/operations.ts"; import type { r } from "../index.ts";',
  "src/work/tasks/run/scheduler.ts": "export {};",
  "src/work/tasks/run/steps/calls.ts": 'import "../scheduler.ts";',
  "src/shared/node/disk.ts": 'import "node:fs";',
};

/**
 * @returns {Promise<string[]>} the problems reported for the clean tree with the files in `changes` added or replaced
 */
async function problemsWith(changes) {
  const root = mkdtempSync(join(tmpdir(), "quorate-imports-"));
  tempDirs.push(root);
  for (const [path, text] of Object.entries({ ...CLEAN, ...changes })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return (await checkImports(root)).problems;
}

test("reports no problems for a tree that follows the rules", async () => {
  assert.deepEqual(await problemsWith({}), []);
});

const VIOLATIONS = [
  ["an import from a higher layer", "src/server/persistence/a.ts", 'import "../replica/replica.ts";', "layer 2"],
  [
    "a type import from a higher layer",
    "src/server/persistence/a.ts",
    'import type { r } from "../replica/replica.ts";',
    "layer 2",
  ],
  [
    "an inline type import from a higher layer",
    "src/server/persistence/a.ts",
    'export type R = typeof import("../replica/replica.ts");',
    "layer 2",
  ],
  [
    "a re-export from a higher layer",
    "src/server/persistence/a.ts",
    'export { r } from "../replica/replica.ts";',
    "layer 2",
  ],
  [
    "consensus importing the state machine",
    "src/server/consensus/a.ts",
    'import "../state-machine/tree.ts";',
    "layer 1",
  ],
  [
    "the state machine importing consensus",
    "src/server/state-machine/a.ts",
    'import "../consensus/engine.ts";',
    "layer 1",
  ],
  [
    "a test importing from a higher layer",
    "src/server/consensus/a.test.ts",
    'import "../replica/replica.ts";',
    "layer 1",
  ],
  [
    "the replica importing the simulator",
    "src/server/replica/a.ts",
    'import "../../simulator/cluster/world.ts";',
    "layer 3",
  ],
  ["layer 0 importing a module", "src/errors.ts", 'import "./shared/wire/kv.ts";', "layer 0"],
  ["a module importing the entry point", "src/integrations/monitoring/a.ts", 'import "../../index.ts";', "layer 9"],
  ["the CLI importing the code of the entry point", "src/cli/main.ts", 'import "../index.ts";', "entry-point-code"],
  ...["cli", "dashboard/server", "integrations/http"].map((frontEnd) => [
    `${frontEnd} importing a type from inside work/`,
    `src/${frontEnd}/a.ts`,
    `import type { T } from "${frontEnd.replace(/\w+/g, "..")}/work/tasks/tasks.ts";`,
    "work-entries",
  ]),
  ["a Node import in a pure module", "src/shared/wire/a.ts", 'import "node:zlib";', "pure-node"],
  ["a Node type in a pure module", "src/shared/wire/a.ts", 'import type { Hash } from "node:crypto";', "pure-node"],
  ["a Node import in layer 0", "src/errors.ts", 'import "node:util";', "pure-node"],
  ["a package import in a pure module", "src/server/state-machine/a.ts", 'import "@bufbuild/protobuf";', "pure-npm"],
  ["a package import in layer 0", "src/errors.ts", 'import "@bufbuild/protobuf";', "pure-npm"],
  [
    "an unlisted package in a test of a pure module",
    "src/server/state-machine/a.test.ts",
    'import "pino";',
    "test-package",
  ],
  [
    "the replica importing the Node disk implementation",
    "src/server/replica/a.ts",
    'import "../../shared/node/disk.ts";',
    "through-ports",
  ],
  ["the simulator importing a Node built-in", "src/simulator/cluster/a.ts", 'import "node:net";', "through-ports"],
  [
    "shipped code importing a development dependency",
    "src/server/persistence/a.ts",
    'import "fast-check";',
    "dev-package",
  ],
  ["shipped code importing test code", "src/server/consensus/a.ts", 'import "./testing/net.ts";', "to-test"],
  ...["client/coordination", "transactions", "client/discovery"].map((feature) => [
    `${feature} importing another feature`,
    `src/${feature}/a.ts`,
    `import "${feature.replace(/\w+/g, "..")}/work/tasks/tasks.ts";`,
    "layer 7",
  ]),
  ["sessions importing a feature", "src/client/session/a.ts", 'import "../../work/tasks/tasks.ts";', "layer 6"],
  ["steps importing the task API", "src/work/tasks/run/a.ts", 'import "../tasks.ts";', "task-folders"],
  ["error copies importing a run", "src/work/tasks/run/errors/a.ts", 'import "../scheduler.ts";', "task-folders"],
  ["a folder importing its later subfolder", "src/work/tasks/run/a.ts", 'import "./steps/calls.ts";', "task-folders"],
  ["the store importing a run", "src/work/tasks/store/a.ts", 'import "../run/scheduler.ts";', "task-folders"],
  ["claims importing the queue API", "src/work/queue/claims/a.ts", 'import "../queue.ts";', "queue-folders"],
  ["the queue importing tasks", "src/work/queue/a.ts", 'import "../tasks/tasks.ts";', "work-folders"],
  ["storage importing the queue", "src/work/storage/a.ts", 'import "../queue/queue.ts";', "work-folders"],
  [
    "the client importing the server",
    "src/client/kv/a.ts",
    'import "../../server/state-machine/tree.ts";',
    "folder-order",
  ],
  ["work importing the server", "src/work/queue/a.ts", 'import "../../server/replica/replica.ts";', "folder-order"],
  [
    "a backend importing the server",
    "src/backends/a.ts",
    'import "../server/replica/replica.ts";',
    "backend-to-server",
  ],
  ["tasks importing operations", "src/work/tasks/a.ts", 'import "../operations/operator.ts";', "work-folders"],
  ["an import of a missing file", "src/server/persistence/a.ts", 'import "./gone.ts";', "unresolved"],
];
for (const [name, path, text, rule] of VIOLATIONS) {
  test(`reports ${name}`, async () => {
    const problems = await problemsWith({ [path]: text });
    // An import from a later folder can also be one from a higher layer.
    const others = rule === "folder-order" ? problems : problems.filter((each) => !each.includes(": folder-order ("));
    assert.equal(others.length, 1, problems.join("\n"));
    assert.ok(others[0].startsWith(`${path} -> `) && others[0].includes(`: ${rule} (`), others[0]);
  });
}

test("reports a cycle of type imports", async () => {
  const problems = await problemsWith({
    "src/server/persistence/a.ts": 'import type { B } from "./b.ts"; export type A = B[];',
    "src/server/persistence/b.ts": 'import type { A } from "./a.ts"; export type B = A | 1;',
  });
  assert.ok(problems.length > 0 && problems.every((problem) => problem.includes(": cycle (")), problems.join("\n"));
});

test("reports a module without a layer", async () => {
  assert.deepEqual(await problemsWith({ "src/utils/a.ts": "export {};" }), [
    "src/utils/a.ts: its folder has no layer; add it to tools/layers.mjs",
  ]);
});

test("reports a folder of tasks/ without a layer", async () => {
  assert.deepEqual(await problemsWith({ "src/work/tasks/run/utils/a.ts": "export {};" }), [
    "src/work/tasks/run/utils/a.ts: its folder has no layer; add it to tools/layers.mjs",
  ]);
});

test("reports a folder or a file of work/ without a place", async () => {
  for (const path of ["src/work/utils/a.ts", "src/work/a.ts"]) {
    assert.deepEqual(await problemsWith({ [path]: "export {};" }), [
      `${path}: it is in neither WORK_FOLDERS nor WORK_ENTRIES; add it to tools/layers.mjs`,
    ]);
  }
});

test("reports a submission that bypasses submit/commit.ts", async () => {
  assert.deepEqual(await problemsWith({ "src/work/tasks/a.ts": "export const f = (queue) => queue.sendBulk([]);" }), [
    "src/work/tasks/a.ts: it calls sendBulk; submit through src/work/tasks/submit/commit.ts",
  ]);
});

test("reports a front end that reaches a type's keys through a handle", async () => {
  assert.deepEqual(
    await problemsWith({ "src/integrations/http/a.ts": "export const keysOf = (h) => h.typeContext.keys;" }),
    ["src/integrations/http/a.ts: it uses typeContext; move that code to src/work/operations/"],
  );
});

test("work/ has at most five entry files", () => assert.ok(WORK_ENTRIES.length <= 5));

test("reports a tree without sources", async () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-imports-"));
  tempDirs.push(root);
  mkdirSync(join(root, "src"));
  assert.match((await checkImports(root)).problems.join(), /there are no sources/);
});

test("the sameLayer entries in MODULES form no cycle, and name only modules of the same layer", () => {
  const reach = (name, seen) => {
    assert.ok(!seen.includes(name), `${[...seen, name].join(" -> ")} is a cycle`);
    for (const next of MODULES[name].sameLayer ?? []) {
      assert.equal(MODULES[next].layer, MODULES[name].layer);
      reach(next, [...seen, name]);
    }
  };
  for (const name of Object.keys(MODULES)) reach(name, []);
});
