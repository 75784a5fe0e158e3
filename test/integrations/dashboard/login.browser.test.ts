/** Tests the dashboard of a cluster with authentication enabled, on Quorate and on etcd. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { readKeys } from "../../../src/client/kv/multi-read.ts";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { connect } from "../../../src/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { ETCD, ETCDCTL, missing, output } from "../../support/programs.ts";
import { asksBeforeLeaving, CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { caller, type DashboardUnderTest, NOW, post, startDashboard } from "./fixture.ts";
import { listen } from "./mounted.ts";

const ANN = { name: "ann", password: "a" };
const SECRET = { key: "secret", revision: 0 };

for (const target of ["quorate", "etcd"] as const) {
  describe(target, { skip: missing(ETCDCTL) || missing(ETCD) }, () => {
    let cluster: ClusterUnderTest;
    let dashboard: DashboardUnderTest;
    const etcdctl = (words: string, input = ""): Promise<string> =>
      output(
        "etcdctl",
        [`--endpoints=${cluster.endpoints.join()}`, "--dial-timeout=50s", "--command-timeout=50s", ...words.split(" ")],
        { input },
      );

    before(async () => {
      cluster = await ClusterUnderTest.start({ size: 1, target });
      dashboard = await startDashboard({ endpoints: cluster.endpoints });
      await dashboard.q.kv.put("secret", "classified");
      assert.ok(await dashboard.call("getKey", SECRET));
      for (const words of [
        "role add root",
        "user add root:r",
        "user grant-role root root",
        "role add jobs",
        "role grant-permission jobs readwrite jobs/ --prefix",
        "user add ann:a",
        "user grant-role ann jobs",
        "user add bob:b",
        "role add resize",
        "role grant-permission resize readwrite task/resize// --prefix",
        "role grant-permission resize readwrite session/ --prefix",
        "user add worker:w",
        "user grant-role worker resize",
        "role grant-permission jobs read task/ --prefix",
        "auth enable",
      ]) {
        await etcdctl(words);
      }
    });
    after(async () => {
      await dashboard?.close();
      await cluster?.stop();
    });

    test("after authentication is enabled, a running dashboard requires a login and rejects wrong credentials", async () => {
      const call = caller(dashboard.url);
      await assert.rejects(call("getKey", SECRET), { status: 401 });
      for (const name of ["ann", "nobody"]) {
        await assert.rejects(call("login", { name, password: "x" }), {
          status: 401,
          message: "wrong username or password",
        });
      }
      assert.deepEqual(await call("session", {}), { readOnly: false, user: null, loginRequired: true });
    });

    test("each visitor has their own permissions", async () => {
      const [ann, root] = [caller(dashboard.url), caller(dashboard.url)];
      assert.equal((await ann("login", ANN)).user, "ann");
      await root("login", { name: "root", password: "r" });
      assert.match(JSON.stringify(await root("getKey", SECRET)), /classified/);
      await assert.rejects(ann("getKey", SECRET), { status: 403 });
      await assert.rejects(ann("putKey", { key: "other", revision: 0, value: "1" }), { status: 403 });
      await ann("putKey", { key: "jobs/1", revision: 0, value: "1" });
      assert.ok(await root("getKey", { key: "jobs/1", revision: 0 }));
    });

    test("a worker needs permissions only for its type, and a visitor who may not read queues sees its tasks", async () => {
      const user = { name: "worker", password: "w" };
      await using q = await connect(cluster.endpoints, { user, timeoutMs: 60_000, sessionTtlMs: 120_000 });
      const type = q.tasks.type("resize");
      await type.submitAll(Array.from({ length: 200 }, () => ({ input: null, delayMs: 1e9 })));
      await using _worker = type.work(() => null);
      for (const id of ["y", "z", "x"]) await (await type.submit(id, { id })).result();
      const idsOf = (tasks) => tasks.map(({ id }) => id);
      assert.deepEqual(idsOf(await Array.fromAsync(type.list({ state: "done" }))), ["x", "y", "z"]);
      const ann = caller(dashboard.url);
      await ann("login", ANN);
      assert.deepEqual(idsOf((await ann("listTasks", { type: "resize", state: "done" })).tasks), ["x", "z", "y"]);
      assert.partialDeepStrictEqual((await ann("listWorkers", {})).rows, [{ pid: process.pid }]);
      assert.partialDeepStrictEqual(await ann("getOverview", {}), { waiting: 200, lackingWorker: 0, denied: "queue" });
      // Both have nothing to read, and must send no transaction without operations.
      assert.deepEqual((await ann("listTaskKeys", { type: "resize" })).rows, []);
      assert.equal((await readKeys(q.store, [], undefined)).size, 0);
      const { id } = await type.submit(null, { delayMs: 1e9 });
      const message = { type: "resize", id, name: "approval", value: "1", messageId: "m", ...NOW };
      await assert.rejects(ann("sendTaskMessage", message), { status: 403 });
      assert.equal((await ann("getTask", { type: "resize", id })).pendingCount, 0);
    });

    test("logout invalidates the cookie on the server", async () => {
      const api = `${dashboard.url}api`;
      const origin = `https://${new URL(api).host}`;
      const [cookie = "", ...attributes] =
        (await post(`${api}/login`, ANN, { origin })).headers.get("set-cookie")?.split("; ") ?? [];
      assert.deepEqual(attributes, ["Max-Age=28800", "HttpOnly", "SameSite=Strict", "Secure"]);
      assert.equal((await post(`${api}/getKey`, SECRET, { cookie })).status, 403);
      await post(`${api}/logout`, {}, { cookie });
      assert.equal((await post(`${api}/getKey`, SECRET, { cookie })).status, 401);
    });

    test("changing the password ends the session", async () => {
      const bob = caller(dashboard.url);
      await bob("login", { name: "bob", password: "b" });
      await etcdctl("--user=root:r user passwd bob --interactive=false", "new\n");
      await eventually("bob is logged out", async () => assert.ok((await bob("session", {})).loginRequired), {
        withinMs: 60_000,
      });
    });

    test("a role is offered actions only where it may write", { skip: missing(CHROMIUM) }, async () => {
      await using browser = await launchBrowser();
      const { page } = await openPage(browser, `${dashboard.url}#/keys?key=jobs/1`);
      await page.getByLabel("Username").fill(ANN.name);
      await page.getByLabel("Password").fill(ANN.password);
      await page.keyboard.press("Enter");
      await page.getByRole("button", { name: "Edit" }).waitFor();
      await page.goto(`${dashboard.url}#/tasks?type=resize&state=done`);
      await page.getByRole("link", { name: "x", exact: true }).waitFor();
      assert.equal(await page.getByRole("button", { name: /Remove|Pause|Submit/ }).count(), 0);
    });

    if (target === "etcd") return;
    test("a draft outlasts an expired login, unless another user logs in", { skip: missing(CHROMIUM) }, async () => {
      const ann = caller(dashboard.url);
      await ann("login", ANN);
      await ann("putKey", { key: "jobs/draft", value: "old", revision: 0 });
      await using browser = await launchBrowser();
      const { page } = await openPage(browser, `${dashboard.url}#/keys?key=jobs/draft`);
      const logIn = async (name: string, password: string): Promise<void> => {
        await page.getByLabel("Username").fill(name);
        await page.getByLabel("Password").fill(password);
        await page.keyboard.press("Enter");
      };
      await logIn(ANN.name, ANN.password);
      await page.getByRole("button", { name: "Edit" }).click();
      await page.locator("textarea").fill("mine");
      await page.context().clearCookies();
      await logIn(ANN.name, ANN.password);
      assert.equal(await page.locator("textarea").inputValue(), "mine");

      await page.context().clearCookies();
      await logIn("root", "r");
      await page.getByRole("button", { name: "Edit" }).waitFor();
      assert.deepEqual([await page.locator("textarea").count(), await asksBeforeLeaving(page)], [0, false]);
    });

    test("a browser logs in and out under a base path", { skip: missing(CHROMIUM) }, async (t) => {
      await using mounted = createDashboard({ endpoints: cluster.endpoints, basePath: "/admin/q" });
      await using browser = await launchBrowser();
      const { page, problems } = await openPage(browser, `${await listen(t, mounted)}/admin/q#/keys`);
      await page.getByLabel("Username").fill("root");
      await page.getByLabel("Password").fill("r");
      await page.keyboard.press("Enter");
      await page.getByRole("link", { name: "secret" }).waitFor();
      assert.deepEqual(
        (await page.context().cookies()).map(({ path }) => path),
        ["/admin/q/api"],
      );
      await page.getByRole("button", { name: "Log out" }).click();
      await page.getByLabel("Username").waitFor();
      assert.deepEqual(problems, []);
    });
  });
}

test("without a quorum, a login shows its progress and the cause, and the sidebar is not live", {
  skip: missing(CHROMIUM) || missing(ETCDCTL),
}, async (t) => {
  const cluster = await ClusterUnderTest.start({ size: 2, target: "quorate" });
  t.after(() => cluster.stop());
  const flags = [`--endpoints=${cluster.endpoints.join()}`, "--dial-timeout=50s", "--command-timeout=50s"];
  for (const words of ["role add root", "user add root:r", "user grant-role root root", "auth enable"])
    await output("etcdctl", [...flags, ...words.split(" ")]);
  await using dashboard = createDashboard({ endpoints: cluster.endpoints });
  await using browser = await launchBrowser();
  const url = `${await listen(t, dashboard)}/#/keys`;
  const [first, second] = [(await openPage(browser, url)).page, (await openPage(browser, url)).page];
  for (const page of [first, second]) {
    await page.getByLabel("Username").fill("root");
    await page.getByLabel("Password").fill("r");
  }
  await first.getByLabel("Password").press("Enter");
  await first.getByText("Live", { exact: true }).waitFor();
  await cluster.members[1].end("SIGKILL");
  await first.getByText("Offline").waitFor();
  await second.getByLabel("Password").press("Enter");
  await second.getByRole("button", { name: "Logging in" }).waitFor();
  assert.match(
    await second.getByRole("alert").innerText(),
    /^the store did not respond .* has a quorum\. It has no leader, which a login needs\. Unreachable: [\d.]+:\d+$/,
  );
});
