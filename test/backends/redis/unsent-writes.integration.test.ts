import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/backends/redis/index.ts";
import { givesUp, PATIENT } from "../../jobs/unsent-writes.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missing } from "../../support/programs.ts";
import { REDIS, RedisServer } from "./server.ts";

test("a write that times out during the handshake is not sent after it", { skip: missing(REDIS) }, async (t) => {
  const server = await RedisServer.start();
  t.after(() => server.stop());
  using proxy = await FaultProxy.start(Number(new URL(server.url).port));
  await using q = await connect(`redis://127.0.0.1:${proxy.port}/1`, {
    sessionTtlMs: 600_000,
    connectTimeoutMs: 60_000,
  });
  const leadership = await q.election("e").campaign("first", PATIENT);
  proxy.disconnect();
  proxy.freeze();
  const soon = { timeoutMs: 200 };
  await givesUp(q.counter("a").get(soon));
  await Promise.all([q.counter("a").add(10, soon), leadership.proclaim("late", soon)].map(givesUp));
  proxy.heal();
  assert.equal(await q.counter("a").add(1, PATIENT), 1n);
  assert.equal((await q.election("e").leader(PATIENT)).value, "first");
});
