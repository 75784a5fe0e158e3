/** `quorate task replay` and `task export` as real processes, on a member and on PostgreSQL. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/backends/postgres/index.ts";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import { type Quorate, start } from "../../../src/index.ts";
import { quorate } from "../../cli/command.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

const cwd = mkdtempSync(join(tmpdir(), "quorate-replay-"));
after(() => rmSync(cwd, { recursive: true, force: true }));
const limit = { timeout: 300_000 };
const ORDERS = 260;
let files = 0;

function moduleWith({ setup = "", change = "" } = {}): string {
  const path = join(cwd, `handlers${files++}.mjs`);
  writeFileSync(
    path,
    `import { encrypted } from "${import.meta.resolve("../../../src/integrations/encryption/index.ts")}";
    const work = (value) => () => (process.env.QUORATE_REPLAY && console.error("WORKED"), value);
    const text = "€".repeat(500_000);
    export default async (q) => {
      ${setup};
      const order = async (n, task) => {
        for (const name of ["prüfen 🔎", "quote"]) await task.step(name, work(n));
        ${change};
        await task.step("reserve " + n, work(n));
        await task.receive("approval");
      };
      const large = async (_, task) => {
        if ((await task.call("text", q.tasks.type("plain"), null)) === text) await task.receive("approval");
      };
      const codec = encrypted({ keys: [{ id: "k", secret: "ab".repeat(32) }] });
      return { order: { handler: order, codec }, large: { handler: large }, plain: { handler: work(text) } };
    };`,
  );
  return path;
}

async function fill(q: Quorate): Promise<void> {
  const handlers = await (await import(moduleWith())).default(q);
  const define = (name: string) => q.tasks.define(name, handlers[name].handler, { codec: handlers[name].codec });
  const [order, large, plain] = [define("order"), define("large"), define("plain")];
  const workers = [order, large, plain].map((type) => type.start({ concurrency: 64 }));
  await order.submitAll(Array.from({ length: ORDERS }, (_, n) => ({ input: n, id: `o/${n}` })));
  await large.submit(null);
  for (const [type, count] of [
    [order, ORDERS],
    [large, 1],
  ] as const) {
    const waiting = async () =>
      (await Array.fromAsync(type.list())).filter((task) => task.waitingFor?.[0]?.name === "approval");
    while ((await waiting()).length < count) await sleep(200);
  }
  await Promise.all(workers.map((worker) => worker.drain()));
  await plain.submit(null);
  await q.kv.put("config", "on");
}

const WRITES = `await Promise.allSettled([
  q.kv.put("a", "b"), q.kv.delete("config"), q.lock("a").acquire(), q.counter("a").add(1), q.queue("a").send("b"),
  q.tasks.type("plain").submit(1), q.tasks.type("order").handle("o/9").cancel(), q.tasks.type("order").pause(),
  (async () => q.tasks.type("plain").work(work(1)).ended)(),
])`;

async function checkCluster(q: Quorate, connection: readonly string[]): Promise<void> {
  const run = (...args: string[]) => quorate(["task", ...args, ...connection], { cwd });
  const { key, rangeEnd } = prefixRange("");
  const contents = async () => (await q.store.range(rangeRequest(key, { rangeEnd, keysOnly: true }))).kvs;
  const before = await contents();

  const unchanged = await run("replay", moduleWith());
  assert.deepEqual(
    [unchanged.code, unchanged.stdout],
    [0, `${ORDERS + 1} same, 0 changed, 0 failed, 0 inconclusive, 1 empty\n`],
    unchanged.stderr,
  );

  const change = `
    if (n === 0) await new Promise(() => {});
    if (n === 1) { ${WRITES}; await task.guard.put("a", "b"); await task.checkpoint(1); void Promise.reject(new Error("stray")); }
    if (n === 2 && !(await q.kv.get("config"))) return;
    if (n >= 10 && n < 13) throw new Error("no price for " + n);
    if (n >= 20 && n < 24) await task.call("fraud", q.tasks.type("plain"), n);
    if (n >= 30 && n < 35) await task.receive("approval")`;
  const changed = await run("replay", moduleWith({ setup: WRITES, change }), "--timeout", "5s", "-w", "json");
  assert.equal(changed.code, 3, changed.stderr);
  assert.deepEqual(
    JSON.parse(changed.stdout).groups.map((group) => [
      group.verdict,
      ...["ids", "skipped", "wouldRun", "unchecked"].map((list) => group[list].length),
    ]),
    [
      ["changed", 5, 1, 0, 0],
      ["changed", 4, 0, 1, 2],
      ["failed", 3, 0, 0, 2],
      ["inconclusive", 1, 0, 0, 2],
    ],
  );
  for (const line of [/uncaught error: stray/, /request was refused/, /replay(ed|ing) \d+/])
    assert.match(changed.stderr, line);
  assert.doesNotMatch(unchanged.stderr + changed.stderr, /WORKED/);

  writeFileSync(join(cwd, "order.json"), (await run("export", "order", "o/7")).stdout);
  assert.deepEqual(await contents(), before);
}

test("on a member, the check groups the differences, runs no step and writes nothing", limit, async (t) => {
  const dataDir = join(cwd, "data");
  {
    await using first = await start({ dataDir });
    await fill(first);
  }
  await using q = await start({ dataDir, shared: true });
  await checkCluster(q, ["--data-dir", dataDir]);

  for (const [name, source, code, output] of [
    [
      "an added step",
      { change: 'await task.step("new", work(1))' },
      3,
      /^order: 1 changed\n {2}would run: step "new"\n {2}unchecked: /,
    ],
    ["a read", { change: 'await q.kv.get("config")' }, 4, /cannot reach a store/],
    ["a module that needs a write", { setup: 'await q.kv.put("a", "b")' }, 2, /QUORATE_REPLAY/],
    ["process.exit(0)", { change: "process.exit(0)" }, 1, /before the check is complete/],
    [
      "an endless loop",
      { change: "for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)" },
      null,
      /task o\/7 of order/,
    ],
  ] as const) {
    await t.test(`from a file: ${name}`, async () => {
      const outcome = await quorate(["task", "replay", moduleWith(source), "order.json", "--timeout", "5s"], { cwd });
      assert.match(outcome.stdout + outcome.stderr, output);
      assert.equal(outcome.code, code);
    });
  }
});

test("on PostgreSQL too", { ...limit, skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  {
    await using first = await connect(server.connectionString);
    await fill(first);
  }
  await using q = await connect(server.connectionString);
  await checkCluster(q, ["--endpoints", server.connectionString]);
});
