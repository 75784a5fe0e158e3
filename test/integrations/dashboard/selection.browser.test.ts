import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import type { Browser, Page } from "playwright-core";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { asksBeforeLeaving, CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";
import { failTasks, rejectMessages } from "./work-data.ts";

describe("the dashboard's ID search and selected rows", { skip: missing(CHROMIUM) }, () => {
  let d: DashboardUnderTest;
  let browser: Browser;
  let page: Page;
  let problems: string[];
  before(async () => {
    d = await startDashboard();
    browser = await launchBrowser();
    ({ page, problems } = await openPage(browser, `${d.url}#/tasks`));
  });
  after(async () => {
    await browser?.close();
    await d.close();
    assert.deepEqual(problems, []);
  });

  const see = (text: string) => page.getByText(text).first().waitFor();
  const select = (name: string) => page.getByLabel(`Select ${name}`, { exact: true }).check();
  const states = async (type: string) => (await d.q.tasks.type(type).page()).tasks.map(({ state }) => state);
  async function act(name: string, whileConfirming?: () => Promise<unknown>) {
    await page.getByRole("button", { name }).click();
    await whileConfirming?.();
    await page.getByRole("dialog").getByRole("button", { name }).click();
  }

  it("finds a whole ID, 100 types at a time, and acts on the selected type only", async () => {
    const id = "<b>é/1";
    await Promise.all(Array.from({ length: 100 }, (_, n) => d.q.tasks.type(`aé${n}`).submit(1, { id: `${id}0` })));
    for (const type of ["b", "b/c"])
      await d.q.tasks.type(type).submitAll([id, `${id} `].map((id) => ({ id, input: 1 })));
    const first = await d.call("listTasks", { id });
    assert.deepEqual([first.tasks, first.cursor], [[], "aé99"]);
    for (const input of [{}, { id: "" }, { id, key: "k" }])
      await assert.rejects(d.call("listTasks", input), { status: 400 });

    await page.getByLabel("Find a task by ID").fill(id);
    await page.keyboard.press("Enter");
    await select(`b/c ${id}`);
    await act("Cancel selected");
    await see("0 selected");
    assert.partialDeepStrictEqual((await d.call("listTasks", { id, cursor: "aé99" })).tasks, [
      { type: "b", id, state: "waiting" },
      { type: "b/c", id, state: "cancelled" },
    ]);
    await page.goto(`${d.url}#/tasks?id=none`);
    await see('No task has the ID "none"');
  });

  it("continues after a row fails, and names that row", async () => {
    await failTasks(d.q, "charge", ["1", "2", "3", "4"], "declined");
    await d.q.tasks.type("charge").submit(1, { id: "5" });
    await page.goto(`${d.url}#/tasks?type=charge`);
    for (const id of ["1", "2", "3", "5"]) await select(id);
    await act("Retry selected", async () => {
      await see("Run 3 tasks again? It does not apply to 1 of the 4 selected rows.");
      await d.q.tasks.type("charge").handle("2").remove();
    });
    await see("Retried 2 tasks. 1 of 3 did not succeed");
    assert.match(await page.locator(".selection-report li").innerText(), /^2: it no longer exists/);
    assert.deepEqual(await states("charge"), ["waiting", "waiting", "failed", "waiting"]);
  });

  it("retries selected and counted tasks after their dependencies", async () => {
    let isBroken = true;
    const type = d.q.tasks.define("chain", () => assert.ok(!isBroken), { attempts: 1 });
    await using _worker = type.start().on("failed", () => undefined);
    const failChain = async (ids: string[]) => {
      const handles = [];
      isBroken = true;
      for (const id of ids) handles.push(await type.submit(null, { id, after: handles.slice(-1) }));
      await assert.rejects(handles.at(-1).result());
      isBroken = false;
      return handles.at(-1);
    };
    const selected = await failChain(["c", "b", "a"]);
    await page.goto(`${d.url}#/tasks?type=chain`);
    for (const id of ["a", "b", "c"]) await select(id);
    await act("Retry selected");
    await see("Retried 3 tasks");
    await selected.result();

    const counted = await failChain(["f", "e", "d"]);
    await page.getByRole("button", { name: "Count all matches" }).click();
    await act("Retry 3 tasks");
    await see("Retried 3 of 3 tasks");
    await counted.result();
  });

  it("retries all failed tasks in the order of their submission, and no batch overtakes one that has failed", async () => {
    const ids = Array.from({ length: 110 }, (_, at) => String(999 - at));
    const type = d.q.tasks.type("backlog");
    await failTasks(d.q, "backlog", ids, "down");
    await page.goto(`${d.url}#/tasks?type=backlog`);
    const sent: string[][] = [];
    const asks: boolean[] = [];
    await page.route("**/api/changeTasks", async (route) => {
      asks.push(await asksBeforeLeaving(page));
      const count = sent.push(
        route
          .request()
          .postDataJSON()
          .tasks.map(({ id }) => id),
      );
      const error = { code: "INTERNAL", message: "the second batch has failed" };
      await (count === 2 ? route.fulfill({ status: 500, json: { error } }) : route.continue());
    });
    await act("Retry all failed");
    await see("Retried 50 tasks. 60 of 110 did not succeed");
    assert.equal(await type.count({ state: "failed" }), 60);
    await act("Retry all failed");
    await see("Retried 60 of 60 tasks");
    await page.unrouteAll();
    assert.deepEqual(sent, [ids.slice(0, 50), ids.slice(50, 100), ids.slice(50, 100), ids.slice(100)]);
    assert.deepEqual([asks, await asksBeforeLeaving(page)], [[true, true, true, true], false]);
  });

  it("cancels a chain from its end, in requests that do not grow with the selection", async () => {
    const type = d.q.tasks.type("many");
    const idOf = (at: number) => String(at).padStart(100, "0");
    await type.submitAll(
      Array.from({ length: 160 }, (_, at) => ({
        input: at,
        id: idOf(at),
        after: at === 0 || at % 40 !== 0 ? [] : [{ type: "many", id: idOf(at - 40) }],
      })),
    );
    await page.goto(`${d.url}#/tasks?type=many`);
    await page.getByRole("button", { name: "Count all matches" }).click();
    let largest = 0;
    const measure = (request) => {
      // The confirmation only describes a part of a large selection.
      if (!request.url().endsWith("getAffectedTasks")) largest = Math.max(largest, request.postData()?.length ?? 0);
    };
    page.on("request", measure);
    await act("Cancel 160 tasks");
    await see("Cancelled 160 of 160 tasks");
    page.off("request", measure);
    assert.equal(await type.count({ state: "cancelled" }), 160);
    assert.ok(largest < 10_000, `a request had ${largest} bytes`);
  });

  it("cancels a selected parent before its child, and reports no failure for that child", async () => {
    const type = d.q.tasks.define("family", async (isParent, task) =>
      isParent ? await task.call("child", type, false) : await task.receive("never"),
    );
    const worker = type.start();
    await type.submit(true);
    await eventually("both wait", async () => assert.equal(await type.count({ stage: "suspended" }), 2), {
      withinMs: 60_000,
    });
    await worker.drain();
    await page.goto(`${d.url}#/tasks?type=family`);
    await see(":call:child");
    await select("this page");
    await act("Cancel selected");
    await see("Requested cancellation of 2 tasks");
    assert.deepEqual(await states("family"), ["cancelled", "cancelled"]);
  });

  it("stops when the server is unreachable, and keeps the dead letters selected", async () => {
    const queue = d.q.queue("mail");
    for (const n of [1, 2]) await queue.send(String(n));
    await rejectMessages(queue.consumer(), 2, "bounced");
    await page.goto(`${d.url}#/queues?name=mail`);
    await see("bounced");
    await select("this page");
    await page.route("**/settleDeadLetter", (route) => route.abort(), { times: 1 });
    await act("Drop selected");
    await see("not attempted");
    await act("Replay selected", () => see("Deliver 2 dead letters again?"));
    await see("No dead letters");
  });

  it("offers no selection if it is read-only", async () => {
    await d.q.tasks.type("viewed").submit(1, { id: "kept" });
    await using readOnly = await startDashboard({ endpoints: d.endpoints, readOnly: true });
    await page.goto(`${readOnly.url}#/tasks?id=kept`);
    await page.getByRole("link", { name: "kept" }).waitFor();
    assert.equal(await page.getByRole("checkbox").or(page.getByText("selected")).count(), 0);
  });
});
