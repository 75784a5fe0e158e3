/** For every action, a second client changes its subject between the display and the confirmation. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Browser } from "playwright-core";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { CASES, keysOf } from "./guard-cases.ts";

describe("an action whose subject has changed", { skip: missing(CHROMIUM), concurrency: 3 }, () => {
  const resources = new AsyncDisposableStack();
  let d: DashboardUnderTest;
  let browser: Browser;
  before(async () => {
    d = resources.use(await startDashboard());
    browser = resources.use(await launchBrowser());
  });
  after(() => resources.disposeAsync());

  for (const [at, [title, each]] of Object.entries(CASES).entries()) {
    test(title, async () => {
      const {
        route,
        arrange,
        interfere,
        hash,
        fill,
        button,
        asks = true,
        says = "this request changed nothing",
      } = each;
      await using stack = new AsyncDisposableStack();
      const name = `subject-${at}-`;
      await arrange(d.q, name, stack);
      const { page, problems } = await openPage(browser, `${d.url}#/${hash.replace("$", name)}`);
      stack.use(page);
      await fill?.(page, name);
      const [dialog, named] = [page.getByRole("dialog"), { name: button, exact: true }];
      let keys: string[];
      const change = async (): Promise<void> => {
        await interfere(d.q, name, stack);
        keys = await keysOf(d.q, name);
      };
      // By keyboard, because the page would hold still under the mouse.
      if (asks) await page.getByRole("button", named).press("Enter");
      if (asks || (await dialog.isVisible())) {
        await dialog.waitFor();
        await change();
        // The page behind the dialog learns of the change, which must not alter what is confirmed.
        await page.evaluate('document.dispatchEvent(new Event("visibilitychange"))');
        await page.waitForResponse(/api\/(?!session)/);
        await dialog.getByRole("button", named).press("Enter");
      } else {
        await page.route(`**/api/${route}`, (request) => change().then(() => request.continue()));
        await page.getByRole("button", named).click();
      }
      await page.getByText(says).first().waitFor();
      assert.deepEqual([await keysOf(d.q, name), problems], [keys, []]);
    });
  }
});
