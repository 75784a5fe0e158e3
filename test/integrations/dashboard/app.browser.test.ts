import assert from "node:assert/strict";
import { after, before, describe, type TestContext, test } from "node:test";
import type { Browser, Locator, Page } from "playwright-core";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { missingTarget } from "../../support/target.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { type DashboardUnderTest, startDashboard } from "./fixture.ts";

const button = (scope: Page | Locator, name: string): Locator => scope.getByRole("button", { name, exact: true });
const shows = (page: Page, text: string): Promise<void> => page.getByText(text).first().waitFor();

async function tabTo(target: Locator): Promise<void> {
  await target.waitFor();
  const page = target.page();
  for (let presses = 0; (await target.and(page.locator(":focus")).count()) === 0; presses++) {
    assert.ok(presses < 40, "the element is not reachable with Tab");
    await page.keyboard.press("Tab");
  }
}

describe("the dashboard in a browser", { skip: missing(CHROMIUM) }, () => {
  let browser: Browser;
  let d: DashboardUnderTest;
  before(async () => {
    d = await startDashboard();
    browser = await launchBrowser();
  });
  after(async () => {
    await browser?.close();
    await d?.close();
  });

  async function open(t: TestContext, path: string, { url } = d): Promise<Page> {
    const { page, problems } = await openPage(browser, `${url}#/${path}`);
    t.after(async () => {
      await page.close();
      assert.deepEqual(problems, []);
    });
    return page;
  }

  for (const target of ["quorate", "etcd"] as const) {
    test(`the cluster page shows the new leader after the ${target} leader is killed, and shows the loss of quorum after a second kill`, {
      skip: missingTarget(target),
    }, async (t) => {
      const cluster = await ClusterUnderTest.start({ size: 3, target });
      t.after(() => cluster.stop());
      await using own = await startDashboard({ endpoints: cluster.endpoints });
      const page = await open(t, "cluster", own);
      const row = (role: string): Locator =>
        page.getByRole("row").filter({ has: page.getByText(role, { exact: true }) });
      const shownLeader = (members = cluster.members) =>
        eventually(
          "the page names the leader",
          async () => {
            const leader = await cluster.leader(members);
            assert.deepEqual(await row("Leader").locator("strong").allTextContents(), [leader.name]);
            return leader;
          },
          { withinMs: 30_000, everyMs: 250 },
        );
      await shows(page, "3 of 3");
      const first = await shownLeader();
      await first.end("SIGKILL");
      await row("Unreachable").getByText(first.name, { exact: true }).waitFor();
      const second = await shownLeader(cluster.others(first));
      await second.end("SIGKILL");
      await shows(page, "cannot accept writes");
      await shows(page, "1 of 3");
    });
  }

  test("markup in names and values is shown as text", async (t) => {
    const name = `<script>alert(1)</script><img src=x onerror=alert(2)>&?#%"`;
    await d.q.kv.put(name, name);
    await using _lock = await d.q.lock(name, { label: name }).acquire();
    await using _leader = await d.q.election(name).campaign(name);
    await using _service = await d.q.services.register({ service: name, address: "127.0.0.1", port: 1, tags: [name] });
    const page = await open(t, `keys?key=${encodeURIComponent(name)}`);
    assert.equal(await page.locator("pre").textContent(), name);
    for (const path of ["locks", "elections", "services"]) {
      await page.goto(`${d.url}#/${path}`);
      // Wait for the new page: the previous one shows the same name, and may still be visible after goto() returns.
      await page.locator(`nav a[aria-current="page"][href^="#/${path}"]`).waitFor();
      await page.getByRole("link", { name }).click();
      await page.getByRole("heading", { name }).waitFor();
      await page.getByRole("cell", { name }).waitFor();
      assert.equal(await page.locator("main script, main img").count(), 0);
    }
  });

  test("an edit conflict loses neither the stored value nor the draft", async (t) => {
    await d.q.kv.put("conflict", "original");
    const page = await open(t, "keys?key=conflict");
    await button(page, "Edit").click();
    await page.getByRole("textbox").fill("mine");
    await d.q.kv.put("conflict", "theirs");
    await shows(page, "changed after you started editing");
    await button(page, "Save").click();
    await shows(page, "this request changed nothing");
    assert.equal((await d.q.kv.get("conflict"))?.value, "theirs");
    await button(page, "Keep my draft").click();
    await button(page, "Save").click();
    await page.getByRole("textbox").waitFor({ state: "detached" });
    assert.equal((await d.q.kv.get("conflict"))?.value, "mine");
  });

  test("edits preserve bytes, line endings and leases, and large values cannot be edited", async (t) => {
    await d.q.kv.put("large", "x\n".repeat(10).padEnd(300_000, "long text "));
    const page = await open(t, "keys?key=large");
    await shows(page, "too large");
    assert.ok(await button(page, "Edit").isDisabled());
    const lease = await d.q.store.grantLease(3_600);
    const values = {
      binary: Buffer.of(0, 255, 92, 13, 10),
      crlf: Buffer.from("é\r\nb\n\\r\r"),
      bom: Buffer.from("\ufeff\na\\n\n"),
    };
    for (const [key, value] of Object.entries(values)) {
      await d.q.kv.put(key, value, { lease });
      await page.goto(`${d.url}#/keys?key=${key}`);
      await page.getByRole("heading", { name: key }).waitFor();
      await button(page, "Edit").click();
      await page.getByRole("textbox").press("Control+End");
      await page.keyboard.type("!");
      await button(page, "Save").click();
      await page.getByRole("textbox").waitFor({ state: "detached" });
      const entry = await d.q.kv.get(key);
      assert.deepEqual([[...(entry?.bytes() ?? [])], entry?.lease], [[...value, 0x21], lease.id]);
    }
  });

  test("a key is found and deleted by keyboard, after confirmation", async (t) => {
    await d.q.kv.put("keyboard/flag", "on");
    const page = await open(t, "transactions");
    const activate = async (target: Locator): Promise<void> => {
      await tabTo(target);
      await page.keyboard.press("Enter");
    };
    await activate(page.getByRole("link", { name: "Keys" }));
    await page.getByRole("table", { name: "Keys" }).waitFor();
    await page.keyboard.type("/keyboard/\n");
    await activate(page.getByRole("link", { name: "flag" }));
    await activate(button(page, "Delete"));
    await page.getByRole("dialog").waitFor();
    await page.keyboard.press("Escape");
    await page.locator("dialog").waitFor({ state: "detached" });
    assert.ok(await d.q.kv.get("keyboard/flag"));
    await page.keyboard.press("Enter");
    await activate(button(page.getByRole("dialog"), "Delete"));
    await shows(page, "This key does not exist");
    assert.equal(await d.q.kv.get("keyboard/flag"), null);
  });

  test("a read-only page has no action buttons, keeps its data while disconnected, and updates after it reconnects", async (t) => {
    await d.q.kv.put("offline", "first value");
    await using own = await startDashboard({ endpoints: d.endpoints, readOnly: true });
    const page = await open(t, "keys?key=offline", own);
    await shows(page, "Read-only");
    await shows(page, "first value");
    assert.equal(await page.locator("main button").count(), 0);
    await page.context().setOffline(true);
    await shows(page, "Disconnected");
    assert.equal(await page.locator("pre").textContent(), "first value");
    await d.q.kv.put("offline", "second value");
    await page.context().setOffline(false);
    await shows(page, "second value");
    await page.getByRole("alert").first().waitFor({ state: "detached" });
  });
});
