/** Tests a type's stored settings on a real member: the CLI, the dashboard and the HTTP API. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { rangeRequest } from "../../src/client/kv/requests.ts";
import { taskApi } from "../../src/integrations/http/index.ts";
import { CHROMIUM, launchBrowser, openPage } from "../integrations/dashboard/browser.ts";
import { startDashboard, WAITING } from "../integrations/dashboard/fixture.ts";
import { eventually } from "../support/eventually.ts";
import { missing } from "../support/programs.ts";
import { quorate } from "./command.ts";

const keepMs = 30 * 86_400_000;

test("stored settings", async (t) => {
  await using d = await startDashboard();
  const cli = (words) =>
    quorate([...words.split(" "), "--endpoints", d.endpoints.join(), "--dial-timeout=60s", "--command-timeout=60s"]);
  const type = d.q.tasks.type("charge");
  for (const [at, attempts] of [5, 2].entries()) {
    d.q.tasks.define("charge", String, { keepMs, attempts }).start();
    await eventually("the worker has registered", async () => assert.equal(await type.workerCount(), at + 1), {
      withinMs: 60_000,
    });
  }

  await t.test("keep a task that the CLI, the dashboard or the HTTP API cancels", async () => {
    const token = crypto.randomUUID();
    await using api = taskApi({ types: [type], authorize: token });
    const post = { method: "POST", headers: { authorization: `Bearer ${token}` } };
    for (const [id, cancel] of Object.entries({
      cli: () => cli("task cancel charge cli"),
      dashboard: () => d.call("changeTask", { type: "charge", id: "dashboard", ...WAITING, operation: "cancel" }),
      http: () => api.fetch(new Request("http://localhost/tasks/charge/http/cancel", post)),
    })) {
      await type.submit(null, { id, delayMs: keepMs });
      await cancel();
      const [{ lease }] = (await d.q.store.range(rangeRequest(`task/charge//t/${id}`))).kvs;
      assert.ok((await d.q.store.leaseState(lease, false)).ttlSeconds * 1_000 > keepMs, id);
    }
  });

  await t.test("are printed by the CLI", async () => {
    assert.match(
      (await cli("task settings charge")).stdout,
      /^attempts\t5\tstored\n.*\nattempts\t2\tprocess \d+ on \S+\n$/s,
    );
    const { settings, differingWorkers } = JSON.parse((await cli("task settings charge -w json")).stdout);
    assert.deepEqual([settings.keepMs, differingWorkers[0].settings], [keepMs, { attempts: 2 }]);
    const { code, stderr } = await cli("task settings typo");
    assert.deepEqual([code, stderr.includes("no worker has stored")], [1, true]);
  });

  await t.test("are shown by the dashboard", { skip: missing(CHROMIUM) }, async () => {
    await using browser = await launchBrowser();
    const { page, problems } = await openPage(browser, `${d.url}#/tasks?type=charge`);
    await page.getByRole("link", { name: "1 worker with other settings" }).click();
    await page.getByText("attempts is 2 instead of 5").waitFor();
    await page.getByRole("table", { name: "Stored settings" }).getByText(`${keepMs}`).waitFor();
    assert.deepEqual(problems, []);
  });
});
