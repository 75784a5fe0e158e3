import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import type { Browser, Page } from "playwright-core";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage, visitViews } from "./browser.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { addSampleData } from "./sample-data.ts";
import { startOrder } from "./step-data.ts";

/**
 * A page script that lists what a phone user could not see or tap. Cards clip their content, so the page's width alone
 * would miss it. Only the dependency graph and text blocks may scroll sideways. A link in a sentence has no minimum size.
 */
const LAYOUT_PROBLEMS = `(() => {
  const problems = document.documentElement.scrollWidth > innerWidth ? ["the page scrolls sideways"] : [];
  for (const element of document.querySelectorAll("#root *:not(thead *, .task-graph *, .skip, summary *)")) {
    if (!element.checkVisibility()) continue;
    const { right, width, height } = element.getBoundingClientRect();
    const name = element.tagName + " " + element.textContent.slice(0, 40);
    if (right > innerWidth + 1) problems.push(name + " is cut off");
    const least = element.matches("button, input, select, summary, nav a, .tabs a") ? 44 : element.matches("a:not(.sentence *)") ? 32 : 0;
    if (Math.min(width, height) < least - 0.5) problems.push(name + " is " + width + " by " + height);
  }
  return problems;
})()`;

describe("the dashboard on a phone", { skip: missing(CHROMIUM) }, () => {
  let d: DashboardUnderTest;
  let data: AsyncDisposable;
  let browser: Browser;
  let page: Page;
  before(async () => {
    d = await startDashboard();
    data = await addSampleData(d.q);
    browser = await launchBrowser();
    ({ page } = await openPage(browser, d.url));
    await page.setViewportSize({ width: 375, height: 667 });
  });
  after(async () => {
    await browser?.close();
    await data?.[Symbol.asyncDispose]();
    await d.close();
  });

  it("starts with the backlog and recent failures, and reaches other pages through the menu", async () => {
    await page.getByRole("region", { name: "Backlog" }).getByText("no worker").first().waitFor();
    await page.getByRole("region", { name: "Recent failures" }).getByText("order-4105").waitFor();
    await page.getByRole("button", { name: "Menu" }).click();
    assert.deepEqual(await page.evaluate(LAYOUT_PROBLEMS), []);
    await page.getByRole("link", { name: "Workers", exact: true }).click();
    await page
      .getByRole("row", { name: `process ${process.pid}` })
      .getByText("3 of 15")
      .waitFor();
    assert.equal(await page.getByRole("navigation").isVisible(), false);
  });

  it("fits every page into the screen, with large tap targets", async () => {
    const problems: string[] = [];
    const views = await visitViews(page, async (view) => {
      problems.push(...(await page.evaluate<string[]>(LAYOUT_PROBLEMS)).map((problem) => `${view}: ${problem}`));
    });
    assert.deepEqual(problems, []);
    assert.ok(views.includes("tasks,type,id") && views.includes("topics,name,group"), views.join(" "));
  });

  it("fits long errors and inputs on the home page into a laptop's screen", async (t) => {
    await page.setViewportSize({ width: 1024, height: 768 });
    t.after(() => page.setViewportSize({ width: 375, height: 667 }));
    await page.goto(`${d.url}#/overview`);
    const table = page.getByRole("region", { name: "Recent failures" }).locator(".table");
    assert.equal(await table.evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth), 0);
  });

  it("fits a timeline and the message form into the screen", async () => {
    await using order = await startOrder(d.q, "steps", "w".repeat(128));
    await order.task.send("n".repeat(128), undefined, { id: "i".repeat(128) });
    await page.goto(`${d.url}#/tasks?type=steps&id=1`);
    await page.getByRole("region", { name: "Send a message" }).waitFor();
    assert.deepEqual(await page.evaluate(LAYOUT_PROBLEMS), []);
  });

  it("fits a confirmation into the screen", async () => {
    await page.goto(`${d.url}#/tasks?type=charge-card&state=failed`);
    await page.getByRole("button", { name: "Remove", exact: true }).first().click();
    await page.getByRole("dialog").waitFor();
    assert.deepEqual(await page.evaluate(LAYOUT_PROBLEMS), []);
  });
});
