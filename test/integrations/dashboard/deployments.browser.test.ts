/** The dashboard on etcd with a restricted role, and behind a proxy that terminates TLS. */
import assert from "node:assert/strict";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { connect, type Quorate } from "../../../src/index.ts";
import { issueCertificate } from "../../../src/shared/node/certificates.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { freePort } from "../../support/ports.ts";
import { ETCD, missing, NGINX, output } from "../../support/programs.ts";
import { behindNginx } from "../http/api-proxy.ts";
import { CHROMIUM, launchBrowser, openPage, visitViews } from "./browser.ts";
import { failTasks } from "./work-data.ts";

const SETUP = [
  "user add root:r",
  "role add root",
  "user grant-role root root",
  "role add job",
  "role grant-permission job read lock/job// --prefix",
  "role grant-permission job readwrite session/ --prefix",
  "user add ann:a",
  "user grant-role ann job",
  "auth enable",
];

async function logIn(page: Page, name: string, password: string): Promise<void> {
  await page.getByLabel("Username").fill(name);
  await page.getByLabel("Password").fill(password);
  await page.getByLabel("Password").press("Enter");
  await page.getByRole("button", { name: "Log out" }).waitFor();
}

for (const target of ["etcd", "quorate"] as const) {
  describe(target, { skip: missing(CHROMIUM) || missing(ETCD) }, () => {
    const stack = new AsyncDisposableStack();
    let q: Quorate;
    let url: string;
    let browser: Browser;
    before(async () => {
      const { endpoints } = stack.adopt(await ClusterUnderTest.start({ size: 1, target }), (it) => it.stop());
      const flags = [`--endpoints=${endpoints.join()}`, "--dial-timeout=50s", "--command-timeout=50s"];
      for (const words of SETUP) await output("etcdctl", [...flags, ...words.split(" ")]);
      const user = { name: "root", password: "r" };
      q = stack.use(await connect(endpoints, { user, timeoutMs: 60_000, sessionTtlMs: 600_000 }));
      for (const name of ["job", "jobs/other"]) await q.lock(name).acquire();
      ({ url } = stack.adopt(await serveDashboard({ host: "127.0.0.1", port: 0 }, { endpoints }), (it) => it.close()));
      browser = stack.use(await launchBrowser());
    });
    after(() => stack.disposeAsync());

    test("a role that may read one lock finds it, and no other", async () => {
      const { page, problems } = await openPage(browser, `${url}#/locks?prefix=job`);
      await using _page = page;
      await logIn(page, "ann", "a");
      await page.getByText("What your role may not read is left out.").waitFor();
      assert.deepEqual(await page.getByRole("table").getByRole("link").allInnerTexts(), ["job"]);
      await page.getByRole("link", { name: "job", exact: true }).click();
      await page.getByRole("row", { name: /^Holder/ }).waitFor();
      assert.deepEqual(problems, []);
    });

    if (target === "etcd") {
      test("every page loads, and failed tasks are retried", async () => {
        await failTasks(q, "charge", ["1", "2"], "declined");
        const { page, problems } = await openPage(browser, url);
        await using _page = page;
        await logIn(page, "root", "r");
        const views = await visitViews(page, async (view) => {
          const failures = page.getByRole("alert").getByText(/Could not load|Disconnected|Permission denied|Unknown\./);
          assert.deepEqual(await failures.allInnerTexts(), [], view);
        });
        assert.ok(views.includes("tasks,type,id") && views.includes("cluster"), views.join(" "));
        await page.goto(`${url}#/tasks?type=charge`);
        await page.getByRole("button", { name: "Retry all failed" }).click();
        await page.getByRole("dialog").getByRole("button", { name: "Retry all failed" }).click();
        await page.getByText("Retried 2 of 2 tasks").first().waitFor();
        assert.deepEqual([await q.tasks.type("charge").count({ state: "waiting" }), problems], [2, []]);
      });
      return;
    }

    test("behind nginx with TLS, a visitor logs in and saves a key", { skip: missing(NGINX) }, async (t) => {
      const { cert, key } = issueCertificate({ commonName: "dashboard", hosts: ["127.0.0.1"], days: 1 });
      const pem = join(stack.use(mkdtempDisposableSync(join(tmpdir(), "quorate-tls-"))).path, "proxy.pem");
      writeFileSync(pem, cert + key);
      const port = await freePort();
      await behindNginx(
        t,
        new URL(url).origin,
        `listen 127.0.0.1:${port} ssl; ssl_certificate ${pem}; ssl_certificate_key ${pem};
         location /ops/ { proxy_pass http://127.0.0.1:8080/; proxy_set_header Host $http_host; }`,
      );
      await using page = await browser.newPage({ ignoreHTTPSErrors: true });
      page.setDefaultTimeout(90_000);
      await page.goto(`https://127.0.0.1:${port}/ops/#/keys?create=proxied`);
      await logIn(page, "root", "r");
      await page.locator("textarea").fill("over TLS");
      await page.getByRole("button", { name: "Create" }).click();
      await page.getByText("Key created").waitFor();
      assert.equal((await q.kv.get("proxied"))?.value, "over TLS");
      assert.partialDeepStrictEqual(await page.context().cookies(), [
        { path: "/ops/api", secure: true, httpOnly: true },
      ]);
    });
  });
}
