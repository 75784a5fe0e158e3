/** An action changes exactly what was shown and confirmed, and a form stores what was typed. */
import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { Locator, Page } from "playwright-core";
import { z } from "zod";
import { connect } from "../../../src/backends/postgres/index.ts";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { type Quorate, saga, start } from "../../../src/index.ts";
import { RunningCommand } from "../../cli/command.ts";
import { eventually } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { PATIENT, startWorkers } from "./action-workers.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { rejectMessages } from "./work-data.ts";

async function embedded(stack: AsyncDisposableStack): Promise<Quorate> {
  const { path } = stack.use(await mkdtempDisposable(join(tmpdir(), "quorate-dashboard-")));
  const q = stack.use(await start({ dataDir: path }));
  stack.use(startWorkers(q));
  return q;
}

async function postgres(stack: AsyncDisposableStack): Promise<Quorate> {
  const { connectionString } = stack.adopt(await PostgresServer.start(), (server) => server.stop());
  const q = stack.use(await connect(connectionString, PATIENT));
  const bin = join(import.meta.dirname, "action-workers.ts");
  const workers = [1, 2].map(() => new RunningCommand([connectionString], { bin }));
  stack.defer(() => RunningCommand.killAll());
  await Promise.all(workers.map((worker) => worker.waitForOutput(/ready/)));
  return q;
}

const STORES = [
  { name: "an embedded store", open: embedded, skip: missing(CHROMIUM) },
  { name: "PostgreSQL with two worker processes", open: postgres, skip: missing(CHROMIUM) || missing(POSTGRES) },
];

for (const { name, open, skip } of STORES) {
  describe(`the dashboard's actions and forms on ${name}`, { skip }, () => {
    const stack = new AsyncDisposableStack();
    let q: Quorate;
    let url: string;
    let page: Page;
    let problems: string[];
    before(async () => {
      q = await open(stack);
      const options = { host: "127.0.0.1", port: 0 };
      ({ url } = stack.adopt(await serveDashboard(options, { client: q }), (server) => server.close()));
      ({ page, problems } = await openPage(stack.use(await launchBrowser()), url));
    });
    after(async () => {
      await stack.disposeAsync();
      assert.deepEqual(problems, []);
    });

    const button = (name: string, scope: Page | Locator = page) => scope.getByRole("button", { name, exact: true });
    const row = (text: string) => page.getByRole("row").filter({ hasText: text });
    const dialog = () => page.getByRole("dialog");
    const see = (text: string | RegExp, scope: Page | Locator = page) => scope.getByText(text).first().waitFor();
    const field = (label: string) =>
      page.getByRole("textbox", { name: label }).or(page.getByRole("combobox", { name: label }));
    const until = (what: string, check: () => Promise<void>) => eventually(what, check, { withinMs: 90_000 });
    const charge = (id: string) => q.tasks.type("charge").handle(id);
    const runs = (id: string) => q.kv.count({ prefix: `runs/${id}/` });
    const failed = (prefix: string) => q.tasks.type("charge").count({ state: "failed", prefix });
    const stored = async (key: string) => [...((await q.kv.get(key))?.bytes() ?? [])];

    async function visit(hash: string): Promise<void> {
      await page.goto("about:blank");
      await page.goto(`${url}#/${hash}`);
    }
    async function fail(...ids: string[]): Promise<void> {
      for (const task of await q.tasks.type("charge").submitAll(ids.map((id) => ({ id, input: null }))))
        await assert.rejects(task.result(), { code: "TASK_FAILED" });
    }
    async function confirm(name: string, question: string | RegExp, meanwhile?: () => Promise<unknown>): Promise<void> {
      await see(question, dialog());
      await meanwhile?.();
      await button(name, dialog()).press("Enter");
      await dialog().waitFor({ state: "detached" });
    }
    /** The server gets the next request to the route, and the browser gets no response until `meanwhile` has ended. */
    async function loseResponse(route: string, meanwhile?: () => Promise<unknown>): Promise<void> {
      const lose = async (request) => {
        await request.fetch();
        await meanwhile?.();
        await request.abort();
      };
      await page.route(`**/api/${route}`, lose, { times: 1 });
    }

    for (const [input, clickCount] of [
      ["mouse", 2],
      ["touch screen", 1],
    ] as const) {
      test(`the second click of a ${input} does not reach the row that has moved under it`, async () => {
        const prefix = `double${clickCount}-`;
        await fail(`${prefix}a`, `${prefix}b`);
        await Promise.all(["a", "b"].map((id) => q.kv.put(`fixed/${prefix}${id}`, "")));
        await visit(`tasks?type=charge&state=failed&prefix=${prefix}`);
        const retry = button("Retry").first();
        await retry.scrollIntoViewIfNeeded();
        // The events have their own times, so that the machine's speed does not matter.
        const [session, at] = [await page.context().newCDPSession(page), Date.now() / 1_000];
        const { x, y } = await retry.boundingBox();
        const click = async (clickCount: number, timestamp: number) => {
          for (const type of ["mousePressed", "mouseReleased"] as const)
            await session.send("Input.dispatchMouseEvent", {
              type,
              x: x + 9,
              y: y + 9,
              button: "left",
              clickCount,
              timestamp,
            });
        };
        await click(1, at);
        await button("Retry").nth(1).waitFor({ state: "detached" });
        // A shorter page may have scrolled.
        await page.evaluate(
          `document.body.style.minHeight = "300vh"; scrollBy(0, ${(await retry.boundingBox()).y - y})`,
        );
        const requests: string[] = [];
        page.on("request", (request) => request.url().endsWith("changeTask") && requests.push(request.url()));
        await click(clickCount, at + 0.2);
        await page.waitForResponse("**/api/listTasks");
        assert.deepEqual([requests, await failed(prefix)], [[], 1]);
        await click(1, at + 2);
        await see("No matching tasks");
      });
    }

    test("Remove keeps a task that has succeeded since it was shown", async () => {
      await fail("late");
      await visit("tasks?type=charge&state=failed&prefix=late&from=1000000000000");
      await button("Remove", row("late")).click();
      // The list must stay as it was shown, as it does between two polls.
      await page.route("**/api/listTasks", () => undefined);
      await confirm("Remove", 'Delete task "late"', async () => {
        await q.kv.put("fixed/late", "");
        await charge("late").retry();
        await charge("late").result();
      });
      await see('task "late" is no longer failed');
      await page.unrouteAll({ behavior: "ignoreErrors" });
      assert.equal((await charge("late").status()).state, "done");
    });

    test("Drop all keeps a dead letter that has arrived since the question", async () => {
      const queue = q.queue("mail");
      await queue.sendAll(["one", "two"]);
      await rejectMessages(queue.consumer(), 2, "bounced");
      await visit("queues?name=mail");
      await button("Drop all").click();
      await confirm("Drop all", "Delete 2 dead letters", async () => {
        await queue.deadLetters.purge({ limit: 1 });
        await queue.send("new");
        await rejectMessages(queue.consumer(), 1, "bounced");
      });
      await see("Dropped 1 dead letter of 2");
      assert.deepEqual(await Array.fromAsync(queue.deadLetters.list(), ({ value }) => value), ["new"]);
    });

    test("actions on all matches use the typed prefix, give their count, and skip later failures", async () => {
      await fail("bulk-a1", "bulk-a2", "bulk-b1", "bulk-c1");
      await visit("tasks?type=charge");
      const prefix = page.getByLabel("Search by ID prefix");
      await prefix.fill("bulk-a");
      await button("Remove all failed").click();
      await confirm("Remove all failed", /Delete 2 failed tasks .* starts with "bulk-a"/, () => fail("bulk-a3"));
      await see("Removed 2 of 2 tasks");
      assert.deepEqual([await failed("bulk-a"), await failed("bulk-")], [1, 3]);

      await prefix.fill("bulk-b");
      await button("Count all matches").click();
      await see("Found 1 task.");
      await prefix.fill("bulk-c");
      await button("Filter").click();
      await row("bulk-c1").waitFor();
      assert.equal(await button("Delete 1 task").count(), 0);
    });

    test("a repeat after a lost response acts once", async () => {
      await q.schedules.put("nightly", { cron: "0 3 * * *", task: "report" });
      await visit("schedules");
      await loseResponse("triggerSchedule");
      for (const outcome of ["The change may have been made", "already, with the first request"]) {
        await button("Run now").press("Enter");
        await confirm("Run now", 'Submit a "report" task');
        await see(outcome);
      }
      assert.equal(await q.tasks.type("report").count(), 1);

      await visit("tasks?type=report&view=submit");
      await loseResponse("submitTask");
      for (const outcome of ["The change may have been made", "No other task was created"]) {
        await field("Task ID").press("Enter");
        await see(outcome);
      }
      assert.equal(await q.tasks.type("report").count(), 2);

      await fail("lost");
      await visit("tasks?type=charge&id=lost");
      await loseResponse("changeTask", () => assert.rejects(charge("lost").result()));
      for (const outcome of ["The change may have been made", "this request changed nothing"]) {
        await button("Retry").press("Enter");
        await see(outcome);
        await page.waitForResponse("**/api/getTask");
      }
      assert.equal(await runs("lost"), 2);
      await button("Retry").press("Enter");
      await see("Retried lost");
    });

    test("selected rows stay selected when new rows push them off the page", async () => {
      const ids = ["pick-1", "pick-2", "pick-3", "pick-4"];
      await fail(...ids);
      await visit("tasks?type=charge&state=failed&prefix=pick-");
      for (const id of ids) await page.getByLabel(`Select ${id}`, { exact: true }).check();
      await page.mouse.move(0, 0);
      await fail(...Array.from({ length: 23 }, (_, n) => `pick-new${n}`));
      await until("two rows have left", async () => assert.equal(await row("No longer on this page").count(), 2));
      await button("Remove selected").click();
      await confirm("Remove selected", "Delete 4 tasks");
      await see("Removed 4 tasks");
      assert.deepEqual([await failed("pick-"), await failed("pick-new")], [23, 23]);
    });

    test("a draft survives a conflict, and its save warns that the lease is gone", async () => {
      const lease = await q.store.grantLease(3_600);
      const { revision } = await q.kv.put("leased", "old", { lease }).then(() => q.kv.get("leased"));
      await visit("keys?key=leased");
      await button("Edit").click();
      await field("Value").fill("mine");
      await page.getByRole("link", { name: String(revision), exact: true }).click();
      await q.store.revokeLease(lease.id);
      await see("changed after you started editing");
      await button("Save").press("Enter");
      await see("this request changed nothing");
      await button("Keep my draft").click();
      await button("Save").press("Enter");
      await confirm("Save", "creates a permanent key");
      await see("Key saved");
      const saved = await q.kv.get("leased");
      assert.deepEqual([saved.value, saved.lease], ["mine", 0n]);
    });

    test("Cancel saga is offered once", async () => {
      const closed = Promise.withResolvers<void>();
      // Closing the definition in its first step leaves the saga without one.
      const book = { run: () => closed.resolve(trips.close()), compensate: () => undefined };
      const trips = q.sagas.define(
        "trip",
        saga()
          .step("book", book)
          .step("pay", { run: () => undefined }),
      );
      await trips.start(null, { id: "1" });
      await closed.promise;
      await visit("overview");
      await page.getByRole("row", { name: "trip 1 stuck 0" }).waitFor();
      await visit("sagas");
      await button("Cancel saga").click();
      await confirm("Cancel saga", "compensate its steps");
      await see("cancellation requested", row("trip"));
      assert.equal(await button("Cancel saga").count(), 0);
    });

    test("a key's name and value are stored as typed, or with escapes on request", async () => {
      const [name, value] = [String.raw`C:\reports`, String.raw`\x00\xff`];
      await visit("keys?create=");
      await field("Value").fill(value);
      await field("Key").fill(name);
      await field("Key").press("Enter");
      await button("Edit").click();
      assert.deepEqual(await stored(name), [...Buffer.from(value)]);
      await page.getByLabel("The content has escapes").check();
      await button("Save").click();
      await see("This value is escaped");
      assert.deepEqual(await stored(name), [0, 255]);

      await visit("keys");
      await page.getByLabel("Key prefix").fill(name);
      await page.keyboard.press("Enter");
      await page.getByRole("heading", { name: "reports" }).waitFor();
      await button("New key").click();
      assert.equal(await field("Key").inputValue(), name);
      await field("Key").fill(String.raw`a\r`);
      await page.getByLabel("The name has escapes").check();
      await field("Value").fill("v");
      await button("Create").click();
      await see("Key created");
      assert.equal((await q.kv.get("a\r"))?.value, "v");
    });

    test("a message's name follows the wait, also after a rewind", async () => {
      const task = await q.tasks.type("order").submit(null, { id: "1" });
      await visit("tasks?type=order&id=1");
      const send = async (name: string, value: string) => {
        await until(name, async () => assert.equal(await field("Name").inputValue(), name));
        await field("Value").fill(value);
        await button("Send").press("Enter");
        await see(`Sent ${name}`);
      };
      await send("approval", "1");
      await send("second", "2");
      await until("third", async () => assert.equal(await field("Name").inputValue(), "third"));
      await task.rewind({ from: "second", messages: "discard" });
      await send("second", "2");

      await until("third", async () => assert.equal(await field("Name").inputValue(), "third"));
      await field("Value").fill('"for third"');
      await task.rewind({ from: "second", messages: "discard" });
      await see('waits for "second", not for "third"');
      await button("Send").press("Enter");
      await confirm("Send", "Send it anyway?");
      await see("Sent third");
      await task.send("second", 22);
      assert.deepEqual(await task.result(), [1, 22, "for third"]);
    });

    test("input that breaks a known schema is refused, and an unknown name is questioned", async () => {
      const resize = q.tasks.type("resize", { schema: z.object({ width: z.number() }) });
      await resize.submit({ width: 1 }, { key: "acme" });
      await visit("tasks?type=resize&view=submit");
      await field("Input").fill('{"width":"wide"}');
      await button("Submit").press("Enter");
      await see("the input does not match the schema: width");
      assert.deepEqual([await field("Input").inputValue(), await resize.count()], ['{"width":"wide"}', 1]);

      await field("Type").fill("resize ");
      await button("Submit").press("Enter");
      await confirm("Submit", 'no task type "resize "');
      await page.getByRole("heading", { name: "Status" }).waitFor();
      assert.equal(await page.getByText("does not match").count(), 0);

      await visit("tasks?type=resize&view=keys&list=overrides");
      for (const key of ["acme", "acme "]) {
        await field("Key").fill(key);
        await field("Concurrency").fill("2");
        await page.keyboard.press("Enter");
        if (key !== "acme") await confirm("Apply", 'has the key "acme "');
        await page.getByRole("link", { name: key === "acme" ? key : `"${key}"`, exact: true }).waitFor();
      }
    });
  });
}
