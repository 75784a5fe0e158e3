/**
 * Tests the jobs with their real times, on a simulated cluster.
 *
 *     npm run example saas/test
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { testCluster } from "quorate/testing";
import { defineJobs } from "./jobs.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

async function setUp(statusOf: (endpoint: string) => number = () => 200) {
  const cluster = await testCluster({ members: 1 });
  const [delivered, mails]: [string[], string[]] = [[], []];
  const jobs = defineJobs(await cluster.connect(), {
    async post({ endpoint, event }) {
      const status = statusOf(endpoint);
      if (status === 200) delivered.push(`${endpoint} ${event}`);
      return status;
    },
    mail: async (to, text) => void mails.push(`${to}: ${text}`),
  });
  jobs.start();
  return { cluster, jobs, delivered, mails, [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose]() };
}

void test("a dead endpoint is disabled with one notice, and later gets its events in order", async () => {
  let isDown = true;
  await using app = await setUp((endpoint) => (endpoint === "dead" && isDown ? 500 : 200));
  for (const event of ["1", "2", "3"])
    for (const endpoint of ["dead", "healthy"]) await app.jobs.sendWebhook("acme", { endpoint, event });
  await app.cluster.advance(HOUR);
  assert.deepEqual(app.delivered.splice(0), ["healthy 1", "healthy 2", "healthy 3"]);
  isDown = false;
  await app.jobs.enableEndpoint("dead");
  await app.cluster.advance(MINUTE);
  assert.deepEqual(app.delivered, ["dead 1", "dead 2", "dead 3"]);
  assert.equal(app.mails.length, 1);
  assert.match(app.mails[0] ?? "", /^admin@acme: Your webhook to dead has failed: .*HTTP 500/);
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
