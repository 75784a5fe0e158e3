import assert from "node:assert/strict";
import { test } from "node:test";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

test("a replaced task, its successor and its follower link to each other", { skip: missing(CHROMIUM) }, async () => {
  await using d = await startDashboard();
  const followed = Promise.withResolvers<string>();
  const cancelled = d.q.tasks.define("alert", (_, task) => followed.resolve(task.id));
  const reminder = d.q.tasks.define("reminder", () => null, { whenEnded: { cancelled } });
  await using _alerts = cancelled.start();
  await using _reminders = reminder.start();
  const unique = { key: "booking", until: "finished", onConflict: "replace" };
  for (const id of ["monday", "tuesday/#2"]) await reminder.submit(id, { id, unique, delayMs: 3_600_000 });
  const follower = await followed.promise;

  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, `${d.url}#/tasks?type=reminder&id=monday`);
  for (const [label, type, id] of [
    ["Replaced by", "reminder", "tuesday/#2"],
    ["Replaces", "reminder", "monday"],
    ["Follower", "alert", follower],
    ["Follows", "reminder", "monday"],
  ]) {
    const link = page.locator(`dt:text-is("${label}") + dd a`);
    await link.click();
    const query = new URLSearchParams(page.url().split("?").at(-1));
    assert.deepEqual([query.get("type"), query.get("id")], [type, id]);
  }
  assert.deepEqual(problems, []);
});
