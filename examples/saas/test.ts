/**
 * Tests the jobs with their real times, on a simulated cluster.
 *
 *     npm run example saas/test
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { testCluster } from "quorate/testing";
import { defineJobs, type Services } from "./jobs.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

type Endpoint = (name: string, signal: AbortSignal) => number | Promise<number>;

async function setUp(statusOf: Endpoint = () => 200, isMailDown = () => false) {
  const cluster = await testCluster({ members: 1 });
  const [delivered, mails, pages]: [string[], string[], string[]] = [[], [], []];
  const mailKeys = new Set<string>();
  const services: Services = {
    async post({ endpoint, event }, _, signal) {
      const status = await statusOf(endpoint, signal);
      if (status === 200) delivered.push(`${endpoint} ${event}`);
      return status;
    },
    async mail(to, text, key) {
      if (isMailDown()) throw new Error("HTTP 503");
      if (!mailKeys.has(key)) mails.push(`${to}: ${text}`);
      mailKeys.add(key);
    },
    page: async (text) => void pages.push(text),
  };
  /** Returns a function that kills the worker's process. */
  async function startWorker(): Promise<() => void> {
    const q = await cluster.connect();
    defineJobs(q, services).start();
    return () => cluster.program(q).kill();
  }
  const [jobs, kill] = [defineJobs(await cluster.connect(), services), await startWorker()];
  const close = () => cluster[Symbol.asyncDispose]();
  return { cluster, jobs, kill, startWorker, delivered, mails, pages, [Symbol.asyncDispose]: close };
}

const hang = (signal: AbortSignal) => once(signal, "abort").then(() => 504);
const FAULTS: Record<string, (signal: AbortSignal) => number | Promise<number>> = {
  fails: () => 500,
  "is gone": () => 410,
  "refuses connections": () => Promise.reject(new TypeError("fetch failed")),
  hangs: hang,
};

for (const [kind, fault] of Object.entries(FAULTS)) {
  void test(`an endpoint that ${kind} is disabled with one notice, and later gets its events in order`, async () => {
    let isDown = true;
    await using app = await setUp((endpoint, signal) => (endpoint === "dead" && isDown ? fault(signal) : 200));
    for (const event of ["1", "2", "2", "3"])
      for (const endpoint of ["dead", "healthy"]) await app.jobs.sendWebhook("acme", { endpoint, event });
    await app.cluster.advance(HOUR);
    assert.deepEqual(app.delivered.splice(0), ["healthy 1", "healthy 2", "healthy 3"]);
    isDown = false;
    await app.jobs.enableEndpoint("dead");
    await app.cluster.advance(MINUTE);
    assert.deepEqual(app.delivered, ["dead 1", "dead 2", "dead 3"]);
    assert.deepEqual(app.mails, ["admin@acme: Your webhook to dead is disabled"]);
  });
}

void test("a crash in an event's last request keeps the order", async () => {
  let requests = 0;
  const app = await setUp(() => {
    if (++requests !== 4) return requests < 4 ? 500 : 200;
    app.kill();
    return new Promise(() => {});
  });
  await using _app = app;
  for (const event of ["1", "2", "3"]) await app.jobs.sendWebhook("acme", { endpoint: "hook", event });
  await app.cluster.advance(8 * MINUTE);
  await app.startWorker();
  await app.cluster.advance(HOUR);
  await app.jobs.enableEndpoint("hook");
  await app.cluster.advance(MINUTE);
  assert.deepEqual([app.delivered, app.mails.length], [["hook 1", "hook 2", "hook 3"], 1]);
});

void test("eight endpoints that hang delay another only until their timeout", async () => {
  await using app = await setUp((endpoint, signal) => (endpoint === "healthy" ? 200 : hang(signal)));
  for (const endpoint of [..."abcdefgh".split(""), "healthy"])
    await app.jobs.sendWebhook("acme", { endpoint, event: "1" });
  await app.cluster.advance(15_000);
  assert.deepEqual(app.delivered, ["healthy 1"]);
});

void test("a digest lists a repeated event once and outlasts a short outage, and a long one alerts", async () => {
  let isDown = true;
  await using app = await setUp(undefined, () => isDown);
  await app.jobs.notify("acme", "bob", "lost");
  await app.cluster.advance(3 * HOUR);
  for (const event of ["1", "1", "2"]) await app.jobs.notify("acme", "ada", event);
  await app.cluster.advance(20 * MINUTE);
  isDown = false;
  await app.cluster.advance(10 * MINUTE);
  assert.deepEqual([app.mails, app.pages], [["ada: News: 1, 2"], ["A digest of acme has failed: Error: HTTP 503"]]);
});

void test("two tenants' bookings with one ID get a reminder each, even if they are saved again", async () => {
  await using app = await setUp();
  const startsAt = new Date(app.cluster.date().getTime() + 90 * MINUTE);
  for (let round = 0; round < 2; round++) {
    for (const tenant of ["acme", "globex"]) await app.jobs.book(tenant, { id: "7", user: tenant, startsAt });
    await app.cluster.advance(40 * MINUTE);
    assert.deepEqual(
      app.mails.map((mail) => mail.split(":")[0]).sort((a = "", b = "") => a.localeCompare(b)),
      ["acme", "globex"],
    );
  }
});

void test("events that never pause are mailed every half hour, each once", async () => {
  await using app = await setUp();
  for (let event = 1; event <= 10; event++) {
    await app.jobs.notify("acme", "ada", `${event}`);
    await app.cluster.advance(4 * MINUTE);
  }
  await app.cluster.advance(5 * MINUTE);
  assert.deepEqual(app.mails, ["ada: News: 1, 2, 3, 4, 5, 6, 7, 8", "ada: News: 9, 10"]);
});

void test("a rescheduled booking gets one reminder, an hour before its last date", async () => {
  await using app = await setUp();
  const now = app.cluster.date().getTime();
  const dates = [2, 6, 4].map((hours) => new Date(now + hours * HOUR));
  for (const startsAt of dates) await app.jobs.book("acme", { id: "7", user: "ada", startsAt });
  await app.cluster.advance(3 * HOUR - MINUTE);
  assert.equal(app.mails.length, 0);
  await app.cluster.advance(4 * HOUR);
  assert.deepEqual(app.mails, [`ada: Booking 7 starts at ${dates[2]?.toISOString()}`]);
});
