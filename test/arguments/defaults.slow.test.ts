/** The entry points of the option `defaults`, its reference page, and its timeout. */
import assert from "node:assert/strict";
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { runInThisContext } from "node:vm";
import { connect as connectPostgres } from "../../src/client/backends/postgres/index.ts";
import { clusterContext } from "../../src/client/session/cluster-context.ts";
import { TaskType } from "../../src/client/work/tasks/task-type.ts";
import { connect, Quorate, start } from "../../src/index.ts";
import { QuorateModule } from "../../src/nestjs/index.ts";
import { DEFAULTS } from "../../src/shared/arguments/defaults.ts";
import { checkWorkflow, exportHistory, replayWorkflow, testCluster } from "../../src/simulator/testkit/index.ts";
import { quorate } from "../e2e/command.ts";
import { startApplication } from "../nestjs/fixture.ts";

const root = join(import.meta.dirname, "../..");
const read = (path: string): string => readFileSync(join(root, path), "utf8");
const cwd = mkdtempSync(join(tmpdir(), "quorate-defaults-"));
after(() => rmSync(cwd, { recursive: true, force: true }));
const hasDefaults = (q: Quorate): boolean => TaskType.optionsOf(q.tasks.type("t")).refundTypeRate === true;

/** Gives each field of a nested option a dotted name, such as `steps.attempts`. */
const flattened = ([name, value]) =>
  typeof value === "object" && Object.keys(value).length > 0
    ? Object.entries(value).flatMap(([field, inner]) => flattened([`${name}.${field}`, inner]))
    : [[name, value]];

test("the reference page lists the table", () => {
  const [version, sections] = Object.entries(DEFAULTS).at(-1);
  const heading = `What ${version} sets`;
  const parts = read("docs/reference/defaults.md").split(/^## /m);
  const table = parts.find((part) => part.startsWith(heading));
  assert.ok(table, `the page has no section "${heading}"`);
  const rows = table.matchAll(/^\| [^|]+ \| \[?`([\w.]+)`[^|]* \| `([^`]+)` \|/gm);
  assert.deepEqual(
    new Set(Array.from(rows, ([, name, value]) => [name, runInThisContext(`(${value})`)])),
    new Set(Object.values(sections).flatMap(Object.entries).flatMap(flattened)),
  );
});

test("no code but the table names a version", () => {
  const naming = globSync("src/**/*.ts", { cwd: root })
    .map((path) => path.replaceAll("\\", "/"))
    .filter((path) => !/\.test\.ts$|^src\/simulator\/cluster\//.test(path))
    // These name the release that another worker runs.
    .filter((path) => !/(peer-check|outdated-workers)\.ts$/.test(path))
    .filter((path) => /^(?!\s*(?:\/?\*|\/\/)).*(?<!defaults: )"0\.(?:[5-9]|\d\d)"/m.test(read(path)));
  assert.deepEqual(naming, ["src/shared/arguments/defaults.ts"]);
});

test("an unknown version is refused", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  for (const defaults of ["0.4", "0.6.0", "toString", 0.6]) {
    for (const call of [
      () => start({ dataDir: cwd, defaults }),
      () => connect(`unix://${cwd}/none`, { defaults }),
      () => connectPostgres(`postgres:///none?host=${cwd}`, { defaults }),
      () => testCluster({ defaults }),
      () => cluster.connect({ defaults }),
      () => checkWorkflow(() => null, { input: 1, defaults }),
      () => QuorateModule.forRoot({ start: {}, defaults }),
      () => q.tasks.type("t", { defaults }),
    ])
      await assert.rejects(async () => await call(), { code: "INVALID_ARGUMENT", message: /defaults.*"0.5" or "0.6"/ });
  }
  assert.throws(() => QuorateModule.forRoot({ client: q, defaults: "0.6" }), /where you create it/);
});

test("the Nest module, start(), the CLI and the checks pass it to their clients", async () => {
  const dataDir = join(cwd, "data");
  await using app = await startApplication({}, { start: { dataDir, shared: true }, defaults: "0.6" });
  const seen = new Set<boolean>();
  const define = (q: Quorate) => {
    seen.add(hasDefaults(q));
    return q.tasks.define("t", () => 1);
  };
  const history = await exportHistory(await define(app.get(Quorate)).submit(1));
  await replayWorkflow(define, history, { defaults: "0.6" });
  await checkWorkflow(define, { input: 1, defaults: "0.6" });
  assert.deepEqual([...seen], [true]);

  const file = join(cwd, "handlers.mjs");
  writeFileSync(
    file,
    `export default (q) => { const t = q.tasks.type("t"); throw new Error("has " + t.constructor.optionsOf(t).refundTypeRate); };`,
  );
  for (const [command, variable, expected] of [
    [["worker", file], "0.6", /has true/],
    [["task", "replay", file, "--defaults=0.6"], "0.5", /has true/],
    [["worker", file], "0.4", /QUORATE_DEFAULTS is "0.4": give 0.5 or 0.6/],
  ] as const) {
    const { stderr } = await quorate([...command, "--data-dir", dataDir], { cwd, env: { QUORATE_DEFAULTS: variable } });
    assert.match(stderr, expected);
  }
});

for (const members of [1, 2]) {
  test(`a call ends in a long outage of 1 of ${members} members, but not in a short one or for its length`, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    await using cluster = await testCluster({ members, clock: "manual", defaults: "0.6" });
    const options = [{}, { defaults: "0.5" }, { outageTimeoutMs: Number.POSITIVE_INFINITY }] as const;
    const clients = await Promise.all(options.map((each) => cluster.connect(each)));
    await cluster.play(Promise.all(clients.map((q) => q.tasks.type("t").submit(0))));
    const submitThroughOutage = async (ms: number): Promise<string> => {
      cluster.member(0).crash();
      const outcomes = clients.map((q) =>
        q.tasks
          .type("t")
          .submit(1)
          .then(
            () => "ok",
            ({ code }) => code,
          ),
      );
      await cluster.advance(ms);
      await cluster.member(0).restart();
      return (await cluster.play(Promise.all(outcomes))).join();
    };
    using longCall = clusterContext(clients[0].store);
    for (let count = 0; count < 3; count++) {
      assert.equal(await submitThroughOutage(6_000), "ok,ok,ok");
      await cluster.advance(5_000);
    }
    assert.equal(longCall.isDone, false);
    assert.match(await submitThroughOutage(25_000), /^(TIMEOUT|OUTCOME_UNKNOWN),ok,ok$/);
    assert.match(longCall.reason.message, /for 15000 ms.*outageTimeoutMs/);
  });
}
