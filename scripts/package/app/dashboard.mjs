// Tests that the installed dashboard serves its prebuilt application and its API without esbuild or React installed.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { createServer } from "node:http";
import { start } from "quorate";
import { createDashboard } from "quorate/dashboard";

const client = await start({ dataDir: mkdtempSync("data-") });
const dashboard = createDashboard({ client });
const server = createServer(dashboard);
await once(server.listen(0, "127.0.0.1"), "listening");
const read = async (path, init) => (await fetch(`http://127.0.0.1:${server.address().port}/${path}`, init)).text();

assert.match(await read(""), /<div id="root">/);
assert.match(await read("app.js"), /createRoot/);
assert.match(await read("app.css"), /--accent/);
const post = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
assert.equal(JSON.parse(await read("api/session", post)).loginRequired, false);

server.close();
await dashboard.close();
await client.close();
console.log("done");
