import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { after, test } from "node:test";
import { ROUTES } from "../../../src/dashboard/server/api.ts";
import { createDashboard } from "../../../src/dashboard/server/index.ts";
import { freeUrl } from "../../support/ports.ts";
import { caller, post, startDashboard } from "./fixture.ts";
import { assertMounted, listen } from "./mounted.ts";

const fixture = await startDashboard({ readOnly: true, allowedHosts: ["ops.test"] });
const { q, url } = fixture;
after(() => fixture.close());

/**
 * Posts to the session route with the given headers, and returns the response status. Uses node:http, because fetch
 * does not let the caller set Host.
 */
async function statusOf(given: Record<string, string>, body = "{}"): Promise<number | undefined> {
  const headers = { "content-type": "application/json", connection: "keep-alive", ...given };
  const sent = request(`${url}api/session`, { method: "POST", headers, agent: false }).end(body);
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  return response.resume().statusCode;
}

test("Host must be localhost, an IP address or an allowed name", async () => {
  for (const host of ["localhost:1", "[::1]:1", "OPS.test", "ops.test:8443"])
    assert.equal(await statusOf({ host }), 200, host);
  for (const host of ["other.test", "localhost.other.test", "127.0.0.1.other.test", "other.test@localhost", "a b"]) {
    assert.equal(await statusOf({ host }), 403, host);
  }
});

test("Origin must be the dashboard's own or that of an allowed host", async () => {
  for (const origin of [new URL(url).origin, "https://ops.test"]) assert.equal(await statusOf({ origin }), 200, origin);
  for (const origin of ["null", "", "http://other.test", "http://127.0.0.1:1", "https://ops.test:1"]) {
    assert.equal(await statusOf({ origin }), 403, origin);
  }
  assert.equal(await statusOf({ "sec-fetch-site": "same-site" }), 403);
});

test("the API takes only POST requests with JSON of limited size", async () => {
  assert.equal((await fetch(`${url}api/logout`)).status, 405);
  assert.equal((await post(`${url}api/constructor`, {})).status, 404);
  assert.equal((await post(`${url}api/login`, [])).status, 400);
  assert.equal(await statusOf({ "content-type": "text/plain" }), 415);
  assert.equal(await statusOf({}, "{"), 400);
  const largest = "{}".padEnd(4 * 1024 * 1024);
  for (const headers of [{}, { "transfer-encoding": "chunked" }]) {
    assert.equal(await statusOf(headers, largest), 200);
    assert.equal(await statusOf(headers, `${largest} `), 413);
  }
});

test("the page forbids inline scripts and framing", async () => {
  const policy = (await fetch(url)).headers.get("content-security-policy") ?? "";
  assert.match(policy, /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'/);
});

test("read-only mode refuses every action", async () => {
  const actions = [...ROUTES].filter(([, { kind }]) => kind === "action");
  assert.notEqual(actions.length, 0);
  for (const [name] of actions) {
    const response = await post(`${url}api/${name}`, {});
    assert.equal(response.status, 403, name);
    assert.match(await response.text(), /read-only/);
  }
});

test("a cluster without authentication has no login", async () => {
  await assert.rejects(fixture.call("login", { name: "root", password: "x" }), { status: 409 });
});

test("basePath mounts the dashboard in node:http, and close() leaves a supplied client open", async (t) => {
  const dashboard = createDashboard({ client: q, basePath: "/a/b" });
  const origin = await listen(t, dashboard);
  await assertMounted(`${origin}/a/b`);
  assert.equal((await fetch(`${origin}/a/bc`)).status, 404);
  await dashboard.close();
  assert.notEqual(q.store.state.is, "closed");
});

test("the API returns 503 if the cluster is unreachable", async (t) => {
  await using dashboard = createDashboard({ endpoints: await freeUrl(), connection: { connectTimeoutMs: 50 } });
  await assert.rejects(caller(`${await listen(t, dashboard)}/`)("session", {}), { status: 503, code: "UNAVAILABLE" });
});

test("invalid options are refused", () => {
  const cases: [object, RegExp][] = [
    [{}, /either \{ client \} or/],
    [{ client: q, endpoints: fixture.endpoints }, /either \{ client \} or/],
    [{ client: Promise.resolve(q) }, /await start/],
    [{ client: q, readonly: true }, /use readOnly/],
    [{ client: q, auth: true }, /unknown option "auth"/],
    [{ client: q, allowedHosts: ["https://ops.test"] }, /a host such as/],
    [{ endpoints: "nowhere" }, /the endpoint is not host:port/],
  ];
  for (const [options, message] of cases) {
    assert.throws(() => createDashboard(options), { code: "INVALID_ARGUMENT", message });
  }
});
