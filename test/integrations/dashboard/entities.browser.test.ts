import assert from "node:assert/strict";
import { test } from "node:test";
import { breakLot } from "../../entities/operated.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

process.removeAllListeners("warning");

test("the dashboard finds an entity, shows why it fails, and erases it", { skip: missing(CHROMIUM) }, async () => {
  await using dashboard = await startDashboard();
  await using readOnly = await startDashboard({ readOnly: true, endpoints: dashboard.endpoints });
  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, `${dashboard.url}#/entities`);
  await page.getByText("No entities").waitFor();
  const key = "<u>7</u> & é/8";
  await breakLot(dashboard.q, key, "<script>alert(1)</script>");
  await page.getByRole("row", { name: "wallet 1 0 0 1" }).waitFor();
  await page.getByRole("link", { name: "lot", exact: true }).click();
  const search = page.getByRole("searchbox", { name: "Key or its start" });
  await search.fill("x");
  await search.press("Enter");
  await page.getByText("No keys match").waitFor();
  await search.fill("<u>7");
  await search.press("Enter");
  await page.getByRole("row", { name: "Failing" }).waitFor();
  await page.getByRole("link", { name: key }).click();
  await page.getByRole("region", { name: "State" }).getByText("<script>alert(1)</script>").waitFor();
  await page.getByRole("table", { name: "Alarms" }).getByText("Error: <i>no</i> winner").waitFor();
  const messages = page.getByRole("table", { name: "Messages" });
  await messages.getByText("<b>insufficient</b> funds").waitFor();

  const viewer = await openPage(browser, page.url().replace(dashboard.url, readOnly.url));
  await viewer.page.getByRole("table", { name: "Alarms" }).waitFor();
  assert.equal(await viewer.page.getByRole("button", { name: "Erase" }).count(), 0);
  await viewer.page.close();

  await page.getByRole("button", { name: "Erase" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Erase" }).click();
  await page.getByText("This entity is not stored").waitFor();
  await messages.getByRole("link", { name: "wallet ada" }).click();
  await page.getByRole("region", { name: "State" }).getByText('"cents": 5').waitFor();

  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByRole("table", { name: "Entities" }).getByRole("row", { name: "wallet 1 1" }).waitFor();
  await page.getByRole("alert").getByText("has 1 message that failed in the last day").waitFor();
  assert.deepEqual([problems, viewer.problems], [[], []]);
});
