/** An outage in the CLI, the dashboard, the task API, the health checks and the shipped alerts. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { unavailable } from "../../../src/index.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { quorate } from "../../cli/command.ts";
import { OLD, oldCodec } from "../../data/encryption/sample-keys.ts";
import { CHROMIUM, launchBrowser, openPage } from "../../integrations/dashboard/browser.ts";
import { caller, startDashboard } from "../../integrations/dashboard/fixture.ts";
import { listen } from "../../integrations/dashboard/mounted.ts";
import { eventually } from "../../support/eventually.ts";
import { missing, output } from "../../support/programs.ts";
import { CURRENT, temporaryDirectory } from "../../upgrades/releases.ts";
import { setUp } from "../../workflows/fixture.ts";

const PROMTOOL = { name: "promtool", package: "prometheus", probe: ["promtool", "--version"] };
const CODE = "UNAVAILABLE";
const REASON = "db.internal:5432 refuses <b>connections</b>";
const SECRET = "card 4111";

let cluster;
let types;
before(async () => {
  cluster = await startDashboard();
  const down = (reason) => () => unavailable(reason, { retryAfterMs: 3_600_000 });
  const { tasks } = cluster.q;
  types = [tasks.define("order", down(`${REASON}\nagain`)), tasks.define("payment", down(SECRET), { codec: oldCodec })];
  for (const type of types) {
    type.start();
    await type.submit(null);
    await eventually("the outage", async () => assert.ok((await type.workers())[0]?.unavailable), { withinMs: 60_000 });
    await type.submit(null, { id: "a" });
  }
});
after(() => cluster.close());

test("the CLI gives the reason on one line", async () => {
  const flags = [`--endpoints=${cluster.endpoints[0]}`, "--command-timeout=60s", "--dial-timeout=60s"];
  for (const command of ["workers -w table", "task status order a"]) {
    const { stdout } = await quorate([...command.split(" "), ...flags]);
    assert.ok(stdout.includes(`(${CODE}): ${REASON}\\x0aagain`), stdout);
  }
});

test("the task API gives only the code", async (t) => {
  const api = taskApi({ types, authorize: () => true });
  t.after(() => api.close());
  const origin = await listen(t, api);
  for (const { name } of types) {
    const { postponed } = await (await fetch(`${origin}/tasks/${name}/a`)).json();
    assert.deepEqual(postponed, { code: CODE, message: "the task cannot run now, and will be tried again" });
  }
});

test("health checks pass, and metrics have no reason", async (t) => {
  const origin = await listen(t, createMonitor(cluster.q));
  for (const path of ["livez", "readyz", "metrics"]) {
    const check = async () => {
      const response = await fetch(`${origin}/${path}`);
      assert.doesNotMatch(await response.text(), /db\.internal|card/);
      assert.equal(response.status, 200);
    };
    // On a loaded machine, readiness can exceed its time limit.
    await eventually(path, check, { withinMs: 60_000 });
  }
});

test("the dashboard decrypts a reason only with its own keys", async (t) => {
  for (const encryptionKeys of [undefined, [OLD]]) {
    const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, { client: cluster.q, encryptionKeys });
    t.after(() => server.close());
    for (const [route, input] of [
      ["getOverview", {}],
      ["listWorkers", {}],
      ["getTaskType", { type: "payment" }],
      ["listTasks", { type: "payment" }],
      ["getTask", { type: "payment", id: "a" }],
    ] as const) {
      const text = JSON.stringify(await caller(server.url)(route, input));
      assert.ok(text.includes(CODE), route);
      assert.equal(text.includes(SECRET), encryptionKeys !== undefined, route);
    }
  }
});

test("the dashboard tells a queue's unavailable processor from a missing one", async () => {
  const queue = cluster.q.queue("mail");
  queue.process(() => unavailable(REASON, { retryAfterMs: 60_000 }));
  await queue.send("a");
  await eventually("the outage", async () => assert.ok((await queue.workers())[0]?.unavailable), { withinMs: 60_000 });
  const { workers, lacksWorker, outage } = await cluster.call("getQueue", { name: "mail" });
  assert.deepEqual([workers, lacksWorker, outage.longest.code], [1, false, CODE]);
});

test("the dashboard's pages give the reason", { skip: missing(CHROMIUM) }, async () => {
  await using browser = await launchBrowser();
  for (const path of ["overview", "workers", "tasks?type=order"]) {
    const { page, problems } = await openPage(browser, `${cluster.url}#/${path}`);
    await page.locator(".outage-reason", { hasText: REASON }).waitFor();
    assert.equal(await page.getByText("No worker").count(), 0);
    assert.deepEqual(problems, []);
  }
});

test("one alert fires for a long outage, and none for a short one or an idle worker", {
  skip: missing(PROMTOOL),
}, async () => {
  const { world, q, run } = setUp();
  const monitor = createMonitor(q);
  let minute = 0;
  for (const [name, fixedAt] of Object.entries({ long: 15, short: 3, idle: 99 })) {
    const type = q.tasks.define(name, () => minute >= fixedAt || unavailable(REASON));
    type.start();
    await run(type.submit(null, { id: "a" }));
  }
  const series = new Map();
  const pattern = /^(quorate_task_(?:postponements|workers).*"(?:long|short|idle)".*) (\S+)$/gm;
  for (; minute <= 18; minute++) {
    if (minute === 2) await run(q.tasks.type("idle").handle("a").cancel());
    await world.advance(60_000);
    for (const [, name, value] of (await run(monitor.metrics())).matchAll(pattern))
      series.set(name, `${series.get(name) ?? ""} ${value}`);
  }
  assert.equal(await output("promtool", ["check", "metrics"], { input: await run(monitor.metrics()) }), "");
  const firing = [{ labels: '{alertname="QuorateWorkerUnavailable",quorate_task_type="long"}', value: 1 }];
  const group = {
    interval: "1m",
    input_series: [...series].map(([name, values]) => ({ series: name, values })),
    promql_expr_test: Object.entries({ "4m": [], "7m": firing, "14m": firing, "18m": [] }).map(([time, samples]) => ({
      expr: 'count by (alertname, quorate_task_type) (ALERTS{alertstate="firing"})',
      eval_time: time,
      exp_samples: samples,
    })),
  };
  const file = join(temporaryDirectory(), "test.yaml");
  const rules = join(CURRENT, "deploy/monitoring/alerts-overdue.yaml");
  writeFileSync(file, JSON.stringify({ rule_files: [rules], tests: [group] }));
  assert.match(await output("promtool", ["test", "rules", file]), /SUCCESS/);
});
