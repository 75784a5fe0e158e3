import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { defineOrders } from "../../cli/repair/orders.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";

describe("finding and repairing tasks in the browser", { skip: missing(CHROMIUM) }, () => {
  const stack = new AsyncDisposableStack();
  let d;
  let page;
  let problems;
  before(async () => {
    d = stack.use(await startDashboard());
    ({ page, problems } = await openPage(stack.use(await launchBrowser()), d.url));
  });
  after(() => stack.disposeAsync());
  const button = (name, scope = page) => scope.getByRole("button", { name, exact: true });
  const region = (name) => page.getByRole("region", { name, exact: true });
  const see = (text, scope = page) => scope.getByText(text).first().waitFor();
  const confirm = async (name) => {
    await button(name).click();
    await button(name, page.getByRole("dialog")).click();
  };

  test("an order is found by its step, inspected, rewound and woken", async (t) => {
    const { type, shop, suspended } = defineOrders(d.q, "order");
    const handle = await type.submit({ lineCount: 1_000, quantity: 3 }, { id: "o-1", key: "acme" });
    await type.submit(null, { id: "o-2", delayMs: 3_600_000 });
    await handle.send("approval", 250_000);
    await using _worker = type.start();
    await suspended(1);
    shop.isFixed = true;

    await page.goto(`${d.url}#/tasks?type=order`);
    await button("More fields").click();
    await page.getByLabel("Step", { exact: true }).fill("quote");
    await page.getByLabel("Step finished from").fill("2020-01-01T00:00");
    await button("Filter").click();
    await button("Clear").waitFor();
    await button("Count all matches").click();
    await see("Found 1 task.");
    await page.getByRole("link", { name: "o-1" }).click();
    await see("acme", region("Status"));
    await see("250000", region("Published values"));
    await see("<b>approve</b> 250000", region("Streams"));
    await button(/Show result/).click();
    await see('"total":250000');
    const [download] = await Promise.all([page.waitForEvent("download"), button("Download").click()]);
    assert.deepEqual(await json(await download.createReadStream()), (await handle.step("quote")).result);

    await button("Rewind to here", page.getByRole("row", { name: /^quote/ })).click();
    const dialog = page.getByRole("dialog");
    await see('step "quote", step "publish: total", step "ask", receive "approval", receive "packed"', dialog);
    await see('"approval" (received)', dialog);
    assert.ok(await button("Rewind", dialog).isDisabled(), "the choice for messages has a default");
    await dialog.getByLabel("Discard them").check();
    assert.equal(await handle.published("total"), 250_000);
    await button("Rewind", dialog).click();
    await see("Rewound o-1");
    await see("repeated 5 steps and discarded the messages", region("Timeline"));
    await see("750000", region("Published values"));
    await see("after a rewind", region("Streams"));
    await button(/Show result/).waitFor();
    await suspended(1);
    assert.equal((await handle.status()).waitingFor[0].name, "approval");

    const replays = shop.replays.length;
    await confirm("Wake");
    await see("Woke o-1");
    await suspended(1);
    assert.deepEqual([shop.replays.length - replays, shop.reserved.length, shop.asked.length], [1, 1, 2]);

    const readOnly = await serveDashboard({ host: "127.0.0.1", port: 0 }, { client: d.q, readOnly: true });
    t.after(() => readOnly.close());
    await page.goto(`${readOnly.url}#/tasks?type=order&id=o-1`);
    await button(/Show result/).click();
    await see('"total":750000');
    assert.equal(await button(/Rewind|Wake/).count(), 0);
    assert.deepEqual(problems, []);
  });

  test("counting and cancelling one key's tasks can be stopped and continued", async () => {
    const type = d.q.tasks.type("sync");
    await type.submitAll(Array.from({ length: 280 }, (_, n) => ({ input: null, key: n % 14 ? "acme" : "other" })));
    await page.goto(`${d.url}#/tasks?type=sync&key=acme`);
    const stopAtFirst = (name) =>
      page.route(
        `**/api/${name}`,
        (route) =>
          button("Stop")
            .click()
            .then(() => route.continue()),
        { times: 1 },
      );
    await stopAtFirst("findTasks");
    await button("Count all matches").click();
    await see(/Stopped\. Found \d+ tasks among the first/);
    assert.equal(await button(/^Cancel \d/).count(), 0);
    await button("Count all matches").click();
    await stopAtFirst("changeTasks");
    await confirm("Cancel 260 tasks");
    await see("Stopped. Cancelled 50 of 260 tasks.");
    await button("Count all matches").click();
    await see("Found 260 tasks.");
    await type.submit(null, { key: "acme" });
    await confirm("Cancel 210 tasks");
    await see("Cancelled 210 of 210 tasks.");
    const left = (key) => type.count({ key, state: ["blocked", "waiting"] });
    assert.deepEqual([await left("acme"), await left("other")], [1, 20]);
    assert.deepEqual(problems, []);
  });
});
