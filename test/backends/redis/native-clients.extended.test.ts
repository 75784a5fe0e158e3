/** Tests that Quorate's locks and those of redis-py and npm redlock exclude each other, in both directions. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, describe, test } from "node:test";
import { Redis } from "ioredis";
import { connect } from "../../../src/backends/redis/index.ts";
import { lockKeys } from "../../../src/backends/redis/keys.ts";
import { eventually } from "../../support/eventually.ts";
import { fromPip } from "../../support/install.ts";
import { missing } from "../../support/programs.ts";
import { Redlock } from "./redlock.ts";
import { REDIS, RedisServer } from "./server.ts";

const REDIS_PY = fromPip("redis-py", ["redis==8.2.1"]);
/** Longer than the tests' timeout, so that neither expiry nor a waiter's renewal can make them pass. */
const TTL_MS = 3_600_000;

interface NativeLock extends Disposable {
  acquire(blocking: boolean): Promise<boolean>;
  release(): Promise<void>;
}

function redisPy(port: number, name: string): NativeLock {
  const args = [join(import.meta.dirname, "redis-py-lock.py"), String(port), name];
  const child = spawn(join(REDIS_PY.directory, "bin", "python"), args, { stdio: ["pipe", "pipe", "inherit"] });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const send = async (command: string): Promise<string> => {
    child.stdin.write(`${command}\n`);
    const line = await lines.next();
    assert.ok(!line.done, `redis-py failed in ${command}`);
    return line.value;
  };
  return {
    acquire: async (blocking) => (await send(blocking ? "acquire" : "try")) === "True",
    release: async () => {
      await send("release");
    },
    [Symbol.dispose]: () => void child.kill(),
  };
}

function redlock(port: number, name: string): NativeLock {
  const client = new Redis(port, "127.0.0.1");
  let held: { unlock(): Promise<void> };
  return {
    acquire: async (blocking) => {
      try {
        held = await new Redlock([client], { retryCount: blocking ? -1 : 0 }).lock(name, TTL_MS);
        return true;
      } catch (error) {
        assert.equal((error as Error).name, "LockError");
        return false;
      }
    },
    release: () => held.unlock(),
    [Symbol.dispose]: () => client.disconnect(),
  };
}

describe("native Redis locks", { skip: missing(REDIS) || missing(REDIS_PY), timeout: 300_000 }, () => {
  let server: RedisServer;
  before(async () => {
    server = await RedisServer.start();
  });
  after(() => server.stop());

  for (const open of [redisPy, redlock]) {
    for (const name of [`${open.name}/42`, `${open.name}:{Zoë} 1`]) {
      test(`Quorate and the native client exclude each other on the lock ${name}`, async () => {
        await using q = await connect(server.url, { sessionTtlMs: TTL_MS, connectTimeoutMs: 60_000 });
        using native = open(server.port, name);

        const first = await q.lock(name).acquire();
        assert.equal(await native.acquire(false), false);
        const nativeWaiter = native.acquire(true);
        await first.release({ timeoutMs: 60_000 });
        assert.equal(await nativeWaiter, true);

        assert.equal(await q.lock(name).tryAcquire({ timeoutMs: 60_000 }), null);
        const waiter = q.lock(name).acquire();
        const queued = async (): Promise<void> =>
          assert.ok(await server.cli("HGET", lockKeys("", name).queue, "next:"));
        await eventually("the Quorate client has joined the wait queue", queued, { withinMs: 15_000 });
        // This release also checks that Quorate did not overwrite the native client's lock token, because both
        // libraries fail to release a lock whose token was replaced.
        await native.release();
        assert.ok((await waiter).fence > first.fence);
        assert.equal(await native.acquire(false), false);
      });
    }
  }
});
