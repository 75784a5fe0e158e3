/** `dashboard.fetch`, without a server. `hono.browser.test.ts` puts it behind one. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { startDashboard } from "./fixture.ts";
import { listen } from "./mounted.ts";

const fixture = await startDashboard();
after(() => fixture.close());
const { q } = fixture;
const dashboard = createDashboard({ client: q, basePath: "/a/b", allowedHosts: ["ops.test"], readOnly: true });
const JSON_TYPE = { "content-type": "application/json" };
const LARGEST = "{}".padEnd(4 * 1024 * 1024);

function posting(url, init = {}) {
  const headers = { ...JSON_TYPE, ...init.headers };
  return new Request(url, { method: "POST", body: "{}", duplex: "half", ...init, headers });
}

const session = (init, origin = "http://localhost") => dashboard.fetch(posting(`${origin}/a/b/api/session`, init));

test("fetch and the Node listener give the same responses", async (t) => {
  const origin = await listen(t, dashboard);
  for (const [status, method, path, given = {}, body = method === "POST" ? "{}" : undefined] of [
    [200, "GET", "/a/b/?x=1"],
    [200, "HEAD", "/a/b/"],
    [200, "GET", "/a/b"],
    [404, "GET", "/a/bc"],
    [404, "GET", "/app.js"],
    [405, "POST", "/api/session"],
    [405, "GET", "/a/b/api/logout"],
    [404, "POST", "/a/b/api/constructor"],
    [200, "POST", "/a/b/api/listWorkers"],
    [403, "POST", "/a/b/api/putKey"],
    [409, "POST", "/a/b/api/login", {}, '{"name":"a","password":"b"}'],
    [200, "POST", "/a/b/api/logout", { host: "ops.test:8443", origin: "https://ops.test:8443" }],
    [200, "POST", "/a/b/api/session", { host: "[::1]:1" }],
    [200, "POST", "/a/b/api/session", { origin: "https://ops.test" }],
    [403, "GET", "/a/b/", { host: "other.test" }],
    [403, "GET", "/a/b/", { host: "other.test", "x-forwarded-host": "ops.test" }],
    [403, "POST", "/a/b/api/session", { host: "other.test@localhost" }],
    [403, "POST", "/a/b/api/session", { origin: "http://other.test", "x-forwarded-host": "other.test" }],
    [403, "POST", "/a/b/api/session", { origin: "http://localhost:1" }],
    [403, "POST", "/a/b/api/session", { origin: "null" }],
    [403, "POST", "/a/b/api/session", { origin: "" }],
    [403, "POST", "/a/b/api/session", { "sec-fetch-site": "same-site" }],
    [415, "POST", "/a/b/api/session", { "content-type": "text/plain" }],
    [400, "POST", "/a/b/api/session", {}, "{"],
    [400, "POST", "/a/b/api/session", {}, null],
    [400, "POST", "/a/b/api/session", {}, Buffer.from([0x22, 0xff, 0x22])],
    [200, "POST", "/a/b/api/session", {}, LARGEST],
    [413, "POST", "/a/b/api/session", {}, `${LARGEST} `],
  ] as const) {
    const description = `${method} ${path} ${JSON.stringify(given)}`;
    const headers = { ...JSON_TYPE, host: "localhost", connection: "keep-alive", ...given };
    const sent = request(origin + path, { method, headers, agent: false }).end(body);
    // The connection is reset if the test ends while the server discards an oversized body.
    sent.on("error", () => undefined);
    const [fromNode] = await once(sent, "response");
    const response = await dashboard.fetch(new Request(origin + path, { method, headers, body }));
    assert.deepEqual([response.status, fromNode.statusCode], [status, status], description);
    assert.equal(await response.text(), await text(fromNode), description);
    const transport = ["date", "connection", "keep-alive", "content-length"];
    const expected = Object.entries(fromNode.headers).filter(([name]) => !transport.includes(name));
    assert.deepEqual(new Map(response.headers), new Map(expected.map(([name, value]) => [name, String(value)])));
  }
});

test("the URL's host is checked only if there is no Host header", async () => {
  assert.equal((await session({}, "http://ops.test")).status, 200);
  assert.equal((await session({}, "http://other.test")).status, 403);
  assert.equal((await session({ headers: { host: "ops.test" } }, "http://other.test")).status, 200);
  assert.equal((await session({ headers: { host: "" } })).status, 403);
  assert.equal((await session({ headers: { origin: "http://localhost:1" } }, "http://localhost:1")).status, 200);
  assert.equal((await session({ headers: { origin: "http://localhost:2" } }, "http://localhost:1")).status, 403);
});

test("a body is read only up to the limit, and not at all if its length exceeds it", async () => {
  for (const [headers, mebibytes] of [
    [{}, 5],
    [{ "content-length": "2" }, 5],
    [{ "content-length": String(LARGEST.length + 1) }, 0],
  ]) {
    let pulls = 0;
    const pull = (controller) => (++pulls > 9 ? controller.close() : controller.enqueue(new Uint8Array(1024 * 1024)));
    const body = new ReadableStream({ pull }, { highWaterMark: 0 });
    assert.equal((await session({ headers, body })).status, 413);
    assert.equal(pulls, mebibytes);
  }
});

test("a disconnect aborts a query, but not an action", async (t) => {
  await using writable = createDashboard({ client: q });
  const call = (name, input, signal) =>
    writable.fetch(posting(`http://localhost/api/${name}`, { body: JSON.stringify(input), signal }));
  const key = { key: "k", revision: 0 };
  assert.equal((await call("putKey", { ...key, value: "v" }, AbortSignal.abort())).status, 200);
  assert.equal((await call("getKey", key)).status, 200);
  assert.equal((await call("getKey", key, AbortSignal.abort())).status, 503);

  const browser = new AbortController();
  const get = q.kv.get.bind(q.kv);
  const aborted = [];
  t.mock.method(q.kv, "get", (name, options) => {
    if (name === "quorate-dashboard-probe") return get(name, options);
    aborted.push(options.signal.aborted);
    browser.abort();
    aborted.push(options.signal.aborted);
    return get(name, options);
  });
  assert.equal((await call("getKey", key, browser.signal)).status, 503);
  assert.deepEqual(aborted, [false, true]);
});

test("fetch works without its object, and refuses reads after close()", async () => {
  const closing = createDashboard({ client: q });
  const { fetch } = closing;
  assert.equal((await fetch(posting("http://localhost/api/listWorkers"))).status, 200);
  await closing.close();
  const response = await fetch(posting("http://localhost/api/listWorkers"));
  assert.deepEqual([response.status, (await response.json()).error.code], [503, "CLOSED"]);
});

test("a consumed body and the wrong kind of request give the remedy", async () => {
  for (const consume of [(sent) => sent.text(), (sent) => sent.body.getReader()]) {
    const sent = posting("http://localhost/a/b/api/session");
    await consume(sent);
    assert.match(await (await dashboard.fetch(sent)).text(), /mount the dashboard before that middleware/);
  }
  const error = { code: "INVALID_ARGUMENT", message: /dashboard\.fetch\(c\.req\.raw\)/ };
  const raw = new Request("http://localhost/a/b/");
  for (const wrong of [undefined, raw.url, { req: { raw } }, { url: "/", headers: {} }])
    await assert.rejects(dashboard.fetch(wrong), error);
  assert.throws(() => dashboard(raw), error);
  assert.throws(() => dashboard({ req: { raw } }, () => undefined), error);
});

test("the Node listener keeps the application's cookies", async (t) => {
  const origin = await listen(t, (incoming, response) => dashboard(incoming, response.setHeader("set-cookie", "a=1")));
  const response = await fetch(posting(`${origin}/a/b/api/logout`));
  assert.match(response.headers.getSetCookie().join("\n"), /^a=1\nquorate_session\d+=;/);
});
