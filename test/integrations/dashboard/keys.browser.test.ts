import assert from "node:assert/strict";
import { test } from "node:test";
import { missing } from "../../support/programs.ts";
import { asksBeforeLeaving, CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

test("the draft of a key outlasts another page, another writer and a refused reload", {
  skip: missing(CHROMIUM),
}, async () => {
  await using d = await startDashboard();
  await using browser = await launchBrowser();
  await d.q.kv.put("flags", "old");
  const { page, problems } = await openPage(browser, `${d.url}#/keys?key=flags`);
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  await button("Edit").click();
  assert.equal(await asksBeforeLeaving(page), false);
  await page.locator("textarea").fill("mine");
  await page.goto(`${d.url}#/overview`);
  await page.getByText("Nothing is running").waitFor();
  await d.q.kv.put("flags", "theirs");
  page.removeAllListeners("dialog");
  const asked = page.waitForEvent("dialog");
  await page.evaluate("void setTimeout(() => location.reload())");
  assert.equal((await asked).type(), "beforeunload");
  await (await asked).dismiss();

  await page.goto(`${d.url}#/keys?key=flags&revision=abc`);
  await page.getByText('The revision "abc" is not a whole number').waitFor();
  await page.getByRole("link", { name: "Show the latest" }).click();
  await page.getByText(/changed after you started editing.*theirs/).waitFor();
  assert.equal(await page.locator("textarea").inputValue(), "mine");
  await button("Keep my draft").click();
  await button("Save").click();
  await page.getByText("Key saved").waitFor();
  assert.equal((await d.q.kv.get("flags"))?.value, "mine");
  assert.equal(await asksBeforeLeaving(page), false);

  await page.goto(`${d.url}#/keys`);
  await page.getByRole("link", { name: "flags" }).click();
  await button("Edit").waitFor();
  assert.deepEqual([await page.locator("textarea").count(), problems], [0, []]);
});
