import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { after, describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { connect, Quorate, start } from "../../src/index.ts";

const LIBRARY = import.meta.resolve("../../src/index.ts");
const TTL_MS = 600_000;
const folder = mkdtempSync(join(tmpdir(), "quorate-restart-"));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Runs `body` in a process that has started a member as `q`. Returns a function that kills the process. */
async function inProcess(t, options, body) {
  const program = `
    const q = await (await import(${JSON.stringify(LIBRARY)})).start(${JSON.stringify({ ...options, sessionTtlMs: TTL_MS })});
    ${body}
    console.log("ready");
    setInterval(() => {}, 1000);`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  t.after(() => child.kill("SIGKILL"));
  await once(child.stdout, "data");
  return async () => {
    child.kill("SIGKILL");
    await once(child, "exit");
  };
}

describe("start() after the directory's process has died", { timeout: 120_000 }, () => {
  test("ends that process's sessions, and no other lease", async (t) => {
    const socket = `unix://${join(folder, "client.sock")}`;
    const options = { dataDir: join(folder, "private"), listenClientUrls: [socket] };
    const kill = await inProcess(
      t,
      options,
      `await q.lock("own").acquire();
       await q.kv.put("session", "1", { lease: await q.session({ ttlMs: ${TTL_MS} }) });
       await q.kv.put("granted", "1", { lease: (await q.store.grantLease(600)).id });`,
    );
    const remote = await connect({ endpoints: [socket], sessionTtlMs: TTL_MS });
    const lock = await remote.lock("remote").acquire();
    await kill();
    await using q = await start(options);
    assert.notEqual(await q.lock("own").tryAcquire(), null);
    assert.equal(await q.kv.get("session"), null);
    assert.equal((await q.kv.get("granted"))?.value, "1");
    assert.equal(await q.lock("remote").tryAcquire(), null);
    assert.equal(lock.held, true);
    await remote.close();
  });

  test("keeps the sessions of a shared directory", async (t) => {
    const dataDir = join(folder, "shared");
    await (await inProcess(t, { dataDir, shared: true }, `await q.lock("job").acquire();`))();
    await using q = await start({ dataDir });
    assert.equal(await q.lock("job").tryAcquire(), null);
  });

  test("keeps the sessions of a member that listens for peers", async (t) => {
    const options = { dataDir: join(folder, "peers"), listenPeerUrls: [`unix://${join(folder, "peer.sock")}`] };
    await (await inProcess(t, options, `await q.lock("job").acquire();`))();
    await using q = await start(options);
    assert.equal(await q.lock("job").tryAcquire(), null);
  });
});

describe("a second start() in one process", { timeout: 120_000 }, () => {
  test("finds that the holders of the first one's sessions have been told of their loss", async () => {
    const dataDir = join(folder, "closed");
    const first = await start({ dataDir, sessionTtlMs: TTL_MS });
    const lock = await new Quorate(first.store).lock("job").acquire();
    await first.close();
    assert.equal(lock.signal.aborted, true);
    await using second = await start({ dataDir });
    assert.notEqual(await second.lock("job").tryAcquire(), null);
  });

  test("says that this process has the directory open, through any path and from any thread", async () => {
    const dataDir = join(folder, "twice");
    const results = await Promise.allSettled([start({ dataDir }), start({ dataDir })]);
    await using _ = results.find(({ status }) => status === "fulfilled").value;
    const message = /is already open in this process .*globalThis/;
    assert.match(results.find(({ status }) => status === "rejected").reason.message, message);
    symlinkSync(dataDir, join(folder, "link"));
    await assert.rejects(start({ dataDir: relative(".", join(folder, "link")) }), { code: "DATA_DIR", message });
    const script = `import(${JSON.stringify(LIBRARY)}).then(({ start }) => start(${JSON.stringify({ dataDir })}))`;
    const [error] = await once(new Worker(script, { eval: true }), "error");
    assert.match(error.message, message);
  });

  test("works with shared: true", async () => {
    const options = { dataDir: join(folder, "both"), shared: true };
    await using first = await start(options);
    await using second = await start(options);
    await first.kv.put("a", "1");
    assert.equal((await second.kv.get("a"))?.value, "1");
  });
});
