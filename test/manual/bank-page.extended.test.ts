/** The bank's page in Chromium. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CHROMIUM, launchBrowser, openPage } from "../integrations/dashboard/browser.ts";
import { provide } from "../support/programs.ts";
import { startBank } from "./system-run.ts";

test("the page moves money, survives frozen and killed processes, and Ctrl-C ends them", {
  timeout: 1_200_000,
}, async (t) => {
  provide(CHROMIUM);
  const bank = startBank(t, []);
  await using browser = await launchBrowser();
  const url = await bank.printed(/Bank: +(\S+)\n/);
  const { page, problems } = await openPage(browser, url);
  page.setDefaultTimeout(240_000);
  const totals = new Set<unknown>();
  page.on("response", (response) => {
    if (!response.url().endsWith("/balances")) return;
    response.json().then(
      ({ total }) => totals.add(total),
      () => undefined,
    );
  });
  const press = (name: string) => page.getByRole("button", { name, exact: true }).click();
  const sees = (selector: string, hasText: string | RegExp) => page.locator(selector, { hasText }).first().waitFor();
  /** Presses a button of the form, and retries until the transfer is confirmed. */
  async function submit(button: string): Promise<string> {
    await press(button);
    await sees("#result", /^(?!Sending)/);
    const result = await page.locator("#result").innerText();
    return result.includes("not confirmed") ? await submit("Retry") : result;
  }

  await sees("#total", "120,000");
  assert.match(await submit("Send"), /^Booked 25 from ada to gus/);
  await sees("#transfers tr", "booked");
  await sees("#accounts b", /^(?!10,000)\d/);
  await page.getByLabel("Amount").fill("500000");
  assert.match(await submit("Send"), /waits for approval/);
  assert.match(await submit("Approve"), /^Declined/);
  assert.equal(`${await page.locator("#dashboard").getAttribute("href")}/`, await bank.printed(/Dashboard: +(\S+)\n/));

  await press("Freeze west-store");
  await sees("#total", "Not available");
  await sees(".stale", "west (last known)");
  assert.equal((await fetch(`${url}/balances`)).status, 503);
  await press("Thaw west-store");
  await sees("#total", "120,000");

  await press("Freeze east-1");
  await sees("#instance .row", /east-1frozen/);
  await press("Kill east-1");
  await bank.printed(/east-1: exited with SIGKILL.*east-1: serving/s);
  await sees("#instance .row", /east-1running/);
  assert.deepEqual(totals, new Set([120_000, null]));

  const markup = "<img src=x onerror=alert(1)>";
  await page.route("**/page/activity", async (route) => {
    const transfers = [{ id: markup, from: markup, to: "leo", amount: 1, protocol: "2pc", status: "unknown" }];
    await route.fulfill({ json: { transfers, processes: [] } });
  });
  await sees("#transfers td", markup);
  await page.unrouteAll({ behavior: "wait" });

  await press("Freeze member-1");
  await sees("#member .row", /member-1frozen/);
  bank.child.kill("SIGINT");
  await bank.exited(130);
  await sees("#offline", "The bank does not respond");
  assert.deepEqual(problems, []);
});
