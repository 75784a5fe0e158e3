import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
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
