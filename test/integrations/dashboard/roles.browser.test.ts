/** What a role with grants for single names sees, and is offered. */
import assert from "node:assert/strict";
import { after, before, describe, mock, test } from "node:test";
import type { Page } from "playwright-core";
import { SESSION_MS } from "../../../src/dashboard/server/sessions.ts";
import { oldCodec } from "../../data/encryption/sample-keys.ts";
import { breakLot } from "../../entities/operated.ts";
import { missing } from "../../support/programs.ts";
import { asksBeforeLeaving, CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { startDashboard } from "./fixture.ts";
import { stuckSaga, unhealthyService, unownedPartitions } from "./incident-data.ts";
import { ANN, limitAnn, run } from "./roles.ts";

process.removeAllListeners("warning");

const READ = ["partitions/accounts//", "service/shop//", "lock/job//", "queue/mail//", "task/seen//", "ro/"];
const ENTITIES = ["entity/lot//", "task/wallet/alarms//", "task/wallet/sends//", "entity/wallet//", "txn/"];
const WRITE = ["saga/order//", "task/secret//", "app/"];

describe("a role with grants for single names", { skip: missing(CHROMIUM) }, () => {
  const stack = new AsyncDisposableStack();
  let url: string;
  let endpoints: readonly string[];
  let page: Page;
  let problems: string[];
  let expireLogin: () => void;
  const button = (name: string) => page.getByRole("button", { name, exact: true });

  async function logIn(): Promise<void> {
    const { mock: timers } = mock.method(globalThis, "setTimeout");
    await page.getByLabel("Username").fill(ANN.name);
    await page.getByLabel("Password").fill(ANN.password);
    await button("Log in").click();
    await button("Log out").waitFor();
    expireLogin = timers.calls.find((call) => call.arguments[1] === SESSION_MS).arguments[0];
    timers.restore();
  }

  before(async () => {
    ({ url, endpoints } = stack.use(await startDashboard()));
    const grants = [
      ...[...READ, ...ENTITIES].map((prefix) => `read ${prefix} --prefix`),
      ...WRITE.map((prefix) => `readwrite ${prefix} --prefix`),
    ];
    const q = stack.use(await limitAnn(endpoints, grants));
    for (const cause of [stuckSaga, unhealthyService, unownedPartitions]) await cause(q);
    await breakLot(q, "7", "ada");
    for (const name of ["job", "hidden"]) await q.lock(name).acquire();
    await q.queue("mail").pause();
    await q.queue("mail").send("hello");
    const stop = new AbortController();
    await q.partitions("hidden", { count: 1 }).own(() => stop.abort(), { signal: stop.signal });
    const secret = q.tasks.define("secret", () => null, { codec: oldCodec });
    secret.start();
    for (const type of [secret, q.tasks.type("seen")])
      await type.submit(null, { labels: { team: "a" }, delayMs: 3_600_000 });
    ({ page, problems } = await openPage(stack.use(await launchBrowser()), url));
    await logIn();
  });
  after(async () => {
    await stack.disposeAsync();
    assert.deepEqual(problems, []);
  });

  test("sees their incidents in the overview and with the command, and no others", async () => {
    const command = run(`incidents --user ${ANN.name}:${ANN.password}`, endpoints);
    const expected = [
      /Partition set accounts has no owner.*Cause: no process is running own\(\).*Next step: Start a process/s,
      /Saga order 7 is stuck/,
      /Service shop has no healthy instance/,
      /Entity type wallet has 1 message that failed/,
      /Entity type lot is not checked.*task\/lot\/alarms/s,
      /Queue mail is paused/,
    ];
    for (const text of expected) await page.getByRole("region", { name: "Needs attention" }).getByText(text).waitFor();
    for (const name of ["job", "accounts", "shop", "order", "lot"])
      await page.getByRole("table").getByRole("link", { name, exact: true }).waitFor();
    assert.doesNotMatch(await page.locator("main").innerText(), /hidden|No incidents|Unknown/);
    const { code, stdout } = await command;
    for (const text of expected) assert.match(stdout, text);
    assert.doesNotMatch(stdout, /hidden|Unknown/);
    assert.equal(code, 1);
  });

  test("finds the owner of a key, and is not offered to erase an entity", async () => {
    await page.goto(`${url}#/partitions?name=accounts&key=ada`);
    await page.getByRole("table", { name: "Owners" }).getByText("Unowned").waitFor();
    await page.goto(`${url}#/entities?type=lot&key=7`);
    await page.getByRole("table", { name: "Alarms" }).waitFor();
    assert.equal(await button("Erase").count(), 0);
  });

  test("is not offered a change that must fail, and is told why", async () => {
    await page.goto(`${url}#/keys?create=ro/`);
    await page.getByText("You may not create keys here").waitFor();
    await page.goto(`${url}#/keys?create=app/`);
    await page.getByLabel("Key", { exact: true }).fill("ro/a");
    await page.getByText("Your role may not write this key").waitFor();
    assert.ok(await button("Create").isDisabled());
    await button("Cancel").click();
    await button("New key").click();
    assert.equal(await page.getByLabel("Key", { exact: true }).inputValue(), "app/");

    await page.goto(`${url}#/tasks?labels=team%3Da`);
    await page.getByRole("row", { name: "secret" }).getByRole("button", { name: "Cancel task" }).waitFor();
    assert.equal(await button("Cancel task").count(), 1);
    await page.goto(`${url}#/tasks?type=secret&view=submit`);
    await page.getByText(/is encrypted: give the dashboard its keys/).waitFor();
    assert.ok(await button("Submit").isDisabled());
  });

  test("is asked to log in when its login expires, and keeps its page and draft", async () => {
    await page.goto(`${url}#/keys?create=app/`);
    await page.locator("textarea").fill("mine");
    expireLogin();
    await logIn();
    assert.equal(await asksBeforeLeaving(page), true);
    await button("Create").click();
    await page.getByRole("region", { name: "Stored value" }).getByText("mine").waitFor();
  });
});
