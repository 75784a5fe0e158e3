// Needs its own process: it registers a module hook and signal handlers.
/** The bank's page routes, its total and its start, without starting the bank. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { Kv } from "../../src/client/kv/kv.ts";
import "./example-imports.ts";

const { booksInStore, readBalances } = await import("../../examples/bank/harness/balances.ts");
const { createSite } = await import("../../examples/bank/harness/site.ts");
const { allReady, Supervised } = await import("../../examples/methods/support/supervised.ts");
const { Demo } = await import("../../examples/methods/support/demo.ts");

const HOST = "127.0.0.1:8000";
const KILL = { name: "east-1", action: "kill" };
const untouched = async () => ({ balances: {}, westward: 0 });

async function setUp(t: TestContext, west = untouched) {
  const effects: string[] = [];
  const reply = { code: 200, body: { status: "booked", receipt: 7 } as object };
  const server = createServer(({ method, url }, response) => {
    effects.push(`${method} ${url}`);
    response.writeHead(reply.code, { connection: "close" }).end(JSON.stringify(reply.body));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const signal = (name: string) => void effects.push(name);
  const site = createSite({
    gateway: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    dashboard: "/dashboard",
    processes: { instance: [{ name: "east-1", pid: 1, state: "running", signal }] },
    balances: () => readBalances({ east: untouched, west }),
  });
  function call(route: string, json?: unknown, extra: Record<string, string> = {}): Promise<Response> {
    const [method = "", path] = route.split(" ");
    const body = method === "POST" ? JSON.stringify(json) : null;
    const headers = { host: HOST, "content-type": "application/json", "content-length": `${body?.length}`, ...extra };
    return site(new Request(`http://localhost${path}`, { method, body, headers }));
  }
  const transfers = async () =>
    (
      (await (await call("GET /page/activity")).json()) as { transfers: { id: string; status: string }[] }
    ).transfers.map(({ id, status }) => `${id} ${status}`);
  return { call, effects, reply, transfers };
}

test("every route of the page refuses other sites, and has no effect then", async (t) => {
  const { call, effects } = await setUp(t);
  const reads = ["/", "/balances", "/page/activity", "/page/script.js", "/page/styles.css"].map(
    (path) => `GET ${path}`,
  );
  const writes = ["processes", "transfers", "approvals"].map((name) => `POST /page/${name}`);
  for (const headers of [
    { host: "other.example:8000", origin: "http://other.example:8000" },
    { host: "127.0.0.1.other.example" },
    { origin: "http://127.0.0.1:8001" },
    { origin: "null" },
    { "sec-fetch-site": "cross-site" },
    { "sec-fetch-site": "same-site" },
  ])
    for (const route of [...reads, ...writes])
      assert.equal((await call(route, KILL, headers)).status, 403, `${route} ${JSON.stringify(headers)}`);
  for (const route of writes)
    assert.equal((await call(route, KILL, { "content-type": "text/plain; application/json" })).status, 415);
  assert.deepEqual(effects, []);

  for (const route of reads) {
    const { status, headers } = await call(route, null, { host: "localhost:8000", "sec-fetch-site": "none" });
    assert.equal(status, 200);
    assert.match(headers.get("content-security-policy") ?? "", /frame-ancestors 'none'/);
  }
});

test("the buttons signal the named process, and bad input signals none", async (t) => {
  const { call, effects } = await setUp(t);
  for (const body of [null, {}, { ...KILL, name: "east-9" }, { ...KILL, action: "constructor" }])
    assert.equal((await call("POST /page/processes", body)).status, 400);
  assert.equal((await call("POST /page/processes", { ...KILL, more: "x".repeat(2_000) })).status, 413);
  const own = { origin: `http://${HOST}`, "sec-fetch-site": "same-origin" };
  for (const action of ["freeze", "thaw", "kill"]) await call("POST /page/processes", { ...KILL, action }, own);
  assert.deepEqual(effects, ["SIGSTOP", "SIGCONT", "SIGKILL"]);
});

test("the API passes through to the gateway, and the page lists the latest ten transfers", async (t) => {
  const { call, effects, reply, transfers } = await setUp(t);
  const response = await call("PUT /transfers/a?from=ada&to=leo&amount=5", null, { host: "proxy.example" });
  assert.deepEqual(await response.json(), reply.body);
  Object.assign(reply, { code: 503, body: { error: "later" } });
  for (const id of ["a", "b"]) await call("POST /page/transfers", { id, from: "ada", to: "leo", amount: 5 });
  reply.code = 400;
  assert.equal((await call("PUT /transfers/c")).status, 400);
  assert.deepEqual(effects.slice(0, 2), Array(2).fill("PUT /transfers/a?from=ada&to=leo&amount=5"));
  assert.deepEqual(await transfers(), ["b unknown", "a booked"]);

  Object.assign(reply, { code: 202, body: { status: "pending" } });
  for (let number = 0; number < 10; number++) await call(`PUT /transfers/${number}`);
  assert.deepEqual(
    await transfers(),
    Array.from("9876543210", (id) => `${id} pending`),
  );
});

test("the total is exact while one store lags, and wrong if a credit is dropped", async () => {
  function createStore() {
    const world = new MemoryWorld();
    const { store } = world.client();
    const [ledger, read] = [Kv.on(store).namespace("ledger/"), booksInStore(store)];
    const put = (key: string, value: unknown) => world.runUntil(ledger.put(key, JSON.stringify(value)));
    return { put, read: () => world.runUntil(read()) };
  }
  const [east, west] = [createStore(), createStore()];
  async function figures(): Promise<unknown[]> {
    const { total, inTransit } = await readBalances({ east: east.read, west: west.read }, 600_000);
    return [total, inTransit];
  }
  const rent = { from: "ada", amount: 25, status: "booked" };
  const lunch = { from: "kim", amount: 9, status: "booked" };
  assert.deepEqual(await figures(), [120_000, 0]);
  await east.put("booking/rent", rent);
  await east.put("balance/ada", 9_975);
  await east.put("booking/car", { from: "ada", amount: 50_000, status: "declined" });
  await east.put("statement/ada", {});
  assert.deepEqual(await figures(), [120_000, 25]);
  await west.put("booking/lunch", lunch);
  await west.put("balance/kim", 9_991);
  assert.deepEqual(await figures(), [120_000, 34]);
  await west.put("booking/rent", rent);
  await west.put("balance/leo", 10_025);
  assert.deepEqual(await figures(), [120_000, 9]);
  await east.put("booking/lunch", lunch);
  assert.deepEqual(await figures(), [119_991, 0]);

  // More than one page.
  for (let number = 0; number < 2_100; number++) await east.put(`booking/${number}`, { ...rent, amount: 1 });
  await east.put("balance/ada", 7_875);
  assert.deepEqual(await figures(), [119_991, 2_100]);
});

test("there is no total while a store fails or does not respond", async (t) => {
  const { call } = await setUp(t, () => Promise.reject(new Error("down")));
  assert.equal((await call("GET /balances")).status, 503);
  const { total, balances, error } = await readBalances({ east: untouched, west: () => new Promise(() => {}) }, 10);
  assert.deepEqual([total, balances.west, balances.east?.["ada"]], [null, null, 10_000]);
  assert.match(error ?? "", /the store of west did not respond/);
});

test("the start fails by name if a process keeps exiting", async () => {
  await using demo = new Demo();
  await assert.rejects(allReady([new Supervised(demo, "broken", ["no-such-example"])]), /broken cannot start/);
});

test("the API refuses a PUT from another site's page, also after DNS rebinding", async (t) => {
  const { call, effects } = await setUp(t);
  const routes = ["PUT /transfers/a?from=ada&to=leo&amount=5", "PUT /approvals/a?from=ada&to=leo&amount=5"];
  for (const headers of [
    { host: "other.example:8000", origin: "http://other.example:8000" },
    { host: "other.example:8000", origin: "null" },
    { origin: "http://127.0.0.1:8001" },
  ])
    for (const route of routes) assert.equal((await call(route, null, headers)).status, 403, JSON.stringify(headers));
  assert.deepEqual(effects, []);
  for (const route of routes) await call(route, null, { origin: `http://${HOST}`, "sec-fetch-site": "same-origin" });
  assert.deepEqual(effects, routes);
});
