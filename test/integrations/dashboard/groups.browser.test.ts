import assert from "node:assert/strict";
import { test } from "node:test";
import { missing } from "../../support/programs.ts";
import { GROUP, startJob } from "../../workflows/groups/shown.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

test("a task's page shows its groups, and leads to their failed members", { skip: missing(CHROMIUM) }, async () => {
  await using d = await startDashboard();
  await using browser = await launchBrowser();
  const { row } = await startJob(d.q);
  const { page, problems } = await openPage(browser, `${d.url}#/tasks?type=import&id=job`);
  const groups = page.getByRole("region", { name: "Groups" });
  await groups.getByText("7 of 10 finished (70%)").waitFor();
  await groups.getByText("No members").waitFor();
  await page.getByRole("region", { name: "Status" }).getByText(`group ${GROUP}`).waitFor();
  await row.cancelAll();
  await groups.getByText("10 of 10 finished (100%)").waitFor();
  assert.equal(await groups.getByRole("progressbar", { name: GROUP }).getAttribute("aria-valuenow"), "10");

  await groups.getByRole("link", { name: "2 failed" }).click();
  await page.getByText("row 1 is broken").waitFor();
  assert.equal(await page.getByRole("link", { name: /^group:/ }).count(), 2);
  assert.equal(await page.getByRole("link", { name: "stranger" }).count(), 0);
  assert.deepEqual(problems, []);
});
