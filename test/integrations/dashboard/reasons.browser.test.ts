/** The pages say why a task waits or has failed, and which members are down. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { NonRetryableError } from "../../../src/index.ts";
import { RunningCommand } from "../../cli/command.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { caller, NOW, startDashboard } from "./fixture.ts";
import { stuckSaga } from "./incident-data.ts";

const options = { skip: missing(CHROMIUM) };

test("the pages give the reasons for waits and failures", options, async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  await using dashboard = await startDashboard();
  const { q, url, endpoints } = dashboard;
  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, url);

  await t.test("failed tasks are listed, and are no incident", async () => {
    const fail = (n: number) =>
      Promise.reject(new NonRetryableError(n === 0 ? `${"long ".repeat(700)}end` : "card declined"));
    const order = q.tasks.define("order", fail);
    await using _worker = order.start().on("failed", () => undefined);
    const handles = await order.submitAll(Array.from({ length: 20 }, (_, input) => ({ input, id: `o${input}` })));
    await Promise.allSettled(handles.map((handle) => handle.result()));
    const expected = /order has 20 tasks that failed in the last day\.\s+Commonest reason: .*card declined/;
    const { code, stdout } = await new RunningCommand(["incidents", "--endpoints", endpoints.join()]).ended();
    assert.deepEqual([code, expected.test(stdout)], [0, true]);
    await page.getByText("Types: order").waitFor();
    await page.getByRole("status").filter({ hasText: expected }).getByRole("link").click();
    await page.getByRole("link", { name: "o19" }).waitFor();
    await page.goto(`${url}#/tasks?type=order&id=o0`);
    const status = page.getByRole("region", { name: "Status" });
    await status.getByText(/long.* … .* end/).waitFor();
    await status.getByRole("button", { name: "Show all" }).click();
    await status.getByText(/(long ){700}end/).waitFor();
  });

  await t.test("a rejected message, and a result that was not kept", async () => {
    const review = q.tasks.define(
      "review",
      async (_: null, task) => {
        await task.step("render", () => "x".repeat(5_000));
        await task.receive("approval");
      },
      { messages: { approval: z.object({ by: z.string() }) } },
    );
    await using _worker = review.start();
    const handle = await review.submit(null, { id: "r" });
    await dashboard.call("sendTaskMessage", {
      type: "review",
      id: "r",
      name: "approval",
      value: "{}",
      messageId: "m",
      ...NOW,
    });
    await page.goto(`${url}#/tasks?type=review&id=r`);
    const notice = page.getByRole("status").filter({ hasText: /Message rejected.*by: Invalid input/ });
    await notice.waitFor();
    await page.getByRole("button", { name: "Show result" }).waitFor();
    await handle.send("approval", { by: "ada" });
    await page.getByText("Too large to keep").waitFor();
    assert.equal(await notice.count(), 0);
    await page.getByRole("row", { name: /approval m .*by: Invalid input/ }).waitFor();
  });

  await t.test("an ended schedule, and stuck sagas", async () => {
    await q.schedules.put("once", { everyMs: 1_000, task: "report", bounds: { maxRuns: 1 } });
    const stop = new AbortController();
    const scheduling = q.schedules.run({ signal: stop.signal });
    await page.goto(`${url}#/schedules`);
    await page.getByText("never: it has reached its maxRuns of 1").waitFor();
    stop.abort();
    await scheduling;
    await stuckSaga(q);
    await q.lock("customers/acme-international/invoices/2027/reconciliation").acquire();
    await page.goto(`${url}#/overview`);
    await page.getByRole("region", { name: "Sagas" }).getByText("1 stuck").waitFor();
  });
  assert.deepEqual(problems, []);
});

test("with authentication, the pages name readable prefixes, and the members that are down", options, async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const folder = mkdtempSync(join(tmpdir(), "quorate-jwt-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "key"), randomBytes(32).toString("hex"));
  // The login's token expires during the outage.
  const flags = ["--auth-token", `jwt,sign-method=HS256,priv-key=${join(folder, "key")},ttl=8s`];
  const cluster = await ClusterUnderTest.start({ size: 3, flags });
  t.after(() => cluster.stop());
  const { endpoints } = cluster;
  const survivor = cluster.others(await cluster.leader())[0] ?? assert.fail();
  await using dashboard = await startDashboard({ endpoints });
  for (const words of [
    "user add root:r",
    "role add root",
    "user grant-role root root",
    "role add jobs",
    "role grant-permission jobs read jobs/ --prefix",
    "role grant-permission jobs read task/ --prefix",
    "user add ann:a",
    "user grant-role ann jobs",
    "auth enable",
  ]) {
    const command = new RunningCommand([
      ...words.split(" "),
      "--endpoints",
      endpoints.join(),
      "--command-timeout",
      "1m",
    ]);
    assert.equal((await command.ended()).code, 0);
  }
  // Its logins time out sooner than the fixture's.
  const other = await serveDashboard({ host: "127.0.0.1", port: 0 }, { endpoints });
  t.after(() => other.close());
  await using browser = await launchBrowser();
  const { page, problems } = await openPage(browser, `${dashboard.url}#/keys`);
  await page.getByLabel("Username").fill("ann");
  await page.getByLabel("Password").fill("a");
  await page.getByRole("button", { name: "Log in" }).click();
  await page.getByRole("link", { name: "jobs/" }).waitFor();
  await page.goto(`${dashboard.url}#/overview`);
  await page.getByText("No incidents").waitFor();

  const down = cluster.others(survivor);
  await Promise.all(down.map((member) => member.end("SIGKILL")));
  for (const { name } of down) await page.getByRole("alert").getByText(`Member ${name} is unreachable`).waitFor();
  await page.goto(`${dashboard.url}#/cluster`);
  await page.reload();
  await page.getByText(`Unreachable: ${down.map(({ name }) => name).join(", ")}.`).waitFor();
  await page.getByText("no details without a login").waitFor();
  await page.getByText("1 of 3").waitFor();
  await assert.rejects(
    caller(other.url)("login", { name: "ann", password: "a" }),
    /no leader, which a login needs\. Unreachable: \S+, \S+$/,
  );
  for (const member of down) member.start();
  await page.getByText("3 of 3").waitFor();
  assert.deepEqual(problems, []);
});
