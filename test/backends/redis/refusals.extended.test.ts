/** Tests that long-running work outlasts each way in which Redis refuses commands for a while. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { Redis } from "ioredis";
import { errorFromReply, replyOf } from "../../../src/backends/redis/connection/errors.ts";
import { connect } from "../../../src/backends/redis/index.ts";
import { retryChannel } from "../../../src/client/drivers/diagnostics.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { PATIENT, until } from "./probes.ts";
import { REDIS, RedisServer } from "./server.ts";

const LIMIT = { timeoutMs: 60_000 };

/** Starts a refusal, and returns the function that ends it. */
type Refusal = (admin: Redis, server: RedisServer) => Promise<() => Promise<unknown>>;

/** Runs the commands in `start`, which are separated by semicolons. */
function commands(start: string, end: string): Refusal {
  const run = (admin: Redis, text: string): Promise<unknown> =>
    Promise.all(text.split("; ").map((command) => admin.call(...(command.split(" ") as [string]))));
  return (admin) => run(admin, start).then(() => () => run(admin, end));
}

/** By the text of the reply. */
const REFUSALS: Record<string, Refusal> = {
  OOM: commands("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
  NOREPLICAS: commands("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
  NOPERM: commands("ACL SETUSER app resetkeys", "ACL SETUSER app allkeys"),
  WRONGPASS: commands("ACL SETUSER app off; CLIENT KILL USER app", "ACL SETUSER app on"),
  "max number of clients": commands("CONFIG SET maxclients 1; CLIENT KILL USER app", "CONFIG SET maxclients 100"),
  READONLY: async (...args) => commands(`REPLICAOF 127.0.0.1 ${await freePort()}`, "REPLICAOF NO ONE")(...args),
  MASTERDOWN: async (...args) => {
    const start = `CONFIG SET replica-serve-stale-data no; REPLICAOF 127.0.0.1 ${await freePort()}`;
    return await commands(start, "REPLICAOF NO ONE")(...args);
  },
  MISCONF: async (admin, server) => {
    const obstacle = join(server.process.folder, "dump.rdb");
    mkdirSync(obstacle);
    await admin.bgsave();
    return () => {
      rmSync(obstacle, { recursive: true });
      return admin.save();
    };
  },
  BUSY: async (admin) => {
    await admin.config("SET", "busy-reply-threshold", 10);
    const looping = admin.duplicate();
    await once(looping, "ready");
    const killed = looping.eval("while true do end", 0).catch(() => looping.disconnect());
    return () => admin.script("KILL").then(() => killed);
  },
};

describe("a Redis that refuses commands", { skip: missing(REDIS), concurrency: true, timeout: 300_000 }, () => {
  for (const [reply, refuse] of Object.entries(REFUSALS)) {
    test(`${reply}: a standby and a lock waiter keep waiting, and take over afterwards`, async (t) => {
      await using server = await RedisServer.start({ config: ["user app on >pw ~* &* +@all"] });
      const admin = new Redis(server.url);
      t.after(() => admin.disconnect());
      const options = { ...PATIENT, checkSettings: false, username: "app", password: "pw" };
      await using first = await connect(server.url, { ...options, sessionTtlMs: 600_000 });
      await using second = await connect(server.url, { ...options, sessionTtlMs: 3_000 });
      const holds = [await first.election(reply).campaign("first", LIMIT), await first.lock(reply).acquire(LIMIT)];
      const work = Promise.all([
        second.election(reply).keepLeading(async () => {}, "second"),
        second.lock(reply).run(async () => {}),
      ]);
      await until("both wait", async () => {
        assert.ok(await admin.hget(`quorate:election:${reply}`, "next:"));
        assert.equal((await first.lock(reply).status()).waiting.length, 1);
      });
      await second.counter("round trip").get(LIMIT);

      const retried = new Set<string>();
      const record = ({ what, error }): unknown =>
        what.includes(reply) && error.message.includes(reply) && retried.add(what);
      retryChannel.subscribe(record);
      t.after(() => retryChannel.unsubscribe(record));
      const end = await refuse(admin, server);
      await Promise.race([work, until("both have been refused", () => assert.equal(retried.size, 2))]);
      await end();
      for (const hold of holds) await hold.release(LIMIT);
      await work;
    });
  }
});

test("the replies of proxies and hosted services are retried, unless they name a missing feature", () => {
  for (const [reply, code] of [
    ["no upstream host", "UNAVAILABLE"],
    ["ERR Connection refused", "UNAVAILABLE"],
    ["upstream failure", "OUTCOME_UNKNOWN"],
    ["ERR Connection timed out", "OUTCOME_UNKNOWN"],
    ["ERR max requests limit exceeded", "OUTCOME_UNKNOWN"],
    ["unsupported command 'eval'", "UNIMPLEMENTED"],
    ["ERR unknown command 'EVAL'", "UNIMPLEMENTED"],
    ["CROSSSLOT Keys in request don't hash to the same slot", "UNIMPLEMENTED"],
    ["ERR user_script:1: attempt to compare nil with number", "DATABASE_REFUSED"],
  ]) {
    assert.equal(errorFromReply("Redis", replyOf(new Error(reply)) ?? "").code, code, reply);
  }
});
