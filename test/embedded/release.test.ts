import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import diagnostics from "node:diagnostics_channel";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { connect, start } from "../../src/index.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-release-"));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Returns the number of requests that completed while `lock` was being released. */
async function requestsDuringRelease(lock) {
  let count = 0;
  const record = ({ what }) => {
    if (what === "transaction") count++;
  };
  diagnostics.subscribe("quorate:call", record);
  await lock.release();
  diagnostics.unsubscribe("quorate:call", record);
  return count;
}

describe("releasing a lock on an embedded member", { timeout: 120_000 }, () => {
  test("without listeners, it does not wait for the deletion, and no later call sees the holder", async () => {
    await using q = await start({ dataDir: join(folder, "private") });
    const mutex = q.lock("job");
    const observers = {
      status: async () => (await mutex.status()).holder,
      get: (lock) => q.kv.get(lock.key),
      "serializable get": (lock) => q.kv.get(lock.key, { consistency: "serializable" }),
      "read-only transaction": (lock) => q.kv.transaction((tx) => tx.get(lock.key)),
      "keys of the lease": async (lock) => (await q.store.leaseState(lock.session.id, true)).keys[0] ?? null,
      delete: async ({ key }) => (await q.store.deleteRange({ key, rangeEnd: "", prevKv: true })).prevKvs[0] ?? null,
    };
    for (const [name, observe] of Object.entries(observers)) {
      const lock = await mutex.acquire();
      assert.equal(await requestsDuringRelease(lock), 0, name);
      assert.equal(await observe(lock), null, name);
    }
    let fence = 0n;
    for (let round = 0; round < 200; round++) {
      const lock = await mutex.tryAcquire();
      assert.ok(lock !== null && lock.fence > fence, `round ${round}`);
      fence = lock.fence;
      await lock.release();
    }
  });

  test("a waiter gets the lock without any further call", async () => {
    await using q = await start({ dataDir: join(folder, "waiter") });
    const lock = await q.lock("job").acquire();
    const waiting = q.lock("job").acquire();
    while ((await q.lock("job").status()).waiting.length === 0);
    await lock.release();
    assert.ok((await waiting).fence > lock.fence);
  });

  test("many locks that are released at once are all free", async () => {
    await using q = await start({ dataDir: join(folder, "many") });
    const names = Array.from({ length: 100 }, (_, n) => `job/${n}`);
    const locks = await Promise.all(names.map((name) => q.lock(name).acquire()));
    await Promise.all(locks.map((lock) => lock.release()));
    assert.ok((await Promise.all(names.map((name) => q.lock(name).tryAcquire()))).every((lock) => lock !== null));
  });

  test("with a client listener, it waits until remote clients see the release", async () => {
    const socket = `unix://${join(folder, "client.sock")}`;
    await using q = await start({ dataDir: join(folder, "listening"), listenClientUrls: [socket] });
    await using remote = await connect({ endpoints: [socket] });
    assert.equal(await requestsDuringRelease(await q.lock("job").acquire()), 1);
    assert.equal((await remote.lock("job").status()).holder, null);
  });

  test("the lock is free after a crash right after the release, and tokens still increase", async () => {
    const dataDir = join(folder, "crash");
    const program = `
      const { start } = await import(${JSON.stringify(import.meta.resolve("../../src/index.ts"))});
      const q = await start({ dataDir: ${JSON.stringify(dataDir)}, sessionTtlMs: 600_000 });
      const lock = await q.lock("job").acquire();
      await q.kv.put("fence", String(lock.fence));
      await lock.release();
      process.kill(process.pid, "SIGKILL");`;
    const child = spawn(process.execPath, ["--input-type=module", "-e", program], { stdio: "inherit" });
    assert.deepEqual(await once(child, "exit"), [null, "SIGKILL"]);
    await using q = await start({ dataDir });
    assert.ok((await q.lock("job").tryAcquire()).fence > BigInt((await q.kv.get("fence")).value));
  });
});
