/** The manual's Hono application in a browser, directly and behind nginx. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/index.ts";
import { codeOn } from "../../manual/page.ts";
import { createProject } from "../../manual/project.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { fromNpm } from "../../support/install.ts";
import { freeUrl } from "../../support/ports.ts";
import { ETCDCTL, missing, NGINX, output } from "../../support/programs.ts";
import { behindNginx } from "../http/api-proxy.ts";
import { CHROMIUM, launchBrowser, openPage } from "./browser.ts";
import { post } from "./fixture.ts";

const HONO = fromNpm("Hono", ["hono@5.0.9", "@hono/node-server@2.2.0"]);
const SNIPPET = codeOn("docs/operations/dashboard.md").find(({ source }) => source.text.includes('"hono"')).source.text;
const ROOT = { user: { name: "root", password: "r" }, connectTimeoutMs: 60_000, timeoutMs: 60_000 };
const ADMIN = { authorization: `Basic ${btoa("admin:letmein")}` };
const WITHOUT_BASIC_AUTH = [/^app\.use.*/m, ""];

describe("Hono", { skip: missing(HONO) || missing(CHROMIUM) || missing(NGINX) || missing(ETCDCTL) }, () => {
  let cluster, q, browser;
  before(async () => {
    cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
    const flags = [`--endpoints=${cluster.endpoints.join()}`, "--dial-timeout=50s", "--command-timeout=50s"];
    for (const words of ["user add root:r", "user grant-role root root", "auth enable"])
      await output("etcdctl", [...flags, ...words.split(" ")]);
    q = await connect(cluster.endpoints, ROOT);
    await q.kv.put("first", "1");
    browser = await launchBrowser();
  });
  after(async () => {
    await browser?.close();
    await q?.close();
    await cluster?.stop();
  });

  /** Runs the snippet, after `edits`, in its own process, because Hono's server replaces `Request` and `Response`. */
  async function runSnippet(t, origin, ...edits) {
    const project = createProject(join(HONO.directory, "node_modules"));
    const code = edits.reduce((text, [from, to]) => {
      assert.notEqual(text.replace(from, to), text);
      return text.replace(from, to);
    }, SNIPPET);
    const prelude = `const endpoints = ${JSON.stringify(cluster.endpoints)};
      const q = await (await import("quorate")).connect(endpoints, ${JSON.stringify(ROOT)});`;
    writeFileSync(join(project, "app.ts"), `${prelude}\n${code}`);
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined, PORT: new URL(origin).port, ADMIN_PASSWORD: "letmein" };
    const child = spawn(process.execPath, ["app.ts"], { cwd: project, env, stdio: ["ignore", "ignore", "inherit"] });
    const ended = once(child, "exit");
    t.after(async () => {
      child.kill("SIGKILL");
      await ended;
      rmSync(project, { recursive: true });
    });
    await eventually("Hono listens", () => fetch(origin, { method: "HEAD" }), { withinMs: 60_000 });
  }

  /** Asserts that the page of keys shows a new key without a reload. */
  async function assertLive(page, key) {
    await page.getByRole("link", { name: "first" }).waitFor();
    await q.kv.put(key, "1");
    await page.getByRole("link", { name: key }).waitFor();
  }

  test("the snippet needs its password, updates the page, and limits a body", async (t) => {
    const origin = await freeUrl();
    await runSnippet(t, origin);
    const base = `${origin}/admin/quorate`;
    assert.equal((await fetch(base)).status, 401);
    assert.equal((await post(`${base}/api/session`, {})).status, 401);

    const page = await browser.newPage({ httpCredentials: { username: "admin", password: "letmein" } });
    t.after(() => page.close());
    page.setDefaultTimeout(90_000);
    await page.goto(`${base}#/keys`);
    await assertLive(page, "snippet");

    assert.equal((await post(`${base}/api/session`, {}, { ...ADMIN, origin: "http://other.test" })).status, 403);
    const put = (key, value) => post(`${base}/api/putKey`, { key, revision: 0, value }, ADMIN);
    assert.equal((await put("written", "é")).status, 200);
    await page.getByRole("link", { name: "written" }).waitFor();
    // A stream has no Content-Length, so the dashboard has to count its bytes.
    const body = new Blob(["{}".padEnd(4 * 1024 * 1024 + 1)]).stream();
    const headers = { ...ADMIN, "content-type": "application/json" };
    assert.equal((await fetch(`${base}/api/session`, { method: "POST", headers, body, duplex: "half" })).status, 413);
  });

  const UPSTREAM = "proxy_pass http://127.0.0.1:8080";
  for (const [at, [title, location, path, listsProxy]] of [
    ["directly", null, "/admin/quorate"],
    ["behind nginx that keeps Host", `location / { ${UPSTREAM}; proxy_set_header Host $http_host; }`, "/admin/quorate"],
    ["behind nginx that rewrites Host and the path", `location /ops/ { ${UPSTREAM}/admin/; }`, "/ops/quorate", true],
  ].entries()) {
    test(`a browser logs in, sees updates and logs out, ${title}`, async (t) => {
      const upstream = await freeUrl();
      const origin = location === null ? upstream : await behindNginx(t, upstream, location);
      const allowedHosts = JSON.stringify(listsProxy ? [new URL(origin).host] : []);
      await runSnippet(t, upstream, WITHOUT_BASIC_AUTH, ["client: q", `endpoints, allowedHosts: ${allowedHosts}`]);
      const read = (headers) => post(`${origin}${path}/api/getKey`, { key: "first", revision: 0 }, headers);
      assert.equal((await read()).status, 401);

      const { page, problems } = await openPage(browser, `${origin}${path}#/keys`);
      t.after(() => page.close());
      await page.getByLabel("Username").fill("root");
      await page.getByLabel("Password").fill("wrong");
      await page.keyboard.press("Enter");
      await page.getByText("wrong username or password").waitFor();
      await page.getByLabel("Password").fill("r");
      await page.keyboard.press("Enter");
      await assertLive(page, `live-${at}`);

      const cookies = await page.context().cookies();
      assert.partialDeepStrictEqual(cookies, [{ path: `${path}/api`, httpOnly: true, sameSite: "Strict" }]);
      const cookie = `${cookies[0].name}=${cookies[0].value}`;
      assert.equal((await read({ cookie })).status, 200);
      assert.equal((await read({ cookie, origin: "http://other.test" })).status, 403);
      await page.getByRole("button", { name: "Log out" }).click();
      await page.getByLabel("Username").waitFor();
      assert.equal((await read({ cookie })).status, 401);
      assert.deepEqual(problems, []);
    });
  }

  test("behind a proxy that rewrites Host and is not listed, the page names the remedy", async (t) => {
    const upstream = await freeUrl();
    const origin = await behindNginx(t, upstream, `location / { ${UPSTREAM}; }`);
    await runSnippet(t, upstream, WITHOUT_BASIC_AUTH);
    const { page } = await openPage(browser, `${origin}/admin/quorate`);
    t.after(() => page.close());
    await page.getByText("add it to allowedHosts").first().waitFor();
  });

  test("without basePath, the response names it", async (t) => {
    const origin = await freeUrl();
    await runSnippet(t, origin, [', basePath: "/admin/quorate"', ""]);
    const response = await fetch(`${origin}/admin/quorate`, { headers: ADMIN });
    assert.equal(response.status, 404);
    assert.match(await response.text(), /check the URL and basePath/);
  });
});
