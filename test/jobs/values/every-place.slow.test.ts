/** Sends generated values through every place that stores one. Each comes back equal, or is refused. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import * as fc from "fast-check";
import { refused, saga, start, storeBarrier } from "../../../src/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { LIMIT, open } from "../../backends/postgres/clients.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { Box, classes, Money } from "./classes.ts";
import { typedValues } from "./generated.ts";

const generated = (await fc.sample(typedValues, { seed: 1, numRuns: 12 })).filter((value) => value !== null);
/** The last is too large for a task's record and for a parent's inbox. */
const VALUES = [
  ...generated,
  new Date(1),
  new Money(1),
  Number.NaN,
  { at: new Box(new Date(1)), text: "é".repeat(20_000) },
];
const CODECS = { plain: {}, encrypted: { codec: encrypted({ keys: [{ id: "a", secret: Buffer.alloc(32, 1) }] }) } };

async function checkTasks(q, name, options) {
  const child = q.tasks.define(`${name}-child`, (input) => input, options);
  const seen = VALUES.map(() => new Map());
  const handler = async (input, task) => {
    const value = VALUES[Number(task.id)];
    const see = (place, got) => seen[Number(task.id)].set(`${place} in run ${task.attempt}`, got);
    if (input?.continued !== undefined) return input.continued;
    see("input", input);
    see("step", await task.step("step", () => value));
    see("child", await task.call("child", child, value));
    see("message", await task.receive("message"));
    const request = await task.receiveRequest("request");
    await request.reply(request.value);
    await task.publish("published", value);
    await task.append("stream", value);
    if (task.state === null) {
      await task.checkpoint(value);
      throw new Error("once");
    }
    await task.progress(value);
    const handle = type.handle(task.id);
    see("progress", (await handle.status()).progress);
    for await (const report of handle.progress()) {
      see("reported progress", report);
      break;
    }
    see("checkpoint", task.state);
    await task.receive("go");
    return await task.continueWith({ continued: value });
  };
  const type = q.tasks.define(name, handler, { ...options, attempts: 2, retry: () => 0 });
  const echo = q.tasks.define(`${name}-echo`, (input) => input, options);
  const joined = q.tasks.define(`${name}-join`, async (_, task) => (await task.dependencies())[0].result, options);
  const workers = [child, type, echo, joined].map((each) =>
    each.start({ concurrency: 32 }).on("failed", () => undefined),
  );
  const checkOne = async (value, at) => {
    const same = (got, place) => assert.deepEqual({ [place]: got }, { [place]: value });
    const task = await type.submit(value, { id: `${at}` });
    await task.send("message", value);
    same(await task.request("request", value, LIMIT), "reply");
    await eventually("the second attempt", () => assert.ok(seen[at].has("checkpoint in run 2")), { withinMs: 60_000 });
    same((await task.status({ details: true })).input, "status");
    same(await task.published("published"), "published");
    for await (const entry of task.stream("stream")) {
      same(entry.value, "stream");
      break;
    }
    await task.send("go");
    same(await task.result(LIMIT), "result");
    for (const [place, got] of seen[at]) same(got, place);
    same(await (await joined.submit(null, { after: [task] })).result(LIMIT), "dependency");
    same(await (await echo.submit(value, { unique: { key: `${at}`, until: "started" } })).result(LIMIT), "unique");
    same(await (await echo.submit(value, { debounce: { key: `${at}`, windowMs: 1 } })).result(LIMIT), "debounced");
    same(await (await echo.submitAll([{ input: value }, { input: 1 }]))[0].result(LIMIT), "submitAll");
    await q.schedules.put(`${name}-${at}`, { cron: "0 0 29 2 *", task: echo, input: value });
    same((await q.schedules.list()).find((each) => each.name === `${name}-${at}`).input, "listed schedule");
    same(await (await q.schedules.trigger(`${name}-${at}`)).result(LIMIT), "scheduled");
  };
  try {
    await Promise.all(VALUES.map(checkOne));
    await assert.rejects(type.submit({ response: new Response() }), { code: "INVALID_ARGUMENT" });
  } finally {
    await Promise.all(workers.map((worker) => worker.drain()));
  }
}

async function checkSagas(q) {
  const compensated = [];
  const plan = saga()
    .step("echo", {
      run: ({ value }) => value,
      compensate: ({ at, value }, { output }) => void (compensated[at] = [value, output]),
    })
    .step("end", { run: ({ fails }, { outputs }) => (fails ? Promise.reject(refused("no")) : outputs.echo) });
  await using type = q.sagas.define("values", plan);
  const barrier = storeBarrier(q.kv, "values");
  const checkOne = async (value, at) => {
    assert.deepEqual(await (await type.start({ value })).result(LIMIT), { echo: value, end: value });
    await assert.rejects((await type.start({ at, value, fails: true })).result(LIMIT));
    assert.deepEqual(compensated[at], [value, value]);
    await barrier.once(`saga/${at}/run`, () => value);
    assert.deepEqual(await barrier.once(`saga/${at}/run`, () => null), { did: "duplicate", result: value });
  };
  await Promise.all(VALUES.map(checkOne));
}

async function checkAll(t, q) {
  for (const [name, options] of Object.entries(CODECS)) await t.test(name, () => checkTasks(q, name, options));
  await t.test("sagas", () => checkSagas(q));
}

test("on a member", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-values-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await using q = await start({ dataDir, ...LIMIT, sessionTtlMs: 60_000, classes });
  await checkAll(t, q);
});

test("on PostgreSQL", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await using q = await open(server.connectionString, { schema: "quorate", classes });
  await checkAll(t, q);

  await t.test("the view shows a date as its string", async () => {
    const type = q.tasks.define("viewed", (input) => input);
    const task = await type.submit({ customer: 7, at: new Date(0) });
    const read = () =>
      server.query(
        `SELECT input, result FROM quorate.inspect_tasks WHERE type = 'viewed' AND input @> '{"customer": 7}'`,
      );
    const plain = { customer: 7, at: "1970-01-01T00:00:00.000Z" };
    assert.deepEqual(await read(), [{ input: plain, result: null }]);
    await using _worker = type.start();
    await task.result(LIMIT);
    assert.deepEqual(await read(), [{ input: plain, result: plain }]);
  });

  await t.test("an input from SQL fails its task if an integer would be rounded", async () => {
    const type = q.tasks.define("sql", ({ id }) => id);
    await using _worker = type.start().on("failed", () => undefined);
    const submit = async (id) => {
      await server.query("SELECT quorate.submit('sql', jsonb_build_object('id', $1::text::numeric), id => $1)", [id]);
      return await type.handle(id).result(LIMIT);
    };
    for (const id of ["9007199254740993", "1152921504606846976", "-9007199254740993.00"]) {
      await assert.rejects(submit(id), /pass it as a string/);
      assert.equal((await type.handle(id).status()).attempts, 1);
    }
    for (const id of ["9007199254740991", "1000000000000000000000", "0.1"]) assert.equal(await submit(id), Number(id));
  });
});
