/** Bundles an application with webpack, and runs it without node_modules. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { test } from "node:test";
import { fromNpm } from "../../support/install.ts";
import { caller } from "../dashboard/fixture.ts";
import { assertMounted } from "../dashboard/mounted.ts";
import { Application, missingFor } from "./application.ts";

const WEBPACK = fromNpm("webpack", ["webpack@5.114.6"]);

const SERVER = `
import { createServer } from "node:http";
import { start } from "quorate";
import { createDashboard } from "quorate/dashboard";

const client = await start({ dataDir: "data" });
await client.tasks.type("mail").submit(1, { id: "first" });
const server = createServer(createDashboard({ client }));
server.listen(0, "127.0.0.1", () => console.log("port", String(server.address().port), "is open"));`;

// Minifying would only make the test slower.
const BUILD = `
const settings = { mode: "production", target: "node", entry: "./server.mjs", optimization: { minimize: false } };
require("webpack")(settings, (error, stats) => {
  if (error || stats.hasErrors() || stats.hasWarnings()) throw error ?? new Error(stats.toString("errors-warnings"));
});`;

test("quorate/dashboard builds with webpack, without warnings, and serves", {
  skip: missingFor(WEBPACK),
}, async (t) => {
  const app = new Application(t, WEBPACK);
  app.write("package.json", { private: true });
  app.write("server.mjs", SERVER);
  app.write("build.cjs", BUILD);
  await app.run(["build.cjs"]);
  rmSync(app.path("node_modules"), { recursive: true });

  const server = app.start(["dist/main.js"]);
  await server.prints(/is open/);
  const url = `http://127.0.0.1:${/port (\d+)/.exec(server.output)?.[1]}/`;
  await assertMounted(url);
  assert.equal((await caller(url)("listTasks", { id: "first" })).tasks[0]?.type, "mail");
  await server.stop();
});
