/** Both forms of the page's address, without a browser. `test/integrations/frameworks/nextjs-dashboard.extended.test.ts` has one. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { Dashboards, QuorateDashboardController } from "../../../src/integrations/nestjs/dashboard-controller.ts";
import { linksBelow, linksOf, listen } from "./mounted.ts";

/** No request of these tests connects. */
const STORE = { endpoints: "127.0.0.1:1" };

for (const basePath of ["/admin/quorate", "/q/", "/a/v1.0", "/a/https:", "/a&lt/b&amp", "/caf%C3%A9", "/"]) {
  test(`both forms of ${basePath} serve the page, whose links work`, async (t) => {
    await using dashboard = createDashboard({ ...STORE, basePath });
    const base = (await listen(t, dashboard)) + basePath.replace(/\/$/, "");
    for (const send of [fetch, dashboard.fetch]) {
      for (const address of [base, `${base}/`, `${base}?from=/a/b`]) {
        const page = await send(new Request(address, { redirect: "manual" }));
        assert.equal(page.status, 200);
        assert.match(page.headers.get("content-security-policy"), /script-src 'self';.* base-uri 'none'/);
        assert.deepEqual(linksOf(await page.text(), address), linksBelow(base));
      }
      const [api, ...assets] = linksBelow(base);
      const logout = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
      for (const request of [new Request(api, logout), ...assets.map((url) => new Request(url, { method: "HEAD" }))])
        assert.equal((await send(request)).status, 200);
    }
  });
}

test("the last segment of an Express mount path stays text in the page", async (t) => {
  await using dashboard = createDashboard(STORE);
  // What Express does for `app.use("/:tenant", dashboard)`.
  const origin = await listen(t, (request, response) =>
    dashboard(Object.assign(request, { baseUrl: request.url, originalUrl: request.url, url: "/" }), response),
  );
  const path = `/"><b>'&quot;`;
  const [response] = await once(get(origin, { path }), "response");
  const html = await text(response);
  assert.doesNotMatch(html, /<b>|&quot;/);
  assert.deepEqual(linksOf(html, origin + path), linksBelow(origin + path));
});

test("a Nest controller serves both forms", async (t) => {
  const controller = new QuorateDashboardController(STORE);
  Object.assign(controller, { quorateDashboards: new Dashboards() });
  const origin = await listen(t, (request, response) => {
    const params = { first: request.url.split("/")[2] || undefined };
    controller.serveQuorateDashboard(Object.assign(request, { params }), response);
  });
  for (const address of ["", "/"].map((end) => `${origin}/admin${end}`)) {
    const page = await fetch(address, { redirect: "manual" });
    assert.deepEqual(linksOf(await page.text(), address), linksBelow(`${origin}/admin`));
  }
});
