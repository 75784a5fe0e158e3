/** `quorate ui` on PostgreSQL. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { ROUTES } from "../../../src/dashboard/server/api.ts";
import { RunningCommand } from "../../cli/command.ts";
import { CHROMIUM, launchBrowser, openPage } from "../../integrations/dashboard/browser.ts";
import { caller, countFailed, FAILED, NOW, WAITING } from "../../integrations/dashboard/fixture.ts";
import { addSampleData } from "../../integrations/dashboard/sample-data.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

describe("the dashboard on PostgreSQL", { skip: missing(POSTGRES), timeout: 400_000 }, () => {
  const stack = new AsyncDisposableStack();
  let ui;
  let url;
  before(async () => {
    const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
    const endpoint = `${server.connectionString.replace("@", ":s3cret@")}?schema=shop`;
    ui = new RunningCommand(["ui", "--port", "0", "--command-timeout", "1m", "--endpoints", endpoint]);
    stack.defer(() => ui.signal("SIGKILL"));
    const q = stack.use(
      await connect(endpoint, { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 600_000 }),
    );
    stack.use(await addSampleData(q));
    [, url] = await ui.waitForOutput(/Dashboard: (\S+)/);
  });
  after(() => stack.disposeAsync());

  test("the overview and the status page describe the database", { skip: missing(CHROMIUM) }, async (t) => {
    const browser = await launchBrowser();
    t.after(() => browser.close());
    const { page, problems } = await openPage(browser, url);
    await page.getByRole("region", { name: "Recent failures" }).getByText("order-4105").waitFor();
    await page.goto(`${url.split("?")[0]}#/cluster`);
    await page.getByText("Throughput").first().waitFor();
    const text = await page.locator("main").innerText();
    assert.match(text, /PostgreSQL at 127\.0\.0\.1:\d+.*shop.*Tables and indexes/s);
    assert.doesNotMatch(text, /leader|member/i);
    assert.deepEqual(problems, []);
  });

  test("every route works", async () => {
    const call = caller(url);
    const uncalled = new Set(ROUTES.keys());
    const check = async (route, input, pattern) => {
      uncalled.delete(route);
      const output = await call(route, input).catch(({ message }) => message);
      assert.match(JSON.stringify(output), pattern, route);
      assert.doesNotMatch(JSON.stringify(output), /s3cret/);
      return output;
    };
    const type = "charge-card";
    const key = "feature-flags";
    const saga = { kind: "saga", type: "order", id: "order-4100" };
    await check("getCluster", {}, /"schema":"shop","revision":\d+,"sizeBytes":\d{5}.*"readMs":\d/);
    await check("getOverview", {}, /"failedTasks":2,"deadLetters":3/);
    await check("listKeys", {}, /feature-flags/);
    await check("listReadable", {}, /^\[\]$/);
    const { revision } = await check("getKey", { key, revision: 0 }, /checkout/);
    await check("keyHistory", { key, revision }, /checkout.*"value":"\{\}"/);
    await check("deleteKey", { key, revision }, /^null$/);
    await check("putKey", { key, revision: 0, value: "new" }, /"duplicate":false/);
    await check("listLocks", { kind: "lock" }, /billing/);
    await check("getLock", { kind: "election", name: "scheduler" }, /web-1/);
    await check("listServices", {}, /shop/);
    await check("listInstances", { name: "shop" }, /8080/);
    await check("listWorkers", {}, /resize-image/);
    await check("listTransactions", {}, /"total":0/);
    await check("listStuckSagas", { kind: "saga" }, /order-4100/);
    const { startedAt } = await check("getSaga", saga, /carrier is down/);
    await check("cancelSaga", { ...saga, startedAt, repairs: 0 }, /can only be retried/);
    await check("retrySaga", { ...saga, startedAt, repairs: 0 }, /^null$/);
    await check("listTopics", {}, /orders/);
    await check("getTopic", { name: "orders" }, /analytics/);
    await check("getTopicGroup", { name: "orders", group: "analytics" }, /"partitions"/);
    await check("listQueues", {}, /"name":"mail"/);
    await check("setQueuePaused", { name: "mail", paused: true, pauseRevision: 0 }, /^null$/);
    await check("getQueue", { name: "mail" }, /"paused":true/);
    const { rows } = await check("listDeadLetters", { name: "mail" }, /mailbox unavailable/);
    await check("settleDeadLetter", { name: "mail", operation: "drop", id: rows[0].id, ...NOW }, /^null$/);
    const { asOf } = await check("countDeadLetters", { name: "mail" }, /"count":2/);
    await check("settleAllDeadLetters", { name: "mail", operation: "replay", asOf }, /^2$/);
    const nightly = async () => {
      const [{ name, digest }] = (await check("listSchedules", { search: "nightly-invoices" }, /billing/)).rows;
      return { name, digest };
    };
    const runId = await check("newRunId", {}, /^"\w{27}"$/);
    await check("triggerSchedule", { ...(await nightly()), runId }, /billing/);
    await check("setSchedulePaused", { ...(await nightly()), paused: true }, /^null$/);
    await check("deleteSchedule", await nightly(), /^null$/);
    await check("listTaskTypes", {}, /charge-card/);
    await check("setTaskKeyLimits", { type, key: "k", rate: { limit: 2, windowMs: 1_000 }, shown: {} }, /"limit":2/);
    await check("getTaskKeyLimits", { type, key: "k" }, /"limit":2/);
    await check("listTaskKeys", { type, overridden: true }, /"key":"k".*"limit":2/);
    await check("isKnownName", { kind: "task", name: type }, /^true$/);
    await check("isKnownTaskKey", { type, key: "k" }, /^true$/);
    await check("setTaskTypePaused", { type, paused: true, pauseRevision: 0 }, /^null$/);
    await check("getTaskType", { type }, /"paused":true/);
    await check("listTasks", { type, state: "failed" }, /order-4101/);
    await check("getTask", { type, id: "order-4100" }, /r-4100/);
    await check("getTaskGraph", { type, id: "after-all" }, /after-all/);
    const message = { type, id: "after-all", name: "approval", value: "1", messageId: "m", ...NOW };
    await check("sendTaskMessage", message, /"duplicate":false/);
    await check(
      "retryTaskFrom",
      { ...FAILED, type, id: "order-4105", kind: "step", name: "pay", occurrence: 1 },
      /has no steps/,
    );
    const charged = { type, id: "order-4100" };
    await check("getAffectedTasks", { operation: "remove", tasks: [charged] }, /"children":\[\].*"isPartial":false/);
    await check("cancelDescendants", { ...charged, ...NOW, state: "done" }, /^null$/);
    await check("countTasksByStage", { type, prefix: "order-4101" }, /"done":0,"cancelled":0,"failed":1/);
    await check("getIncidentTasks", { type, kind: "postponed" }, /"tasks":\[\]/);
    await check("changeTask", { ...WAITING, type, id: "after-all", operation: "cancel" }, /^null$/);
    const failed = await countFailed(call, { type });
    await check(
      "changeTasks",
      { ...failed, prefix: "order-4101", operation: "retry" },
      /"changed":1,.*no longer matches/,
    );
    await check("changeTasks", { ...failed, operation: "remove" }, /"changed":1,.*has been retried/);
    await check("submitTask", { type, id: "later", input: "1", delayMs: 3_600_000 }, /"duplicate":false/);
    await check("runTaskNow", { ...WAITING, type, id: "later" }, /^null$/);
    await check("getStepDurations", { type }, /"note":"Sample/);
    await check("getTaskLog", { type, id: "later" }, /"lines":\[\]/);
    const later = { type, id: "later" };
    const step = { type, id: "order-4100", kind: "step", name: "pay", occurrence: 1 };
    await check("getStepResult", step, /has no step/);
    const preview = await check("previewRewind", { ...step, messages: "keep", rewindId: "r" }, /"outcome":"finished"/);
    await check("rewindTask", { ...step, ...preview, messages: "keep", rewindId: "r" }, /"outcome":"finished"/);
    await check("wakeTask", { ...WAITING, ...later }, /is not suspended/);
    await check("getTaskOutputs", later, /"streams":\[\]/);
    await check("getTaskStream", { ...later, name: "s", through: 1 }, /^\[\]$/);
    await check("findTasks", { type, stage: "ready" }, /"later"/);
    await check("getTaskLinks", { kind: "parents", type, ids: ["later"] }, /"links":\[\]/);
    await check(
      "changeTasks",
      { type, stage: "ready", tasks: [{ id: "later", ...WAITING }], operation: "cancel" },
      /"changed":1,"skipped":\[\]/,
    );
    await check("getActivity", { type, period: "hour" }, /"bucketMs":60000/);
    assert.deepEqual([...uncalled], []);
    assert.doesNotMatch(ui.stdout + ui.stderr, /s3cret/);
  });
});
