/** A lock's key is its name, so the application's own commands can replace it. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/redis/index.ts";
import { eventually } from "../../support/eventually.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { missing } from "../../support/programs.ts";
import { REDIS, RedisServer } from "./server.ts";

const LOST = { code: "SESSION_LOST", message: /overwritten or deleted.*name of a data key/ };

describe("a lock's key on Redis", { skip: missing(REDIS), timeout: 120_000 }, () => {
  let server: RedisServer;
  before(async () => {
    server = await RedisServer.start();
  });
  after(() => server?.stop());

  const open = (url = server.url, options = {}) =>
    connect(url, { sessionTtlMs: 600_000, connectTimeoutMs: 60_000, checkSettings: false, ...options });
  const proxied = () => FaultProxy.start(Number(new URL(server.url).port));

  test("run() rejects if it was overwritten or deleted, and the data stays", async () => {
    await using q = await open();
    await assert.rejects(
      q.lock("stock").run(() => server.cli("SET", "stock", "5")),
      LOST,
    );
    assert.equal((await server.cli("GET", "stock")).trim(), "5");
    const reentrant = q.lock("cache", { reentrant: true });
    await assert.rejects(
      reentrant.run(() => reentrant.run(() => server.cli("DEL", "cache"))),
      LOST,
    );
  });

  test("run() of a semaphore or an election rejects if its key was deleted", async () => {
    await using q = await open();
    for (const resource of [q.semaphore("pool", { permits: 1 }), q.election("leader")])
      await assert.rejects(
        resource.run(() => server.cli("FLUSHALL")),
        { code: "SESSION_LOST", message: /deleted/ },
      );
  });

  test("run() also rejects if the lock passes to another caller of its client", async () => {
    await using q = await open();
    const lock = q.lock("shared");
    const controller = new AbortController();
    // Both callers arrive while another holds the lock, so they share one entry on the server.
    const holder = await lock.acquire();
    const first = lock.run(() => server.cli("SET", "shared", "5"));
    const second = lock.run(async () => undefined, { signal: controller.signal });
    const ended = Promise.allSettled([first, second]);
    await holder.release();
    await assert.rejects(first, LOST);
    controller.abort();
    assert.equal((await ended)[1].status, "rejected");
  });

  test("contended callers lose nothing", async () => {
    await using a = await open();
    await using b = await open();
    let runs = 0;
    const callers = [a, a, a, a, b, b, b, b].map(async (q) => {
      for (let n = 0; n < 25; n++) await q.lock("contended").run(async () => runs++);
    });
    await Promise.all(callers);
    assert.equal(runs, 200);
  });

  test("a release that is repeated after a lost response is no loss", async () => {
    using proxy = await proxied();
    await using q = await open(`redis://127.0.0.1:${proxy.port}`);
    await q.lock("repeated").run(async () => undefined);
    await q.lock("repeated").run(async () => proxy.loseResponse());
    assert.equal(proxy.lostResponses, 1);
    assert.equal((await server.cli("EXISTS", "repeated")).trim(), "0");
  });

  test("a waiter warns if it never expires, and still gets the lock once it is deleted", async () => {
    const warnings: string[] = [];
    const warn = ({ code }, message) => code === "QUORATE_REDIS_NO_EXPIRY" && warnings.push(message);
    await using q = await open(server.url, { logger: { debug() {}, info() {}, warn, error() {} } });
    await server.cli("SET", "expiring", "native", "PX", "600000");
    await assert.rejects(q.lock("expiring").acquire({ timeoutMs: 200 }), { code: "TIMEOUT" });
    await server.cli("SET", "lasting", "native");
    const waiting = q.lock("lasting").run(async () => "done");
    waiting.catch(() => undefined);
    await eventually("a warning", () => assert.notEqual(warnings.length, 0), { withinMs: 10_000 });
    await server.cli("DEL", "lasting");
    assert.equal(await waiting, "done");
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], /lock "lasting" waits for the Redis key "lasting", which never expires/);
  });
});
