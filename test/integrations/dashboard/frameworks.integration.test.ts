/** Mounts the dashboard in the real Express and Fastify, which are installed in tools/. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, test } from "node:test";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { missing } from "../../support/programs.ts";
import { post, startDashboard } from "./fixture.ts";
import { assertMounted, listen } from "./mounted.ts";

const load = createRequire(import.meta.url);
const pathOf = (name: string): string => join(import.meta.dirname, "../../../tools/node_modules", name);
const skip = missing({
  name: "Express or Fastify",
  advice: "npm ci --prefix tools",
  probe: ["ls", pathOf("express"), pathOf("fastify")],
});
const fixture = await startDashboard();
after(() => fixture.close());
const dashboard = createDashboard({ client: fixture.q });

for (const base of ["/", "/admin/quorate", "/api/ui/"]) {
  for (const parser of ["none", "json", "text", "raw"]) {
    test(`the dashboard works in Express at ${base}, body parser: ${parser}`, { skip }, async (t) => {
      const express = load(pathOf("express"));
      const app = express();
      if (parser !== "none") app.use(express[parser]({ type: "*/*" }));
      app.use(base, dashboard);
      await assertMounted((await listen(t, app)) + base);
    });
  }

  for (const ignoreTrailingSlash of [false, true]) {
    test(`the dashboard works in Fastify at ${base}, ignoreTrailingSlash: ${ignoreTrailingSlash}`, {
      skip,
    }, async (t) => {
      const app = load(pathOf("fastify"))({ routerOptions: { ignoreTrailingSlash }, forceCloseConnections: true });
      t.after(() => app.close());
      app.addHook("onRequest", async ({ headers }: { headers: object }) =>
        assert.ok(!("x-refuse" in headers), "the request was refused by the onRequest hook"),
      );
      app.register(dashboard.fastify, { prefix: base });
      app.post("/echo", async ({ body }: { body: unknown }) => body);
      const origin: string = await app.listen({ host: "127.0.0.1", port: 0 });
      await assertMounted(origin + base);
      assert.deepEqual(await (await post(`${origin}/echo`, { a: 1 })).json(), { a: 1 });
      assert.match(await (await fetch(origin + base, { headers: { "x-refuse": "1" } })).text(), /refused/);
    });
  }
}
