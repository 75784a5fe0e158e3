/** Nothing moves or vanishes under the user, and failed tasks can be cancelled. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Locator, Page } from "playwright-core";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { startBookings } from "./repair-data.ts";
import { failTasks } from "./work-data.ts";

describe("lists, dialogs and cancellations in the browser", { skip: missing(CHROMIUM) }, () => {
  const stack = new AsyncDisposableStack();
  let d: DashboardUnderTest;
  let page: Page;
  let problems: string[];
  before(async () => {
    d = stack.use(await startDashboard());
    ({ page, problems } = await openPage(stack.use(await launchBrowser()), d.url));
  });
  after(async () => {
    await stack.disposeAsync();
    assert.deepEqual(problems, []);
  });

  const button = (name: string, scope: Page | Locator = page) => scope.getByRole("button", { name, exact: true });
  const link = (name: string) => page.getByRole("link", { name, exact: true });
  const row = (id: string) => page.getByRole("row").filter({ has: link(id) });
  const dialog = () => page.getByRole("dialog");
  const see = (text: string | RegExp, scope: Page | Locator = page) => scope.getByText(text).first().waitFor();
  const tick = (id: string) => page.getByLabel(`Select ${id}`, { exact: true }).check();
  const visit = (hash: string) => page.goto("about:blank").then(() => page.goto(`${d.url}#/${hash}`));
  const stateOf = async (type: string, id: string) => (await d.q.tasks.type(type).handle(id).status()).state;
  const numbered = (count: number) => Array.from({ length: count }, (_, n) => `n${n}`);
  /** The second response was requested after the call, and after the page has handled the first. */
  const polled = (route: string) => page.waitForResponse(`**/${route}`).then(() => page.waitForResponse(`**/${route}`));
  async function confirm(name: string, question: string | RegExp, scope: Page | Locator = page): Promise<void> {
    await button(name, scope).press("Enter");
    await see(question, dialog());
    await button(name, dialog()).press("Enter");
    await dialog().waitFor({ state: "detached" });
  }

  test("rows hold still under the pointer, and move once it has left", async () => {
    await failTasks(d.q, "still", ["first"], "declined");
    await visit("tasks?type=still&state=failed");
    await button("Retry").hover();
    await see("Held under the pointer");
    await failTasks(d.q, "still", ["second"], "declined");
    await polled("listTasks");
    await page.mouse.down();
    await page.mouse.up();
    await see("Retried first");
    await link("second").waitFor();
    assert.equal(await stateOf("still", "second"), "failed");

    await d.q.tasks.type("still").handle("second").remove();
    await polled("listTasks");
    assert.equal(await link("second").count(), 1);
    await page.mouse.move(0, 0);
    await see("No matching tasks");
  });

  test("a confirmation stays when its row has left the page", async () => {
    await failTasks(d.q, "pushed", ["old"], "declined");
    await visit("tasks?type=pushed");
    await button("Remove").press("Enter");
    await d.q.tasks.type("pushed").submitAll(numbered(40).map((id) => ({ id, input: null })));
    await page.locator("a", { hasText: /^old$/ }).waitFor({ state: "detached" });
    await button("Remove", dialog()).press("Enter");
    await see("Removed old");
  });

  test("a selection outlasts Next, and Back returns to the same page of tasks or keys", async () => {
    for (const id of numbered(30)) await d.q.tasks.type("paged").submit(null, { id });
    await visit("tasks?type=paged");
    await tick("n29");
    await button("Next").click();
    await tick("n0");
    await confirm("Cancel selected", "Cancel 2 tasks");
    await see("Requested cancellation of 2 tasks");
    await link("n1").click();
    await see("Status");
    await page.goBack();
    await see("Page 2");
    await link("n1").waitFor();
    await page.getByRole("link", { name: /^Waiting/ }).click();
    await see("Page 1");

    await Promise.all(numbered(60).map((id) => d.q.kv.put(`paged/${id}`, "")));
    await visit("keys?prefix=paged/");
    await button("Next").click();
    await link("n9").click();
    await see("Stored value");
    await page.goBack();
    await see("Page 2");
  });

  test("a selection applies to its rows as they were ticked", async () => {
    await failTasks(d.q, "ticked", ["a", "b"], "declined");
    await visit("tasks?type=ticked");
    for (const id of ["a", "b"]) await tick(id);
    await page.mouse.move(0, 0);
    await using _worker = d.q.tasks.type("ticked").work(() => 1, { replace: true });
    await d.q.tasks.type("ticked").handle("a").retry();
    await see("done", row("a"));
    await confirm("Remove selected", "Delete 2 tasks");
    await see("Removed 1 task. 1 of 2 did not succeed");
    assert.equal(await stateOf("ticked", "a"), "done");
  });

  test("a prefix that is typed after the count is counted before anything is changed", async () => {
    await failTasks(d.q, "typed", ["a1", "a2", "b1"], "declined");
    await visit("tasks?type=typed");
    await button("Count all matches").click();
    await see("Found 3 tasks");
    await page.getByLabel("Search by ID prefix").fill("b");
    await button("Delete 3 tasks").click();
    await see("the filter has changed since the count");
    await confirm("Delete 1 task", "No cleanup steps run");
    await see("Deleted 1 of 1 task");
    assert.equal(await d.q.tasks.type("typed").count(), 2);
  });

  test("failed tasks are cancelled singly, in a selection and by filter, and their cleanups run", async () => {
    await using bookings = startBookings(d.q, "booking");
    const ids = ["row", "page", "ticked", "counted"].flatMap((id) => [id, `${id}-audited`]);
    const handles = await Promise.all(ids.map((id) => bookings.failed(id, id.split("-")[1])));
    await bookings.failed("bare", "plain");
    await visit("tasks?type=booking");
    await row("bare").waitFor();
    const offered = (id: string) => row(id).getByRole("button").allInnerTexts();
    assert.deepEqual(await offered("row"), ["Retry", "Cancel task", "Remove"]);
    assert.deepEqual(await offered("row-audited"), ["Keep steps and rerun", "Keep steps and cancel", "Remove"]);
    await button("Remove", row("row")).press("Enter");
    await see("Its cleanup steps will be skipped", dialog());
    await page.keyboard.press("Escape");
    await confirm("Remove", /cannot be undone\.$/, row("bare"));

    await confirm("Cancel task", "run its cleanup steps", row("row"));
    await confirm("Keep steps and cancel", "repeat nothing", row("row-audited"));
    for (const id of ["ticked", "ticked-audited"]) await tick(id);
    await confirm("Cancel selected", "does not apply to 1 of the 2");
    await see("1 selected");
    await confirm("Keep steps of selected and cancel", "Cancel 1 task");
    await see("0 selected");

    await visit("tasks?type=booking&id=page");
    await confirm("Cancel task", "run its cleanup steps");
    await see("Requested cancellation of page");
    await visit("tasks?type=booking&id=page-audited");
    await see(/Retry is not offered: .*"audit" followed the failure of "charge"/);
    await confirm("Keep steps and cancel", "repeat nothing");
    await see("Requested cancellation of page-audited");

    await visit("tasks?type=booking&state=failed&prefix=counted");
    await button("Count all matches").click();
    await confirm("Cancel 2 tasks", "cleanup steps run");
    await see("Cancelled 1 of 2 tasks");
    await button("Count all matches").click();
    await confirm("Keep steps and cancel 1 task", "repeat nothing");
    await see("Cancelled 1 of 1 task");
    for (const handle of handles) await assert.rejects(handle.result(), { code: "TASK_CANCELLED" });
    assert.deepEqual(bookings.released.toSorted(), ids.toSorted());
  });

  test("a key is paused from the form or its list of tasks, and shows that", async () => {
    const type = d.q.tasks.type("sync");
    await visit("tasks?type=sync&view=keys");
    await page.getByLabel("Key", { exact: true }).fill("acme");
    await confirm("Pause until resumed", /No recent task .* Pause the key "acme"/);
    await see("paused", row("acme"));
    await link("acme").click();
    await see('The key "acme" is paused, and resumes on request');
    await button("Resume key").press("Enter");
    await see("is not paused");
    assert.deepEqual(await type.limits("acme"), {});
    await confirm("Pause key", "until you resume it");
    await see("is paused");
  });

  test("a refused rewind shows a new preview, and a draft asks before it answers a later wait", async () => {
    const type = d.q.tasks.define("order", async (_, task) => {
      await task.step("reserve", () => 1);
      await task.receive("approval");
      await task.step("charge", () => 2);
      await task.receive("approval");
    });
    await using _worker = type.start();
    const handle = await type.submit(null, { id: "1" });
    await visit("tasks?type=order&id=1");
    await see("suspended");
    await page.getByLabel("Value (JSON").fill("true");
    await button("Rewind to here").first().click();
    await see('receive "approval"', dialog());
    await page.getByLabel("Discard them").check();
    await handle.send("approval");
    await page.locator("td bdi", { hasText: "charge" }).waitFor();
    assert.equal(await dialog().getByText("charge").count(), 0);
    await button("Rewind", dialog()).click();
    await see('receive "approval", step "charge"', dialog());
    assert.ok(await button("Rewind", dialog()).isDisabled());
    await page.keyboard.press("Escape");
    await button("Send").press("Enter");
    await see("has ended since you began this message", dialog());
  });

  test("the notice of a conflict shows the latest value, also above an old revision", async () => {
    await d.q.kv.put("edited", "first");
    const { revision } = await d.q.kv.get("edited");
    await visit("keys?key=edited");
    await button("Edit").click();
    await link(String(revision)).click();
    await d.q.kv.put("edited", "theirs");
    await see("theirs", page.getByRole("status").filter({ hasText: "changed after you started" }));
    await see("first", page.getByRole("region", { name: `Value at revision ${revision}` }));
  });
});
