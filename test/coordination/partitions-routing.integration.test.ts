/** `partitions.call()` and `run()` with `fetch`, on a member and on PostgreSQL. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { freePort } from "../support/ports.ts";
import { COUNT, callRoom, countWhile, keyOf, RoomOwner } from "./room-owner.ts";
import { connectTo } from "./room-process.ts";
import { STORES } from "./room-stores.ts";

const TTL_MS = 60_000;

for (const [kind, { missing, start }] of Object.entries(STORES)) {
  describe(kind, { skip: missing(), timeout: 300_000 }, () => {
    let store;
    let q;
    before(async () => {
      store = await start();
      q = await connectTo(store.url);
    });
    after(async () => {
      await q?.close();
      await store?.[Symbol.asyncDispose]();
    });

    test("a rolling deploy fails no call, and runs each one once and alone", async (t) => {
      const rooms = q.partitions("rooms", { count: COUNT });
      const startOwner = async () => {
        const owner = await RoomOwner.start(await connectTo(store.url));
        t.after(() => owner.handOver().then(() => owner.close()));
        owner.own("rooms", TTL_MS);
        await callRoom(rooms, "nothing", await keyOf(rooms, owner.url, COUNT / 2));
        return owner;
      };
      let owner = await startOwner();
      const { calls, failures, miscounted } = await countWhile(rooms, false, async () => {
        for (let deploys = 0; deploys < 3; deploys++) {
          const successor = await startOwner();
          await owner.handOver();
          owner = successor;
        }
      });
      assert.deepEqual({ failures, miscounted }, { failures: [], miscounted: [] });
      assert.ok(calls > 32, `only ${calls} calls were made`);
    });

    for (const host of ["127.0.0.1", "localhost"]) {
      test(`a refused connection to the owner at ${host} is repeated, but not one after its redirect`, async (t) => {
        const [port, closedPort] = [await freePort(), await freePort()];
        const rooms = q.partitions(`redirects of ${host}`, { count: 1 });
        void rooms.own(() => undefined, { value: `http://${host}:${port}` });
        let [requests, location] = [0, ""];
        const server = createServer((_, response) => {
          requests += 1;
          response.writeHead(location === "" ? 200 : 303, { location }).end();
        });
        t.after(() => server.close());
        const post = ({ value }, { signal }) => fetch(value, { method: "POST", signal });
        const response = await rooms.call("a", async (owner, attempt) => {
          if (attempt.number === 2) await once(server.listen(port, "127.0.0.1"), "listening");
          return await post(owner, attempt);
        });
        assert.deepEqual([response.status, requests], [200, 1]);

        [requests, location] = [0, `http://${host}:${closedPort}`];
        await assert.rejects(rooms.call("a", post), { name: "TypeError", message: "fetch failed" });
        assert.equal(requests, 1);
      });
    }
  });
}
