/** `partitions.call()` when an owner's process is killed or frozen, on a member and on PostgreSQL. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { COUNT, callRoom, keyOf } from "./room-owner.ts";
import { connectTo, RoomProcess } from "./room-process.ts";
import { STORES } from "./room-stores.ts";

for (const [kind, { missing, start }] of Object.entries(STORES)) {
  for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
    test(`on ${kind}, an idempotent call outlasts ${signal}, and no other is sent twice`, {
      skip: missing(),
      timeout: 300_000,
    }, async () => {
      await using store = await start();
      await using q = await connectTo(store.url);
      const rooms = q.partitions("rooms", { count: COUNT });
      using survivor = (await RoomProcess.start(store.url)).own("rooms", 60_000);
      await keyOf(rooms, survivor.url);
      using victim = (await RoomProcess.start(store.url)).own("rooms", 5_000);
      const key = await keyOf(rooms, victim.url, COUNT / 2);
      await callRoom(rooms, "nothing", key);

      victim.signal(signal);
      const abort = new AbortController();
      const other = callRoom(rooms, "count", key, { signal: abort.signal, timeoutMs: 120_000 }).catch((error) => error);
      await callRoom(rooms, "nothing", key, { idempotent: true, timeoutMs: 120_000 });
      assert.equal((await rooms.ownerOf(key))?.value, survivor.url);
      if (signal === "SIGSTOP") abort.abort();
      const outcome = await other;
      // After a kill, the request finds either a broken connection or none, and only the second is repeated.
      if (signal === "SIGSTOP") assert.equal(outcome.code, "OUTCOME_UNKNOWN");
      else assert.ok(outcome === "1" || outcome.message === "fetch failed", String(outcome));
      assert.equal(await callRoom(rooms, "count", key), outcome === "1" ? "2" : "1");
    });
  }
}
