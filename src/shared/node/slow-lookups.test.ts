// Needs its own process: it replaces the resolver, and the process shares its lookups.
import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import type { Clock } from "../../environment.ts";
import { addressesOf } from "./host-addresses.ts";
import { HttpClient } from "./http-client.ts";
import { networkWith } from "./network.ts";
import { SharedLookups } from "./shared-lookups.ts";

/** Starts a server, and holds every lookup until the test calls its entry in `lookups`. */
async function setUp(t: TestContext) {
  const server = createServer((_request, response) => response.end("ok")).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  const lookups: (() => void)[] = [];
  t.mock.method(dns, "lookup", (_host, _options, done) => {
    lookups.push(() => done(null, [{ address: "127.0.0.1", family: 4 }]));
  });
  return { port: (server.address() as AddressInfo).port, lookups };
}

test("a member's attempts share one lookup, and connect when it ends", async (t) => {
  const { port, lookups } = await setUp(t);
  const network = networkWith(null);
  const address = { host: "slow.test", port };
  for (let n = 0; n < 5; n++) {
    await assert.rejects(network.connect(address, 1), { code: "EINPROGRESS", message: /lookup of slow\.test/ });
  }
  const connecting = network.connect(address, 60_000);
  assert.equal(lookups.length, 1);
  lookups[0]();
  (await connecting).destroy();
});

test("a member dials the last known address while a lookup hangs", async (t) => {
  const { port, lookups } = await setUp(t);
  const network = networkWith(null);
  const address = { host: "known.test", port };
  const first = network.connect(address, 60_000);
  lookups[0]();
  (await first).destroy();
  (await network.connect(address, 60_000)).destroy();
});

test("a name that hangs starts one lookup, and does not hold back another name", async (t) => {
  const { lookups } = await setUp(t);
  for (let n = 0; n < 5; n++) void addressesOf("dead.test");
  const living = addressesOf("living.test");
  assert.equal(lookups.length, 2);
  lookups[1]();
  assert.equal((await living).length, 1);
});

test("an HTTP request uses the lookup of one that timed out", async (t) => {
  const { port, lookups } = await setUp(t);
  const client = new HttpClient();
  t.after(() => client.close());
  const request = { method: "GET", url: `http://http.test:${port}/` };
  await assert.rejects(client.request({ ...request, timeoutMs: 1 }), { code: "ETIMEDOUT", sent: false });
  const response = await client.request({ ...request, timeoutMs: 60_000, onConnection: lookups[0] });
  assert.deepEqual([response.body, lookups.length], ["ok", 1]);
});

test("only the result of a slow lookup is kept, and it expires", async () => {
  let now = 0;
  const timers: (() => void)[] = [];
  const shared = new SharedLookups<string>({
    now: () => now,
    after: (_ms, run) => timers.push(run),
  } as unknown as Clock);
  const get = (ms: number, result: string | Error) =>
    shared.get("name", () => {
      now += ms;
      return typeof result === "string" ? Promise.resolve(result) : Promise.reject(result);
    });
  assert.equal(await get(1, "fast"), "fast");
  await assert.rejects(get(3_000, new Error("EAI_AGAIN")));
  assert.equal(await get(3_000, "slow"), "slow");
  assert.equal(await get(1, "moved"), "slow");
  timers[0]();
  assert.equal(await get(1, "moved"), "moved");
});
