import assert from "node:assert/strict";
import { test } from "node:test";
import { isPure } from "./layers.mjs";
import { findBypasses, findImpurities } from "./purity.mjs";

const VIOLATIONS = {
  Date: "export const t: number = Date.now();",
  "new Date": "export const t = new Date();",
  "Math.random": "export const r: number = Math.random();",
  "Math.random in parts": "const { random } = Math; export const r: number = random();",
  "Math by index": 'export const r: number = Math["random"]();',
  setTimeout: "setTimeout(() => {}, 1);",
  performance: "export const p: number = performance.now();",
  crypto: "export const id: string = crypto.randomUUID();",
  process: "export const p: number = process.pid;",
  "process as a value": "export const it = { process };",
  globalThis: "export const t: unknown = globalThis.Date;",
  Buffer: 'export const b = Buffer.from("x");',
  await: "export async function f(): Promise<void> { await 1; }",
  async: "export const f = async () => 1;",
  "for await": "async function f(x: any) { for await (const y of x) y; }",
  "a Promise": "export const p = Promise.resolve();",
  "a Promise type": "export function f(): Promise<void>;",
  "import()": 'export const m = import("./x.ts");',
  "import.meta": "export const u: string = import.meta.url;",
  WeakRef: "export const w = new WeakRef({});",
  eval: 'eval("1");',
  "a default value": "export function f(now: number = Date.now()): number { return now; }",
  "inside a template": "export const s = `at ${Date.now()}`;",
};
for (const [name, text] of Object.entries(VIOLATIONS)) {
  test(`reports a violation in a pure module: ${name}`, () => {
    const problems = findImpurities("src/server/consensus/a.ts", text);
    assert.ok(problems.length > 0);
    assert.match(problems[0], /^src\/server\/consensus\/a\.ts:1:\d+: .* is not allowed in a pure module/);
  });
}

test("ignores forbidden names in comments, strings and property names", () => {
  const text = `
    // Date.now() and Math.random() and await in a comment
    /* setTimeout */
    export const text: string = "process.exit(1), new Date()" + \`Promise\`;
    export interface Options { readonly process: string; crypto(): void; performance?: number }
    export const options = { process: "x", crypto() {}, performance: 1 };
    export const value: string = options.process;
    export const { process: renamed } = options;
    export class Machine { self = 1; window(): number { return this.self; } }
    export const big: number = Math.max(1, 2);
    export const pattern: RegExp = /await Promise/;
  `;
  assert.deepEqual(findImpurities("src/server/consensus/a.ts", text), []);
});

test("environment.ts may use the Promise type, but not create a promise", () => {
  assert.deepEqual(findImpurities("src/environment.ts", "export interface Disk { sync(): Promise<void> }"), []);
  assert.equal(findImpurities("src/environment.ts", "export const p = Promise.resolve();").length, 1);
});

test("an entry in EXCEPTIONS allows only the listed global in the listed file, and is reported if it is unused", () => {
  const text = "export const g: unknown = globalThis;";
  assert.deepEqual(findImpurities("src/shared/wire/byte-string.ts", text), []);
  assert.equal(findImpurities("src/shared/wire/other.ts", text).length, 1);
  assert.equal(findImpurities("src/shared/wire/byte-string.ts", `${text} Date.now();`).length, 1);
  assert.match(findImpurities("src/shared/wire/byte-string.ts", "export {};")[0], /no longer uses globalThis/);
});

test("isPure accepts the files of pure modules and layer 0, but not test code or entry points", () => {
  const paths = {
    "src/server/consensus/raft/raft.ts": true,
    "src/shared/wire/gen/rpc_pb.ts": true,
    "src/errors.ts": true,
    "src/server/consensus/raft/raft.test.ts": false,
    "src/server/consensus/testing/net.ts": false,
    "src/index.ts": false,
    "src/server/persistence/log.ts": false,
    "test/cli/a.ts": false,
  };
  for (const [path, pure] of Object.entries(paths)) assert.equal(isPure(path), pure, path);
  assert.equal(
    isPure("src/transactions/protocol/machine.ts"),
    true,
    "a pure subfolder of an impure module must count as pure",
  );
});

test("a module that does I/O through environment.ts may await, but not use global clocks, randomness or timers", () => {
  const waiting = "export async function f(): Promise<void> { await Promise.resolve(); }";
  assert.deepEqual(findBypasses("src/simulator/virtual/a.ts", waiting), []);
  assert.deepEqual(
    findBypasses("src/simulator/virtual/a.ts", "export const f = (process: Life): void => process.end();"),
    [],
  );
  for (const name of ["Date", "setTimeout", "Math.random", "process", "Buffer", "globalThis"]) {
    const [problem = "nothing"] = findBypasses("src/simulator/virtual/a.ts", VIOLATIONS[name]);
    assert.match(problem, /^src\/simulator\/virtual\/a\.ts:1:\d+: .* bypasses the simulator/, name);
  }
});
