/** Confirmations, counts and links that involve other tasks than the one that is shown. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Browser, Page } from "playwright-core";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { startFamily } from "./related-data.ts";

const WAIT = { withinMs: 60_000 };

describe("the dashboard's related tasks", { skip: missing(CHROMIUM) }, () => {
  let d: DashboardUnderTest;
  let browser: Browser;
  let page: Page;
  let problems: string[];
  before(async () => {
    d = await startDashboard();
    browser = await launchBrowser();
    ({ page, problems } = await openPage(browser, `${d.url}#/tasks`));
  });
  after(async () => {
    await browser?.close();
    await d.close();
    assert.deepEqual(problems, []);
  });

  const see = (text: string | RegExp) => page.getByText(text).first().waitFor();
  const visit = (hash: string) => page.goto(`${d.url}#/${hash}`);
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  const confirm = (name: string) => page.getByRole("dialog").getByRole("button", { name, exact: true }).press("Enter");
  async function question(name: string): Promise<string> {
    await button(name).first().press("Enter");
    const text = await page.getByRole("dialog").innerText();
    await page.keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "detached" });
    return text;
  }

  it("names members, children and dependants before each kind of cancellation", async () => {
    const { mails } = await startFamily(d.q, false, "open");
    await eventually("both children exist", async () => assert.equal(await mails.count(), 2), WAIT);
    await visit("tasks?type=open");
    await page.getByLabel("Select job").check();
    await button("Count all matches").press("Enter");
    for (const name of ["Cancel task", "Cancel selected", "Cancel 1 task"]) {
      const text = await question(name);
      assert.match(text, /Cancels 3 unfinished members of the group "rows of open"/);
      assert.match(text, /Cancels 2 child tasks: open-mail "/);
      assert.match(text, /Fails 2 dependent tasks: open-report "direct", open-report "indirect"\./);
      assert.match(text, /Ends a wait of 1 dependent task: open-report "always"\./);
    }
  });

  it("leads from a member to its done parent, which cancels its members", async () => {
    const { job, rows, mails } = await startFamily(d.q, true, "done");
    await job.result();
    await rows.submit(0, { id: "stranger" });
    await visit(`tasks?type=done-row&id=${encodeURIComponent((await rows.page({ prefix: "group:" })).tasks[0].id)}`);
    await page.getByRole("link", { name: "rows of done" }).click();
    await page.getByRole("link", { name: "Waiting 3" }).waitFor();
    await page.getByRole("link", { name: "All 3" }).waitFor();
    await page.goBack();
    await page.getByRole("link", { name: "done job" }).click();
    await see("not awaited");
    assert.match(await question("Remove"), /Does not cancel 3 unfinished members/);
    await button("Cancel members").press("Enter");
    await confirm("Cancel members");
    await see("Requested cancellation");
    await using _worker = rows.work(() => null);
    await see("3 of 3 finished");
    assert.deepEqual([await rows.count({ state: "cancelled" }), await mails.count({ state: "cancelled" })], [3, 2]);
    assert.equal((await job.status()).state, "done");
  });

  it("offers no retry of a task whose dependency is still failed", async () => {
    const type = d.q.tasks.define("chain", () => assert.fail("broken"), { attempts: 1 });
    await using _worker = type.start().on("failed", () => undefined);
    const first = await type.submit(null, { id: "extract" });
    await assert.rejects((await type.submit(null, { id: "load", after: [first] })).result());
    await visit("tasks?type=chain&id=load");
    await see(/^Retry is not offered: its dependency extract/);
    assert.equal(await button("Retry").count(), 0);
  });

  it("leads from an incident to all its postponed tasks", async () => {
    const type = d.q.tasks.type("order");
    const workflow = (step: string) => async (_, task) => {
      await task.step(step, () => 1);
      await task.receive("paid");
    };
    const good = type.work(workflow("reserve"));
    const handles = await type.submitAll(["a", "b", "unpaid"].map((id) => ({ input: null, id })));
    await eventually("all wait", async () => assert.equal(await type.count({ stage: "suspended" }), 3), WAIT);
    await good.drain();
    await using _bad = type.work(workflow("renamed"), { replace: true });
    for (const handle of handles.slice(0, 2)) await handle.send("paid");
    await visit("overview");
    await see("has 2 postponed tasks");
    await page.getByRole("link", { name: "All postponed tasks" }).press("Enter");
    await page.getByLabel("Select b", { exact: true }).waitFor();
    assert.deepEqual(await page.locator(".task-cell > a").allInnerTexts(), ["a", "b"]);
  });

  it("rewinds a workflow that moves, if later steps may repeat too", async () => {
    const type = d.q.tasks.define("busy", async (_, task) => {
      for (let n = 0; n < 45; n++) await task.step(`step ${n}`, () => sleep(n < 2 ? 0 : 1_500));
    });
    await using _worker = type.start();
    const handle = await type.submit(null, { id: "1" });
    const details = () => handle.status({ details: true });
    const moves = async (): Promise<void> => {
      await page.getByText("Steps that repeat").waitFor();
      const { length } = (await details()).steps;
      await eventually("another step", async () => assert.ok((await details()).steps.length > length), WAIT);
    };
    await visit("tasks?type=busy&id=1");
    await button("Rewind to here").nth(1).press("Enter");
    await page.getByLabel("Discard them").check();
    await moves();
    await confirm("Rewind");
    await see("it would also affect");
    await moves();
    await page.getByLabel("Also repeat any later steps").check();
    await confirm("Rewind");
    await see("Rewound 1");
    assert.equal((await details()).rewinds.length, 1);
    await handle.cancel();
  });

  it("keeps a draft while another page is shown, until it is submitted", async () => {
    await visit("tasks?type=draft");
    await button("Submit a task").press("Enter");
    await page.getByLabel("Input (JSON").fill('"long"');
    await page.goBack();
    await button("Submit a task").press("Enter");
    assert.equal(await page.getByLabel("Input (JSON").inputValue(), '"long"');
    await button("Submit").press("Enter");
    await confirm("Submit");
    await see("Submitted ");
    await page.goBack();
    assert.equal(await page.getByLabel("Input (JSON").inputValue(), "");
  });
});
