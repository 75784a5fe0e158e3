import assert from "node:assert/strict";
import { test } from "node:test";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

test("a key is limited, paused, resumed and reset in the browser", { skip: missing(CHROMIUM) }, async () => {
  await using d = await startDashboard();
  await using browser = await launchBrowser();
  const [type, key] = [d.q.tasks.type("sync"), "<b>ü/7"];
  await type.submit(null, { key });
  const { page, problems } = await openPage(browser, `${d.url}#/tasks?type=sync`);
  const button = (name, scope = page) => scope.getByRole("button", { name, exact: true });
  await button("Limits by key").click();
  await page.getByRole("region", { name: "Largest backlogs" }).getByRole("link", { name: key }).waitFor();
  const fields = { Key: key, Concurrency: "3", "Starts per window": "5", "Window in seconds": "60" };
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(value);
  await page.getByLabel("Pause until").fill("2100-01-01T08:00");
  await button("Apply").click();
  await page.getByText("5 per 1 min").waitFor();
  await button("Resume key").click();
  await button("Resume key").waitFor({ state: "detached" });
  assert.deepEqual(await type.limits(key), { concurrency: 3, rate: { limit: 5, windowMs: 60_000 } });
  await button("Reset limits").click();
  await button("Reset limits", page.getByRole("dialog")).click();
  await page.getByRole("link", { name: "Overrides" }).click();
  await page.getByText("No key has an override").waitFor();
  assert.deepEqual(problems, []);
});
