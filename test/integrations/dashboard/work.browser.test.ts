import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import type { Browser, Locator, Page } from "playwright-core";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { CHANGED, type DashboardUnderTest, startDashboard, WAITING } from "./fixture.ts";
import { runManySteps, startOrder } from "./step-data.ts";
import { failTasks, rejectMessages } from "./work-data.ts";

/**
 * A page script that records the text of every toast. A toast disappears after a few seconds, so a stalled test could
 * otherwise miss it.
 */
const RECORD_TOASTS = `new MutationObserver(() => {
  document.body.dataset.toasts += document.querySelector(".toast")?.textContent;
}).observe(document.body, { subtree: true, childList: true, characterData: true })`;

describe("dashboard pages for queues, topics, tasks and schedules", { skip: missing(CHROMIUM) }, () => {
  let d: DashboardUnderTest;
  let browser: Browser;
  let page: Page;
  let problems: string[];
  before(async () => {
    d = await startDashboard();
    browser = await launchBrowser();
    ({ page, problems } = await openPage(browser, `${d.url}#/tasks`));
    await page.evaluate(RECORD_TOASTS);
  });
  after(async () => {
    await browser?.close();
    await d.close();
  });

  const region = (name: string): Locator => page.getByRole("region", { name, exact: true });
  const follow = (name: string): Promise<void> => page.getByRole("link", { name, exact: true }).press("Enter");
  const see = (text: string): Promise<void> => page.getByText(text).first().waitFor();
  const toast = (text: string): Promise<void> => page.locator(`body[data-toasts*="${text}"]`).waitFor();
  async function visit(path: string, card: string, params: Record<string, string> = {}): Promise<void> {
    await page.goto(`${d.url}#/${path}?${new URLSearchParams(params).toString()}`);
    await region(card).waitFor();
  }
  async function confirm(name: string, choice = name, scope: Page | Locator = page): Promise<void> {
    await scope.getByRole("button", { name, exact: true }).first().press("Enter");
    await page.getByRole("dialog").getByRole("button", { name: choice, exact: true }).press("Enter");
    await page.locator("dialog").waitFor({ state: "detached" });
  }

  it("shows a timeline as text, sends a message once, and retries from a step", async () => {
    const text = "<img src=x onerror=alert(1)>";
    await using order = await startOrder(d.q, "order", text);
    await page.goto(`${d.url}#/tasks?type=order`);
    await see(`for message ${text}`);
    await follow("1");
    await see("times out in 7 d");
    await follow("order-shipping");
    await follow("order 1");
    assert.match(
      await region("Timeline").innerText(),
      /charge #2.*"cents": "99".*failed.*<img src=x.*parcel-7.*waiting/s,
    );
    const form = region("Send a message");
    const send = form.getByRole("button", { name: "Send", exact: true });
    await form.getByLabel("Name").fill("note");
    await send.dblclick();
    await see("This message was sent");
    await send.click();
    await toast("was already sent");
    await region("Pending messages").getByText("note").waitFor();
    assert.equal((await order.task.status({ details: true })).pendingMessages.length, 1);

    await form.getByRole("button", { name: "New message" }).click();
    assert.equal(await form.getByLabel("Name").inputValue(), text);
    await form.getByLabel("Value").fill('"fail"');
    await send.click();
    await confirm("Retry from here", "Retry from here", page.getByRole("row", { name: "charge #2" }));
    await toast("Retried 1");
    await assert.rejects(order.task.result(), /rejected/);
    assert.deepEqual(order.runs, [1, 2, 2]);
    assert.equal(await page.locator("main img").count(), 0);
    assert.deepEqual(problems, []);
  });

  it("keeps a draft message if its task finishes, and pages a long timeline", async () => {
    const task = await d.q.tasks.type("draft").submit(null, { id: "1" });
    await visit("tasks", "Status", { type: "draft", id: "1" });
    await see("a worker");
    await page.getByRole("button", { name: "Send message" }).click();
    await page.getByLabel("Name", { exact: true }).fill("approval");
    await Promise.all([task.cancel(), runManySteps(d.q, "batch", 120)]);
    await see("The task is cancelled, so it can receive no message");
    assert.equal(await page.getByRole("button", { name: "Send", exact: true }).isDisabled(), true);

    await visit("tasks", "Timeline", { type: "batch", id: "1" });
    await see("Page 3 of 3");
    await page.getByRole("button", { name: "First" }).click();
    await see("Page 1 of 3");
    assert.equal(await region("Timeline").locator("tbody tr").count(), 50);
  });

  it("filters tasks by stage, and shows the worker of a running task", async () => {
    const type = d.q.tasks.type("staged");
    await type.submit(null, { id: "now" });
    await type.submit(null, { id: "later", delayMs: 3_600_000 });
    await visit("tasks", "All tasks", { type: "staged" });
    await see("The oldest ready task has waited");
    await follow("Delayed 1");
    await region("Delayed tasks")
      .getByRole("row", { name: /later.*delayed/ })
      .waitFor();
    assert.equal(await region("Delayed tasks").locator("tbody tr").count(), 1);
    const release = Promise.withResolvers<void>();
    await using _worker = type.work(() => release.promise);
    try {
      await follow("Running 1");
      await region("Running tasks")
        .getByRole("row", { name: /PID \d+ started/ })
        .waitFor();
      await follow("now");
      await region("Status").getByText(`PID ${process.pid}`).waitFor();
    } finally {
      release.resolve();
    }
  });

  it("marks a task whose step is backing off, and runs the step from the list, a selection and the task", async () => {
    const keys: string[] = [];
    const charge = ({ key }: { key: string }) => assert.equal(keys.push(key), 4);
    const type = d.q.tasks.define("declined", (_, task) => task.step("charge", charge, { retry: () => 3_600_000 }));
    await using _worker = type.start();
    const task = await type.submit(null, { id: "1" });
    const backsOff = (runs: number) =>
      eventually(
        "the step backs off",
        async () => assert.deepEqual([keys.length, (await task.status()).stage], [runs, "suspended"]),
        { withinMs: 120_000 },
      );
    await backsOff(1);
    await visit("tasks", "All tasks", { type: "declined" });
    await see("step backing off");
    await confirm("Run steps now");
    await backsOff(2);
    // A refresh that began while the step ran could replace the row just before it is ticked.
    await page.reload();
    await page.evaluate(RECORD_TOASTS);
    await page
      .getByRole("row", { name: /step backing off/ })
      .getByRole("checkbox")
      .check();
    await page.getByRole("button", { name: "Run steps of selected" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Run steps of selected" }).click();
    await backsOff(3);
    await visit("tasks", "Status", { type: "declined", id: "1" });
    await confirm("Run steps now");
    await task.result();
    assert.equal(new Set(keys).size, 1);
  });

  it("submits a delayed task, runs it now, and shows its log, its step's backoff and the throughput", async () => {
    await visit("tasks", "All tasks", { type: "manual" });
    await page.getByRole("button", { name: "Submit a task" }).click();
    for (const [label, text] of Object.entries({ "Task ID": "1", Delay: "3600", Input: "<img src=x>" }))
      await region("New task").getByLabel(label).fill(text);
    await confirm("Submit");
    await toast("the input must be JSON");
    await page.getByLabel("Input").fill('"<img src=x>"');
    await confirm("Submit");
    await confirm("Run now");
    const type = d.q.tasks.type("manual");
    await using worker = type.work(async (input, task) => {
      task.log("got", input);
      if (input !== null) await task.step("charge", () => assert.fail("declined"), { retry: () => 3_600_000 });
    });
    await region("Log").getByText("got <img src=x>").waitFor();
    await page
      .getByRole("row", { name: /charge.*backing off next attempt in/ })
      .locator("summary", { hasText: "declined" })
      .waitFor();
    await see("backoff of step charge, ends in");
    await assert.rejects(d.call("runTaskNow", { type: "manual", id: "1", ...WAITING }), CHANGED);
    assert.equal((await d.call("submitTask", { type: "manual", id: "1", input: '"<img src=x>"' })).duplicate, true);

    await (await type.submit(null, { id: "2" })).result();
    await worker.drain();
    await visit("tasks", "Status", { type: "manual", id: "2" });
    await see("from submission to end");
    const minute = Math.floor(Date.now() / 60_000);
    const activity = {
      hour: { [minute]: [5, 2, 1], [minute - 70]: [9, 9, 9] },
      day: { [Math.floor(minute / 15) - 9]: [8, 0, 0] },
    };
    await d.q.kv.put("task/charted//activity", JSON.stringify(activity));
    await visit("tasks", "Throughput", { type: "charted" });
    await see("5 done, 2 failed, 1 retried");
    await page.getByLabel("Period").selectOption("day");
    await see("8 done, 0 failed, 0 retried");
  });

  it("searches by key and time, beyond the tasks that one request examines", async () => {
    const type = d.q.tasks.type("searched");
    await (await type.submit(null, { id: "finished", key: "ada" })).cancel();
    await type.submit(null, { id: "open", key: "ada" });
    await type.submitAll(Array.from({ length: 260 }, () => ({ input: null, key: "bob" })));
    await visit("tasks", "All tasks", { type: "searched" });
    const filter = async (label: string, text: string): Promise<void> => {
      await page.getByLabel(label, { exact: true }).fill(text);
      await page.getByRole("button", { name: "Filter" }).click();
    };
    await filter("Key", "ada");
    await see("key ada");
    assert.deepEqual(await page.locator(".task-cell a").allInnerTexts(), ["open", "finished"]);
    await filter("Submitted before", "2001-01-01T00:00");
    await see("No matching tasks");
    const { submittedAt: at } = await type.handle("open").status({ details: true });
    const count = async (range) =>
      (await d.call("listTasks", { type: "searched", prefix: "open", ...range })).tasks.length;
    assert.deepEqual(
      await Promise.all([{ from: at, before: at + 1 }, { from: at + 1 }, { before: at }].map(count)),
      [1, 0, 0],
    );
  });

  it("finds a failed task, shows its stack and retries it", async () => {
    await failTasks(d.q, "charge", ["order-1", "order-2"], "declined");
    await visit("tasks", "All task types");
    await page.getByRole("row", { name: "charge" }).getByRole("link", { name: "2 failed" }).click();
    await see("order-1");
    await page.getByLabel("Search by ID prefix").fill("order-2");
    await page.keyboard.press("Enter");
    await page.getByText("order-1").waitFor({ state: "detached" });
    await follow("order-2");
    assert.match(await region("Input").innerText(), /"text": "declined"/);
    assert.match(
      await region("Failed attempts").innerText(),
      /Error: charge failed: declined\s+at .*chargeCard.*work-data\.ts.*Caused by\s+RangeError: gateway/s,
    );
    const type = d.q.tasks.type<{ text: string }, string>("charge");
    await using _worker = type.work(({ text }) => `no longer ${text}`);
    await page.getByRole("button", { name: "Retry", exact: true }).click();
    assert.match(await region("Result").innerText(), /no longer declined/);
    assert.equal((await type.handle("order-1").status()).state, "failed");
  });

  it("pauses a task type, and applies confirmed bulk actions to the search results only", async () => {
    await failTasks(d.q, "bulk", ["a1", "a2", "b1", "b2"], "down");
    const type = d.q.tasks.type("bulk");
    await visit("tasks", "All tasks", { type: "bulk", prefix: "a" });
    await confirm("Pause");
    await toast("Paused bulk");
    assert.equal(await type.isPaused(), true);
    await confirm("Remove all failed", "Cancel");
    await confirm("Retry all failed");
    await toast("Retried 2 of 2 tasks");
    await page.getByRole("row", { name: "a1" }).getByText("ready").waitFor();
    await confirm("Cancel task", "Cancel task", page.getByRole("row", { name: "a1" }));
    await toast("Requested cancellation of a1");
    await visit("tasks", "Failed tasks", { type: "bulk", state: "failed" });
    await confirm("Remove", "Remove", page.getByRole("row", { name: "b1" }));
    await toast("Removed b1");
    await confirm("Remove all failed");
    await toast("Removed 1 of 1 task");
    assert.partialDeepStrictEqual(await type.counts(), { waiting: 1, cancelled: 1, failed: 0 });
    await visit("tasks", "Cancelled tasks", { type: "bulk", state: "cancelled" });
    await confirm("Remove");
    await toast("Removed a1");
    assert.equal((await type.counts()).cancelled, 0);
  });

  it("drops a dead letter and replays more than a page of them", async () => {
    const queue = d.q.queue("mail", { partitions: 2 });
    await queue.sendAll(Array.from({ length: 28 }, (_, n) => `mail ${n}`));
    await rejectMessages(queue.consumer(), 28, "bounced");
    await visit("queues", "Dead letters", { name: "mail" });
    await confirm("Drop");
    await toast("Dropped 1 dead letter");
    await confirm("Replay all");
    await toast("Replayed 27 dead letters");
    assert.partialDeepStrictEqual(await queue.length(), { ready: 27, dead: 0 });
  });

  it("pauses and resumes a schedule, and shows its times exactly", async () => {
    const bounds = { startAt: new Date("2130-01-31T00:00Z") };
    await d.q.schedules.put("zoned", { cron: "0 9 * * *", timeZone: "Asia/Kolkata", task: "zoned", bounds });
    await visit("schedules", "Matching schedules", { search: "zoned" });
    await see("2130-01-31 09:00:00 Asia/Kolkata");
    await confirm("Pause");
    await toast("Paused zoned");
    assert.equal(await d.q.schedules.put("zoned", { everyMs: 46_830_500, task: "zoned" }), null);
    await see("every 13 h 30.5 s");
    await page.getByRole("button", { name: "Resume" }).click();
    await toast("Resumed zoned");
    assert.notEqual((await d.q.schedules.list()).find(({ name }) => name === "zoned")?.next, null);
    await d.q.schedules.delete("zoned");
  });

  it("runs and deletes a schedule", async () => {
    await d.q.schedules.put("nightly", { cron: "0 3 * * *", task: "report" });
    await visit("schedules", "Matching schedules", { search: "nightly" });
    await confirm("Run now");
    await toast("Submitted nightly@");
    assert.equal((await d.q.tasks.type("report").counts()).waiting, 1);
    await confirm("Delete");
    await see("No schedules match");
  });

  it("shows markup in names, inputs and errors as text", async () => {
    const name = "<script>alert(1)</script><img src=x>&amp;#?%";
    await failTasks(d.q, name, [name], name);
    await d.q.tasks.type("child").submit(0, { id: "1", after: [{ type: name, id: name }] });
    await d.q.queue(name).send(name);
    await rejectMessages(d.q.queue(name).consumer(), 1, name);
    await d.q.topic(name).publish(name);
    await rejectMessages(d.q.topic(name).group(name).consumer(), 1, name);
    await d.q.schedules.put(name, { everyMs: 3_600_000, task: name, input: name });
    const showsText = async (card: string): Promise<void> => {
      await region(card).getByText(name).first().waitFor();
      assert.equal(await page.locator("#root script, main img").count(), 0, card);
    };
    for (const [path, first, ...deeper] of [
      ["schedules", "All schedules"],
      ["queues", "All queues", "Dead letters"],
      ["topics", "All topics", "All consumer groups", "Dead letters"],
      ["tasks", "All task types", "All tasks", "Failed attempts"],
    ] as const) {
      await visit(path, first);
      await showsText(first);
      for (const card of deeper) {
        await follow(name);
        await showsText(card);
      }
    }
    await showsText("Input");
    await visit("tasks", "Dependencies", { type: "child", id: "1" });
    await showsText("Dependencies");
    await visit("overview", "Recent failures");
    await showsText("Recent failures");
    await using _worker = d.q.tasks.type(name).work(() => null);
    await visit("workers", "All workers");
    await showsText("All workers");
    assert.deepEqual(problems, []);
  });
});
