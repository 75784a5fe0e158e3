import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";
import { caller, post } from "./fixture.ts";

/** Serves `listener` until the test ends, and returns its origin. */
export async function listen(t: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer({ keepAliveTimeout: 0 }, listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/**
 * Asserts that the dashboard is served at `address`: its page (with and without the trailing slash), its script and its
 * API.
 */
export async function assertMounted(address: string): Promise<void> {
  const base = address.replace(/\/?$/, "/");
  for (const url of [base, base.slice(0, -1)]) {
    const page = await fetch(url);
    assert.equal(page.url, base);
    assert.match(await page.text(), /src="app.js"/);
  }
  assert.match(await (await fetch(`${base}app.js?v=1`)).text(), /createRoot/);
  assert.equal((await fetch(`${base}package.json`)).status, 404);
  assert.equal((await caller(base)("session", {})).loginRequired, false);
  // The validation error quotes the value, which shows that the request body reached the handler.
  assert.match(await (await post(`${base}api/login`, { name: 42 })).text(), /name is 42/);
}
