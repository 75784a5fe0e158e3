import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { FakeWorld } from "../../client/drivers/testing/fake-backend.ts";
import { Pools } from "./pools.ts";

test("a renewal does not wait for connections that other requests occupy", async (t) => {
  const renewed = Promise.withResolvers<void>();
  const server = createServer((request, response) => {
    if (request.url === "/renewal") renewed.resolve();
    void renewed.promise.then(() => response.end());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const pools = new Pools();
  t.after(() => {
    pools.close();
    server.close();
  });
  const send = async (path: string): Promise<number> => {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${path}`;
    return (await pools.request({}, { method: "GET", url, headers: {}, timeoutMs: 60_000 }, false, path === "renewal"))
      .status;
  };
  const statuses = await Promise.all([...Array.from({ length: 40 }, () => send("other")), send("renewal")]);
  assert.deepEqual(new Set(statuses), new Set([200]));
});

interface Read {
  readonly result: Promise<unknown>;
  readonly response: ServerResponse;
}

/** Starts a server whose responses the test sends, and pools in virtual time. `read` resolves when its request arrives. */
async function start(
  t: TestContext,
): Promise<{ world: FakeWorld; pools: Pools; read: (signal?: AbortSignal) => Promise<Read> }> {
  const server = createServer();
  await once(server.listen(0, "127.0.0.1"), "listening");
  const world = new FakeWorld();
  const pools = new Pools(world.clock);
  t.after(() => {
    pools.close();
    server.close();
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const read = async (signal?: AbortSignal): Promise<Read> => {
    const result = pools.request({}, { method: "GET", url, signal, timeoutMs: 60_000 }, false);
    return { result, response: (await once(server, "request"))[1] as ServerResponse };
  };
  return { world, pools, read };
}

test("a connection is suspect later only while most responses are slow", async (t) => {
  const { world, pools, read } = await start(t);
  for (let index = 0; index < 8; index++) {
    assert.equal(pools.suspectMs, 2_000);
    const { result, response } = await read();
    await world.advance(500);
    response.end();
    await result;
  }
  assert.equal(pools.suspectMs, 5_000);
  await world.advance(8_000);
  assert.equal(pools.suspectMs, 2_000);
});

test("an aborted read rejects at once, and keeps its connection until that is suspect", async (t) => {
  const { world, read } = await start(t);
  const stop = new AbortController();
  const { result, response } = await read(stop.signal);
  const closed = once(response, "close");
  stop.abort();
  await assert.rejects(result, { code: "ABORT_ERR" });
  await world.advance(1_999);
  // The server would notice a closed connection during this exchange.
  const other = await read();
  other.response.end();
  await other.result;
  assert.equal(response.destroyed, false);
  await world.advance(2);
  await closed;
});
