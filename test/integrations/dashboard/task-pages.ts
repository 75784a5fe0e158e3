/** What the pages of tasks claim and protect. Each store runs these tests. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Locator, Page } from "playwright-core";
import type { DashboardOptions } from "../../../src/dashboard/server/index.ts";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import type { Quorate } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { asksBeforeLeaving, launchBrowser, openPage } from "./browser.ts";
import { CHANGED, caller } from "./fixture.ts";

const ONCE = { attempts: 1 };
const REPLACE = { key: "k", until: "finished", onConflict: "replace" } as const;
const until = (what: string, check: () => Promise<unknown>) => eventually(what, check, { withinMs: 60_000 });

interface Variant {
  /** Options of every task type. */
  readonly shared?: object;
  /** Default: the dashboard has the application's client. */
  readonly dashboard?: () => DashboardOptions;
}

export function testTaskPages(
  open: (stack: AsyncDisposableStack) => Promise<Quorate>,
  { shared = {}, dashboard }: Variant = {},
): void {
  const stack = new AsyncDisposableStack();
  let q: Quorate;
  let url: string;
  let page: Page;
  let problems: string[];
  before(async () => {
    q = await open(stack);
    const options = dashboard?.() ?? { client: q };
    ({ url } = stack.adopt(await serveDashboard({ host: "127.0.0.1", port: 0 }, options), (it) => it.close()));
    ({ page, problems } = await openPage(stack.use(await launchBrowser()), url));
  });
  after(async () => {
    await stack.disposeAsync();
    assert.deepEqual(problems, []);
  });

  const visit = (params: Record<string, string>) =>
    page.goto(`${url}#/tasks?${new URLSearchParams(params).toString()}`);
  const see = (text: string | RegExp, within: Page | Locator = page) => within.getByText(text).first().waitFor();
  const dialog = () => page.getByRole("dialog");
  const report = () => page.locator(".selection-report");
  const fact = (name: string) => page.locator(`dt:text-is("${name}") + dd`);
  const press = (name: string, within: Page | Locator = page) =>
    within.getByRole("button", { name, exact: true }).first().press("Enter");
  const define = (name, handler, options = {}) => q.tasks.define(name, handler, { ...shared, ...options });
  const start = (...types) => types.map((type) => type.start().on("failed", () => undefined));
  const reaches = (handle, stage: string) =>
    until(stage, async () => assert.equal((await handle.status()).stage, stage));
  const idsOf = (type) => Array.fromAsync(type.list(), ({ id }) => id);

  async function confirm(name: string, question: string | RegExp = /./): Promise<void> {
    await press(name);
    await see(question, dialog());
    await press(name, dialog());
  }

  async function selectPage(rows: number): Promise<void> {
    await page
      .getByRole("table", { name: "Tasks" })
      .getByRole("checkbox")
      .nth(rows - 1)
      .waitFor();
    await page.getByLabel("Select this page").check();
    await page.mouse.move(0, 0);
  }

  /** Each way to retry the one failed task of a type must skip it for this reason. */
  async function assertAllSkip(type: string, reason: RegExp): Promise<void> {
    await visit({ type, state: "failed" });
    const ways = {
      "Retry selected": () => selectPage(1),
      "Retry all failed": async () => undefined,
      "Retry 1 task": () => press("Count all matches"),
    };
    for (const [name, prepare] of Object.entries(ways)) {
      await prepare();
      await confirm(name);
      await see(reason, report());
      await see(/Retried 0 .* 1 of 1 did not succeed/, page.locator('.toast [data-tone="bad"]'));
      await press("Dismiss", report());
    }
    assert.equal(await q.tasks.type(type).count({ state: "failed" }), 1);
  }

  test("no bulk retry charges an abandoned order, and a single retry names its parent first", async () => {
    let calls = 0;
    const charge = define("charge", (_, task) => task.step("pay", () => assert.ok(++calls > 1), ONCE), ONCE);
    const order = define("order", (_, task) => task.call("charge", charge, null).catch(() => "released"));
    start(charge, order);
    assert.equal(await (await order.submit(null, { id: "o-1" })).result(), "released");
    await assertAllSkip("charge", /its parent o-1 of type "order" is done/);

    const [id] = await idsOf(charge);
    const shown = { type: "charge", id, state: "failed", asOf: Number.MAX_SAFE_INTEGER };
    await assert.rejects(caller(url)("changeTask", { ...shown, operation: "retry" }), CHANGED);
    await visit({ type: "charge", id });
    for (const name of ["Retry from here", "Rewind to here", "Retry"]) {
      await press(name);
      await see(/replaced or undone, because its parent o-1 of type "order" is done/, dialog());
      await press("Cancel", dialog());
    }
    assert.equal(calls, 1);
    await confirm("Retry");
    await reaches(charge.handle(id), "done");
  });

  test("no bulk retry runs the failed member of a cancelled group", async () => {
    const row = define("row", () => assert.fail("bad row"), ONCE);
    const job = define("job", async (_, task) => {
      const group = task.group("rows", row);
      await group.add("all", () => [{ input: null }]);
      await group.settled();
      await group.cancel();
    });
    start(row, job);
    await (await job.submit(null, { id: "j-1" })).result();
    await assertAllSkip("row", /its parent j-1 of type "job" has cancelled the group/);
  });

  test("a child that its parent's retry has retried is not reported as a failure", async () => {
    let isDown = true;
    const ship = define("ship", () => assert.ok(!isDown), ONCE);
    const sale = define("sale", (_, task) => task.call("ship", ship, null), ONCE);
    start(ship, sale);
    const handle = await sale.submit(null, { labels: { case: "family" } });
    await assert.rejects(handle.result());
    isDown = false;
    await visit({ labels: "case=family" });
    await selectPage(2);
    await page.route("**/api/changeTasks", async (route) => {
      if (route.request().postDataJSON().type === "ship") await reaches(handle, "done");
      await route.continue();
    });
    await confirm("Retry selected");
    await see(
      "Retried 1 task. A parent or another client had already done that for 1 more",
      page.locator('.toast [data-tone="good"]'),
    );
    await page.unrouteAll();
    assert.equal(await report().count(), 0);
  });

  test("the confirmations to cancel or delete a child name the parents that wait for it", async () => {
    const [awaited, spawned] = [q.tasks.type("awaited", shared), q.tasks.type("spawned", shared)];
    const middle = define("middle", async (_, task) => {
      await task.spawn("mail", spawned, null);
      await task.call("pack", awaited, null);
    });
    const top = define("top", (_, task) => task.call("middle", middle, null));
    start(middle, top);
    const handle = await top.submit(null, { id: "t-1" });
    await until("the child exists", async () => assert.equal(await awaited.count(), 1));
    await visit({ type: "spawned" });
    await press("Cancel task");
    await see(/retried\.\s+Can fail 2 parents: middle .* spawned child is awaited/, dialog());

    const parents = /Fails 2 waiting parents: middle ".+", top "t-1"/;
    await visit({ type: "awaited" });
    await press("Count all matches");
    await press("Delete 1 task");
    await see(parents, dialog());
    await press("Cancel", dialog());
    await confirm("Cancel task", parents);
    await reaches(handle, "failed");
  });

  test("a retry asks what becomes of a checkpoint, and a bulk retry skips the task by default", async () => {
    let isDown = true;
    const copy = define(
      "copy",
      (_, task) => (isDown ? task.checkpoint(8).then(() => assert.fail("down")) : task.state),
      ONCE,
    );
    start(copy);
    const handle = await copy.submit(null);
    await assert.rejects(handle.result());
    isDown = false;
    await assertAllSkip("copy", /it has a checkpoint.*"Continue from checkpoint"/);
    await press("Retry");
    assert.ok(await dialog().getByRole("button", { name: "Retry" }).isDisabled());
    await dialog().getByLabel("Continue from checkpoint").check();
    await press("Retry", dialog());
    await reaches(handle, "done");
    assert.equal(await handle.result(), 8);
  });

  test("a retry from a step asks about the checkpoint, and a rewind says that it deletes it", async () => {
    const imported: number[] = [];
    let isDown = true;
    const handler = async (_, task) => {
      await task.step("open", () => 1);
      for (let row = task.state ?? 0; row < 3; row++) await task.checkpoint(imported.push(row));
      await task.step("publish", () => assert.ok(!isDown), ONCE);
      await task.receive("close");
    };
    const load = define("load", handler, ONCE);
    start(load);
    const handle = await load.submit(null, { id: "l-1" });
    await assert.rejects(handle.result());
    isDown = false;
    await visit({ type: "load", id: "l-1" });
    const row = page.getByRole("table", { name: "Steps" }).getByRole("row", { name: /^publish/ });
    const assertRewindWarns = async (): Promise<void> => {
      await press("Rewind to here", row);
      await see("The task's checkpoint is deleted, and the work before it runs again", dialog());
      await press("Cancel", dialog());
    };
    await assertRewindWarns();
    await press("Retry from here", row);
    assert.ok(await dialog().getByRole("button", { name: "Retry from here" }).isDisabled());
    await dialog().getByLabel("Continue from checkpoint").check();
    await press("Retry from here", dialog());
    await see("Suspended", fact("Stage"));
    assert.deepEqual(imported, [0, 1, 2]);
    await assertRewindWarns();
  });

  test("a parent's retry links to the descendants with a checkpoint, and offers the choice for them", async () => {
    let isDown = true;
    const leaf = define(
      "leaf",
      (_, task) => (isDown ? task.checkpoint(8).then(() => assert.fail("down")) : task.state),
      ONCE,
    );
    const branch = define("branch", (_, task) => task.call("leaf", leaf, null), ONCE);
    const root = define("root", (_, task) => task.call("branch", branch, null), ONCE);
    start(leaf, branch, root);
    for (const id of ["kept", "dropped"]) await assert.rejects((await root.submit(null, { id })).result());
    isDown = false;
    for (const [id, choice, result] of [
      ["kept", "Continue from checkpoint", 8],
      ["dropped", "Restart without checkpoint", null],
    ] as const) {
      await visit({ type: "root", id });
      await page.getByRole("heading", { name: id }).waitFor();
      for (const name of ["Retry from here", "Rewind to here"]) {
        await press(name);
        await see(/with a checkpoint: leaf .*Their checkpoints are deleted/, dialog());
        await press("Cancel", dialog());
      }
      await press("Retry");
      await dialog()
        .getByRole("link", { name: /^leaf / })
        .waitFor();
      await dialog().getByLabel(choice).check();
      await press("Retry", dialog());
      await reaches(root.handle(id), "done");
      assert.equal(await root.handle(id).result(), result);
    }
  });

  test("a parent that has counted failed members points to the retry that counts again", async () => {
    let isDown = true;
    const line = define("line", () => assert.ok(!isDown), ONCE);
    const handler = async (_, task) => {
      const group = task.group("lines", line);
      await group.add("all", () => [{ input: null }]);
      assert.equal((await group.settled()).failed, 0);
    };
    const batch = define("batch", handler, ONCE);
    start(line, batch);
    const handle = await batch.submit(null, { id: "b-1" });
    await assert.rejects(handle.result());
    isDown = false;
    await line.retryFailed();
    await visit({ type: "batch", id: "b-1" });
    await see(/"settled: lines" has counted failed members.*"Retry from here"/);
    await press("Retry from here", page.getByRole("row", { name: /^settled: lines/ }));
    await press("Retry from here", dialog());
    await reaches(handle, "done");
  });

  test("a value that is cut ends with a mark, also on a wide screen", async (t) => {
    const charge = { id: "ch_3PqRsT2eZvKYlo2C1a2b3c", currency: "eur", amount: 1234567890123 };
    const bill = define("bill", async (_, task) => {
      await task.publish("receipt", await task.step("pay", () => charge));
      await task.receive("refund");
    });
    start(bill);
    await reaches(await bill.submit(null, { id: "c-1" }), "suspended");
    await page.setViewportSize({ width: 1920, height: 1080 });
    t.after(() => page.setViewportSize({ width: 1280, height: 800 }));
    await visit({ type: "bill", id: "c-1" });
    for (const name of [/^pay/, /^receipt/]) {
      const row = page.getByRole("row", { name });
      assert.match(await row.locator("summary").innerText(), /"amount": 12345678…$/);
      await row.locator("summary").click();
      await see('"amount": 1234567890123', row);
    }
  });

  test("the forms for a key's limits and a new task keep their drafts, until these are discarded", async () => {
    await q.tasks.type("drafted", shared).submit(null, { key: "k" });
    for (const [view, label] of Object.entries({ keys: "Concurrency", submit: "Key for per-key limits (optional)" })) {
      const field = page.getByLabel(label, { exact: true });
      await visit({ type: "drafted", view });
      await field.fill("7");
      await visit({ type: "drafted" });
      await field.waitFor({ state: "detached" });
      await visit({ type: "drafted", view });
      assert.deepEqual([await field.inputValue(), await asksBeforeLeaving(page)], ["7", true]);
      await press("Discard draft");
      assert.deepEqual([await field.inputValue(), await asksBeforeLeaving(page)], ["", false]);
    }
  });

  test("a bulk retry names the descendant whose checkpoint refuses it", async () => {
    const part = define("part", (_, task) => task.checkpoint(8).then(() => assert.fail("down")), ONCE);
    const whole = define("whole", (_, task) => task.call("part", part, null), ONCE);
    start(part, whole);
    await assert.rejects((await whole.submit(null)).result());
    await assertAllSkip("whole", /its child .*:call:part.* has a checkpoint/);
  });

  test("a bulk retry says that a failed task was replaced", async () => {
    const remind = define("remind", (isBroken) => assert.ok(!isBroken), ONCE);
    start(remind);
    await assert.rejects((await remind.submit(true, { id: "old", unique: REPLACE })).result());
    await (await remind.submit(false, { id: "new", unique: REPLACE })).result();
    await assertAllSkip("remind", /a later submission of its unique key has replaced it/);
  });

  test("a replaced task that has failed offers no retry, and names its successor", async () => {
    const send = define("send", (_, task) => task.step("post", () => assert.fail("down"), ONCE), ONCE);
    start(send);
    await assert.rejects((await send.submit(null, { id: "g1", unique: REPLACE })).result());
    await send.submit(null, { id: "g2", unique: REPLACE, delayMs: 3_600_000 });
    for (const params of [{ state: "failed" }, { id: "g1" }] as Record<string, string>[]) {
      await visit({ type: "send", ...params });
      await see("Retry is not offered: a later submission of its unique key has replaced it");
      assert.equal(await page.getByRole("button", { name: /^(Retry|Retry from here|Rewind to here)$/ }).count(), 0);
    }
    await page.getByRole("status").getByRole("link", { name: "send g2" }).click();
    await see("Delayed", fact("Stage"));
  });

  test("a replaced task names its own successor, and a successor the cleanup that it waits for", async () => {
    const [isCleaning, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const book = define("book", async (waits, task) => {
      if (!waits) return;
      task.onCancel("release", () => (isCleaning.resolve(), mayEnd.promise));
      await task.call("confirm", q.tasks.type("confirm", shared), null);
    });
    book.start({ concurrency: 4 });
    stack.defer(mayEnd.resolve);
    const first = await book.submit(true, { id: "A", unique: REPLACE });
    await reaches(first, "suspended");
    await book.submit(false, { id: "B", unique: REPLACE });
    await isCleaning.promise;
    await visit({ type: "book", id: "B" });
    await see(/former holder of its unique key has not ended: A$/, fact("Held because"));
    await fact("Held because").getByRole("link").click();
    await see("This task has been replaced, and is being cancelled");

    const last = await book.submit(false, { id: "C", unique: REPLACE });
    mayEnd.resolve();
    await last.result();
    for (const [id, successor] of ["AB", "BC"]) {
      await visit({ type: "book", id });
      await see(`book ${successor}`, fact("Replaced by"));
      await see("cancelled", fact("State"));
    }
  });

  test("a woken task is said to be behind only those that certainly run before it", async () => {
    const mayEnd = Promise.withResolvers<void>();
    const handler = (_, task) => task.receive("go").then(() => mayEnd.promise);
    const sync = define("sync", handler, { perKey: { concurrency: 1 } });
    start(sync);
    stack.defer(mayEnd.resolve);
    for (const id of ["n1", "n2", "n3", "n4"]) await reaches(await sync.submit(null, { id, key: "k" }), "suspended");
    for (const id of ["n3", "n2", "n1", "n4"]) {
      await sync.handle(id).send("go", true);
      await reaches(sync.handle(id), id === "n3" ? "running" : "blockedByKey");
    }
    for (const [id, ahead] of Object.entries({
      n2: /behind n3 and possibly others$/,
      n4: /behind n3, n1, n2 and possibly others$/,
    })) {
      await visit({ type: "sync", id });
      await see(ahead, fact("Held because"));
    }
    mayEnd.resolve();
  });

  test("a follower is linked once it exists", async () => {
    q.tasks.type("alert", shared);
    const type = define("followed", () => assert.fail("down"), { ...ONCE, whenEnded: { failed: "alert" } });
    start(type);
    const handle = await type.submit(null, { id: "f-1" });
    await assert.rejects(handle.result());
    await visit({ type: "followed", id: "f-1" });
    await fact("Follower").getByRole("link").waitFor();
    await q.tasks.type("alert").purge({ state: "waiting" });
    await see("not submitted yet, or no longer kept", fact("Follower"));
  });

  test("the draft of a message outlasts a visit to another page", async () => {
    const approval = define("approval", (_, task) => task.receive("answer"));
    start(approval);
    const handle = await approval.submit(null, { id: "a-1" });
    await visit({ type: "approval", id: "a-1" });
    await page.locator("textarea").fill('"yes"');
    await visit({ type: "approval" });
    await page.getByRole("link", { name: "a-1" }).click();
    assert.equal(await asksBeforeLeaving(page), true);
    await press("Send");
    assert.equal(await handle.result(), "yes");
    await see("Sent answer");
    assert.equal(await asksBeforeLeaving(page), false);
  });
}
