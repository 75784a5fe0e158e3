/** What the dashboard shows is true and readable: on a laptop and a phone, on both stores, with two worker processes. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { refused, saga } from "../../../src/index.ts";
import { quorate, RunningCommand } from "../../cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { CAUSE } from "./display-tasks.ts";
import { startDashboard } from "./fixture.ts";
import { rejectMessages } from "./work-data.ts";

const WAIT = { withinMs: 120_000 };
const LAPTOP = { width: 1280, height: 800 };
const PHONE = { width: 375, height: 667 };

async function onPostgres() {
  const server = await PostgresServer.start();
  const q = await connect(server.connectionString, { sessionTtlMs: 120_000 });
  const dashboard = await serveDashboard({ host: "127.0.0.1", port: 0 }, { client: q });
  const close = async () => {
    await dashboard.close();
    await q.close();
    await server.stop();
  };
  return { q, url: dashboard.url, endpoints: [server.connectionString], close };
}

/** A page script that lists the tables and errors that are wider than their space. */
const OVERFLOWS = `[document.documentElement, ...document.querySelectorAll(".table, .reason")]
  .filter((element) => element.scrollWidth > element.clientWidth + 1)
  .map((element) => element.className + ": " + element.textContent.slice(0, 40))`;

for (const [store, start, skip] of [
  ["a member", startDashboard, missing(CHROMIUM)],
  ["PostgreSQL", onPostgres, missing(CHROMIUM) || missing(POSTGRES)],
] as const) {
  describe(`the dashboard's display on ${store}`, { skip }, () => {
    let d, q, env, browser, page, problems, workers;
    before(async () => {
      d = await start();
      q = d.q;
      env = { QUORATE_ENDPOINTS: d.endpoints.join(), QUORATE_DIAL_TIMEOUT: "1m", QUORATE_COMMAND_TIMEOUT: "1m" };
      const command = ["worker", join(import.meta.dirname, "display-tasks.ts"), "--ttl", "2m"];
      workers = [1, 2].map(() => new RunningCommand(command, { env }));
      const invoices = q.tasks.type("invoice");
      await eventually("both workers run", async () => assert.equal(await invoices.workerCount(), 2), WAIT);
      for (let n = 0; n < 8; n++) {
        const task = await invoices.submit({ customer: `customer-${n}`, cents: 4900 }, { id: `invoice-2027-01-${n}` });
        await assert.rejects(task.result(), { code: "TASK_FAILED" });
      }
      browser = await launchBrowser();
      ({ page, problems } = await openPage(browser, d.url));
    });
    after(async () => {
      await browser?.close();
      for (const worker of workers ?? []) worker.signal("SIGKILL");
      await Promise.all((workers ?? []).map((worker) => worker.ended()));
      await d?.close();
      assert.deepEqual(problems, []);
    });

    /** Opens a page at both sizes, and checks that it fits once `shown` has passed. */
    async function visit(path: string, shown: (size: typeof PHONE) => Promise<unknown>): Promise<void> {
      for (const size of [PHONE, LAPTOP]) {
        await page.setViewportSize(size);
        await page.goto(`${d.url}#/${path}`);
        await shown(size);
        assert.deepEqual(await page.evaluate(OVERFLOWS), []);
      }
    }

    it("shows failed tasks with their causes and buttons, the first without scrolling", async () => {
      await visit("tasks?type=invoice&state=failed", async (size) => {
        const row = page.getByRole("table", { name: "Tasks" }).getByRole("row", { name: CAUSE }).first();
        const { y, height } = await row.boundingBox();
        if (size === LAPTOP) assert.ok(y + height <= size.height, `the first row ends at ${y + height}`);
      });
      await visit("overview", () =>
        page.getByRole("table", { name: "Recent failures" }).getByText(CAUSE).first().waitFor(),
      );
    });

    it("says which steps of a rewind keep their idempotency keys", async () => {
      await visit("tasks?type=invoice&id=invoice-2027-01-0", async () => {
        for (const [step, text] of [
          ["charge", /This step has failed, so it runs again and keeps its idempotency key/],
          ["reserve", /This step and any later ones lose their results and run again with new idempotency keys/],
        ]) {
          await page.getByRole("row", { name: step }).getByRole("button", { name: "Rewind to here" }).click();
          assert.match(await page.getByRole("dialog").innerText(), text);
          await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();
        }
      });
    });

    it("counts only the locks in use, and lists the contended one first", async (t) => {
      const stop = new AbortController();
      t.after(() => stop.abort());
      for (const name of "abcdef") await (await q.semaphore(name, { permits: 1 }).acquire()).release();
      for (const name of "abcdef") await q.lock(name).acquire();
      await q.semaphore("uploads", { permits: 1 }).acquire();
      const waiter = q.semaphore("uploads", { permits: 1 });
      waiter.acquire({ signal: stop.signal }).catch(() => undefined);
      await eventually("it waits", async () => assert.equal((await waiter.status()).length, 2), WAIT);
      await page.reload();
      await visit("overview?locks", async () => {
        const rows = page.getByRole("table", { name: "Locks" }).locator("tbody tr");
        assert.match(await rows.first().textContent(), /^uploads.*1$/);
        assert.equal(await page.getByRole("group", { name: "Locks" }).textContent(), "Locks7in use");
      });
    });

    it("shows that a task's key is paused, until it is resumed", async () => {
      const sync = q.tasks.type("sync");
      await sync.setLimits("acme ", { pausedUntil: Date.now() + 3_600_000 });
      const task = await sync.submit(null, { id: "held", key: "acme " });
      await visit("tasks?type=sync", () =>
        page.getByRole("row", { name: /key "acme\s" .*paused key resumes in/ }).waitFor(),
      );
      await visit("tasks?type=sync&id=held", () => page.getByText("Paused", { exact: true }).waitFor());
      await sync.setLimits("acme ", { pausedUntil: null });
      await task.result();
      await page.getByText("Held because").waitFor({ state: "detached" });
    });

    it("finds a customer's tasks of all types by a label, and those of one type", async () => {
      const labels = { tenant: "acme", customer: 'Ada "<b>" L' };
      const inputs = Array.from({ length: 30 }, (_, n) => ({ input: n, id: `export-${n}`, labels }));
      await q.tasks.type("export").submitAll(inputs);
      await q.tasks.type("report").submit(null, { id: "of-ada", labels });
      await q.tasks.type("report").submit(null, { id: "of-bob", labels: { tenant: "acme", customer: "bob" } });
      const rows = page.getByRole("table", { name: "Tasks" }).locator("tbody tr");
      await visit("tasks?type=report&id=of-ada", () => page.getByRole("link", { name: "tenant=acme" }).waitFor());
      await page.getByRole("link", { name: 'customer="Ada' }).click();
      await rows.nth(24).waitFor();
      assert.deepEqual(await page.evaluate(OVERFLOWS), []);
      await page.getByRole("region", { name: "Tasks with these labels" }).getByRole("button", { name: "Next" }).click();
      await rows.filter({ hasText: "of-ada" }).waitFor();
      assert.equal(await rows.count(), 6);

      const search = page.getByRole("searchbox", { name: "Find tasks by label" });
      await search.fill("customer");
      await search.press("Enter");
      await page.getByText("give each name once with its value").waitFor();
      await visit("tasks?labels=customer%3Dbob", () => rows.filter({ hasText: "of-bob" }).waitFor());

      await visit("tasks?type=report", () => rows.nth(1).waitFor());
      await page.getByLabel("Labels").fill("tenant=acme customer=bob");
      await page.getByRole("button", { name: "Filter" }).click();
      await rows.filter({ hasText: "of-ada" }).waitFor({ state: "detached" });
      await rows.filter({ hasText: "of-bob" }).waitFor();
    });

    it("shows the attempts of a task that is backing off", async () => {
      await q.tasks.type("flaky").submit(null);
      await visit("tasks?type=flaky&stage=backingOff", async () => {
        const table = page.getByRole("table", { name: "Tasks" });
        await table.getByText("backing off").waitFor();
        assert.equal(await table.locator("td[data-label=Attempts]").textContent(), "1");
      });
    });

    it("shows why a saga was undone, after its stuck compensation has recovered", async () => {
      let isClosed = true;
      const compensate = () => assert.ok(!isClosed, "the bank is closed");
      const plan = saga()
        .step("debit", { run: () => 1, compensate, compensateRetry: { attempts: 1 } })
        .step("credit", { run: () => Promise.reject(refused("no such account")), compensate: () => undefined });
      const transfers = q.sagas.define("transfer", plan);
      const transfer = await transfers.start(null, { id: "t1" });
      await assert.rejects(transfer.result(), { code: "SAGA_STUCK" });
      isClosed = false;
      await transfers.operations.retry("t1", { by: "ada", reason: "the bank is open" });
      await assert.rejects(transfer.result(), { code: "SAGA_COMPENSATED" });
      const reason = /the step credit failed: .*no such account/;
      await visit("sagas?type=transfer&id=t1", () => page.getByText(reason).waitFor());
      assert.match((await quorate(["saga", "show", "transfer", "t1"], { env })).stdout, reason);
    });

    it("fits a dead letter's long reason and a long folder name, and cuts no emoji", async () => {
      const queue = q.queue("mail");
      await queue.send(`x${"😀".repeat(100)}`);
      await rejectMessages(queue.consumer(), 1, "x".repeat(900));
      await visit("queues?name=mail", async () => {
        assert.ok((await page.locator(".payload summary").first().textContent()).isWellFormed());
      });
      const folder = `${"f".repeat(300)}/`;
      await q.kv.put(`${folder}inner/a`, "");
      await q.kv.put(`${folder}inner/a `, "");
      await visit(`keys?prefix=${folder}inner/`, () => page.getByRole("link", { name: /^"a\s"$/ }).waitFor());
    });
  });
}
