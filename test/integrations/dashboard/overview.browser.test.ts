/** What the overview shows about work and sagas, after a reload, and to a limited role. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { NonRetryableError } from "../../../src/index.ts";
import { quorate } from "../../cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";
import { stuckSaga, unhealthyService } from "./incident-data.ts";

process.removeAllListeners("warning");
const attentionOf = (page) => page.getByRole("region", { name: "Needs attention" });
const loaded = (page) => page.locator("body:not(:has([aria-busy=true])) main h1").waitFor();

describe("the overview", { skip: missing(CHROMIUM) }, () => {
  let browser;
  before(async () => (browser = await launchBrowser()));
  after(() => browser?.close());

  test("lists sagas, finds a stuck one of 0.10 among the finished, and keeps an incident over a reload", async () => {
    await using dashboard = await startDashboard();
    const { q, url } = dashboard;
    await stuckSaga(q);
    await assert.rejects(q.sagas.type("order").handle("7").result(), { code: "SAGA_STUCK" });
    await q.kv.delete("saga/order//s/7");
    const done = (await q.kv.get("saga/order//r/7")).value.replace('"stuck"', '"done"');
    for (let at = 0; at < 5_100; at += 100)
      await Promise.all(Array.from({ length: 100 }, (_, n) => q.kv.put(`saga/a//r/${at + n}`, done)));

    const { page, problems } = await openPage(browser, url);
    await attentionOf(page)
      .getByText(/Saga order 7 is stuck.*Cause: .*the carrier is down/)
      .waitFor();
    await page.getByRole("table", { name: "Sagas" }).getByRole("link", { name: "order" }).click();
    await page.getByRole("table", { name: "Stuck sagas" }).getByText("the carrier is down").waitFor();

    await unhealthyService(q);
    await page.goBack();
    await attentionOf(page).getByText("has no healthy instance").waitFor();
    await page.reload();
    await loaded(page);
    const text = await page.locator("main").innerText();
    assert.match(text, /Service shop has no healthy instance/);
    assert.doesNotMatch(text, /Checking whether|Nothing is running/);
    assert.deepEqual(problems, []);
  });

  test("shows a failed cleanup with its whole cause, and pauses and attempts as notes", async () => {
    await using dashboard = await startDashboard();
    const { q, url } = dashboard;
    const cause = `<b>${"the bank has closed this account, ".repeat(10)}so call it</b>`;
    const order = q.tasks.define("order", async (_, task) => {
      task.onCancel("refund", () => Promise.reject(new NonRetryableError(cause)));
      await task.receive("paid");
    });
    order.start().on("failed", () => undefined);
    const handle = await order.submit(null, { id: "17" });
    const slow = q.tasks.define(
      "slow",
      (_, { signal }) => new Promise((done) => signal.addEventListener("abort", done)),
    );
    slow.start();
    await slow.submit(null, { id: "long" });
    await q.tasks.type("mail").pause();
    await q.tasks.type("mail").submit(null);

    const { page, problems } = await openPage(browser, url);
    const attention = attentionOf(page);
    for (const text of ["that of long has run longest", "mail is paused with 1 waiting task", "No incidents"])
      await attention.getByText(text).waitFor();
    await eventually("the order waits", async () => assert.equal((await handle.status()).stage, "suspended"), {
      withinMs: 120_000,
    });
    await handle.cancel();
    const incident = attention.getByRole("alert").filter({ hasText: "1 failed cleanup" });
    await incident.waitFor();
    assert.ok((await incident.innerText()).includes(`${cause}\n\nNext step: Fix the cause and retry the task`));
    assert.equal(await attention.getByText("No incidents").count(), 0);
    await page.setViewportSize({ width: 375, height: 700 });
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 375);
    await incident.getByRole("link", { name: "Task type order" }).click();
    await page.getByRole("button", { name: "Retry", exact: true }).waitFor();
    assert.deepEqual(problems, []);
  });

  test("leaves out what a role may not read, as does the command", async () => {
    await using dashboard = await startDashboard();
    const { q, url, endpoints } = dashboard;
    await q.kv.put("app/a", "1");
    await stuckSaga(q);
    for (const name of ["mine", "other"]) {
      await q.tasks.type(name).pause();
      await q.tasks.type(name).submit(null);
    }
    const run = (words) => quorate([...words.split(" "), "--command-timeout", "1m", "--endpoints", endpoints.join()]);
    for (const words of [
      "user add root:r",
      "role add root",
      "user grant-role root root",
      ...Object.entries({ ann: "app/", bob: "task/mine//" }).flatMap(([name, prefix]) => [
        `role add ${name}`,
        `role grant-permission ${name} readwrite ${prefix} --prefix`,
        `user add ${name}:secret`,
        `user grant-role ${name} ${name}`,
      ]),
      "auth enable",
    ])
      assert.equal((await run(words)).code, 0, words);

    const overviewOf = async (name) => {
      const { page } = await openPage(browser, url);
      await page.getByLabel("Username").fill(name);
      await page.getByLabel("Password").fill("secret");
      await page.getByRole("button", { name: "Log in" }).click();
      await attentionOf(page).getByText("What your role may not read is left out").waitFor();
      await loaded(page);
      const text = await page.locator("main").innerText();
      assert.doesNotMatch(text, /denied|Unknown|Nothing is running|empty|saga|other/i);
      return text;
    };
    assert.match(await overviewOf("ann"), /No incidents in members\..*You may not read tasks or queues/s);
    assert.match(await overviewOf("bob"), /Task type mine is paused with 1 waiting task/);
    const [ann, bob] = await Promise.all(["ann", "bob"].map((name) => run(`incidents --user ${name}:secret`)));
    assert.deepEqual([ann.code, bob.code], [1, 0]);
    assert.match(ann.stderr, /this user may read nothing that is checked/);
    assert.match(
      bob.stdout,
      /^No incidents\.\nNot checked, because you may not read them: .*Sagas.*\nNote: Task type mine/,
    );
  });
});
