/**
 * One of three workers is broken, on real servers. A control type without the broken worker runs at the same time on
 * the same clients, handlers only sleep, and a count ends the comparison. A loaded machine therefore slows both alike.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import * as postgres from "../../../src/backends/postgres/index.ts";
import { connect, start, unavailable } from "../../../src/index.ts";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { eventually } from "../../support/eventually.ts";
import { freeUrl } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { checkOut, importEntryPoint, LATEST, missingHistory, temporaryDirectory } from "../../upgrades/releases.ts";
import { assertOrder, assertRate, CONCURRENCY, KEYS, keyedTasks, plainTasks, strictLimits } from "./load.ts";
import sleepingJob from "./sleeping-job.mjs";

const CLIENT = { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 120_000 };
const WAIT = { withinMs: 120_000, everyMs: 50 };
const MEASURED = 120;
const LIMIT = 5;
const DATABASE_DOWN = { healthy: () => sleepingJob, broken: () => () => unavailable("the database is down") };

async function memberUrl(stack) {
  const url = await freeUrl();
  stack.use(await start({ dataDir: temporaryDirectory(), listenClientUrls: [url] }));
  return url;
}

/** @param connects how the two healthy workers and the broken one connect */
async function check(t, url, handlers, connects = [connect, connect, connect]) {
  await using stack = new AsyncDisposableStack();
  const clients = await Promise.all(connects.map(async (open) => stack.use(await open(url, CLIENT))));
  const broken = clients.pop();
  const startBroken = (name, options) => {
    const type = broken.tasks.define(name, handlers.broken(), options);
    stack.use(type.start({ concurrency: CONCURRENCY }));
    return type;
  };
  const startHealthy = (name, options) => {
    const results = [];
    const types = clients.map((q) => q.tasks.define(name, handlers.healthy(), options));
    const workers = types.map((type) =>
      stack.use(type.start({ concurrency: CONCURRENCY })).on("completed", ({ result }) => results.push(result)),
    );
    return { type: types[0], workers, results };
  };
  const untilOutage = (type) =>
    eventually("the outage", async () => assert.ok((await type.workers()).some((each) => each.unavailable)), WAIT);

  const both = ["control", "beside"].map((name) => startHealthy(name, { attempts: 1 }));
  const workers = both.flatMap((each) => each.workers);
  await Promise.all(both.map(({ type }) => type.submitAll(plainTasks(5 * MEASURED))));
  await eventually("the warm-up", () => assert.ok(workers.every(({ counts }) => counts.done >= 4)), WAIT);
  const [control, beside] = both.map(({ results }) => results);
  control.length = beside.length = 0;
  const measured = startBroken("beside", { attempts: 1 });
  await untilOutage(measured);
  const end = Math.max(MEASURED, control.length + MEASURED / 2);
  await eventually("the control", () => assert.ok(control.length >= end), WAIT);
  assertRate(t, beside.length, control.length);
  await Promise.all(workers.map((worker) => worker.drain()));
  assert.equal((await measured.counts()).failed, 0);

  // The broken worker starts first, so that it certainly takes tasks.
  const keyed = startBroken("keyed", strictLimits(LIMIT));
  await keyed.submitAll(keyedTasks(LIMIT + 1));
  await untilOutage(keyed);
  const { results } = startHealthy("keyed", strictLimits(LIMIT));
  const settled = { blocked: KEYS.length, waiting: 0, running: 0, done: LIMIT * KEYS.length, failed: 0, cancelled: 0 };
  await eventually("the keys' rates", () => assert.ok(results.length >= settled.done), WAIT);
  await eventually("the counts", async () => assert.deepEqual({ ...(await keyed.counts()) }, settled), WAIT);
  assertOrder(
    results.toSorted((a, b) => a.at - b.at),
    LIMIT,
  );
}

test("a dead HTTP endpoint", async (t) => {
  await using stack = new AsyncDisposableStack();
  const respond = async (request, response) => {
    const result = request.method === "POST" ? await sleepingJob((await json(request)).input) : null;
    response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify({ result }));
  };
  const server = stack.use(createServer({ keepAliveTimeout: 600_000 }, (...call) => void respond(...call)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const handlerAt = (url) => () => httpHandler(`${url}/job`, { secrets: "s".repeat(32) });
  await check(t, await memberUrl(stack), {
    healthy: handlerAt(`http://127.0.0.1:${server.address().port}`),
    broken: handlerAt(await freeUrl()),
  });
});

test("a module that does not load", async (t) => {
  await using stack = new AsyncDisposableStack();
  const handlerIn = (file) => () => isolated(join(import.meta.dirname, file));
  await check(t, await memberUrl(stack), {
    healthy: handlerIn("sleeping-job.mjs"),
    broken: handlerIn("broken-job.mjs"),
  });
});

test("unavailable() on PostgreSQL", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await check(t, server.connectionString, DATABASE_DOWN, [postgres.connect, postgres.connect, postgres.connect]);
});

test("unavailable() beside two workers of the latest release", { skip: missingHistory(LATEST) }, async (t) => {
  await using stack = new AsyncDisposableStack();
  const old = await importEntryPoint(checkOut(LATEST, ["src", "package.json"]), ".");
  await check(t, await memberUrl(stack), DATABASE_DOWN, [old.connect, old.connect, connect]);
});
