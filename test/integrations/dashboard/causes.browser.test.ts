import assert from "node:assert/strict";
import { test } from "node:test";
import { auditKeyAt } from "../../../src/transactions/coordinator/records.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

process.removeAllListeners("warning");

test("a failing service is not shown as healthy, and refusals are text", { skip: missing(CHROMIUM) }, async () => {
  await using dashboard = await startDashboard();
  await using browser = await launchBrowser();
  const { q, url } = dashboard;
  await q.services.register({ service: "west", address: "127.0.0.1", port: 1 });
  await q.transaction((tx) => tx.on(q.kv).put("a", "1"));
  const refusal = '<img src=x onerror="alert(1)"> no money';
  const entry = { name: "t", by: "coordinator", outcome: "aborted", votes: { east: "no", west: "no" }, tookMs: 20_000 };
  const texts = { failed: ["west"], errors: { west: "the database is read-only" }, refused: { east: refusal } };
  await q.kv.put(`${auditKeyAt(Date.now())}-1`, JSON.stringify(Array(3).fill({ ...entry, ...texts })));

  const { page, problems } = await openPage(browser, url);
  await page.getByText(/Participant west .* First seen at \d\d:\d\d:\d\d.*Cause: the database is read-only/).waitFor();
  await page.getByRole("row", { name: "west Failing transactions 1 of 1" }).waitFor();
  assert.equal(await page.getByRole("group", { name: "Transactions" }).locator("[data-tone]").count(), 0);
  await page.goto(`${url}#/services`);
  await page
    .getByRole("table", { name: "Services" })
    .getByRole("row", { name: "west Failing transactions –" })
    .waitFor();
  await page.goto(`${url}#/services?name=west`);
  await page.getByText("has failed its last 3 transactions. the database is read-only").waitFor();
  await page.goto(`${url}#/transactions`);
  await page
    .getByRole("row", { name: `3 ${refusal}` })
    .filter({ hasText: "eastOK" })
    .waitFor();

  const long = { ...entry, ...texts, refused: { east: "the balance is too low, ".repeat(20) } };
  await q.kv.put(`${auditKeyAt(Date.now())}-2`, JSON.stringify([long]));
  const participants = page.getByRole("table", { name: "Participants" });
  await participants.getByText(/^the balance is too low.*…$/).waitFor();
  const { width } = await participants.getByText("the database is read-only").boundingBox();
  assert.ok(width > 150, `a long refusal leaves ${width} px for the latest error`);
  assert.deepEqual(problems, []);
});
