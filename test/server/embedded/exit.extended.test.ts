/**
 * A process with an embedded member exits on its own after `close()` or when it is idle, but not while a call is
 * pending.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { freePorts } from "../../support/ports.ts";

const start = new URL("../../../src/api/start.ts", import.meta.url).href;
const folder = mkdtempSync(join(tmpdir(), "quorate-embedded-"));

/**
 * Runs a script with `start` and `dataDir` in scope. Returns its output lines and its exit code, which is null if it
 * had to be killed.
 */
function run(name: string, program: string): Promise<{ lines: string[]; code: number | null }> {
  const prelude = `
    import { start } from ${JSON.stringify(start)};
    const dataDir = ${JSON.stringify(join(folder, name))};
  `;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", prelude + program], { timeout: 60_000 });
  let printed = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text: Buffer) => {
      printed += text.toString();
    });
  }
  return new Promise((resolve) =>
    child.once("close", (code) => resolve({ lines: printed.trimEnd().split("\n"), code })),
  );
}

describe("a process with an embedded member", { timeout: 300_000 }, () => {
  after(() => rmSync(folder, { recursive: true, force: true }));

  test("exits after close(), even with an open watch, status stream and lock", async () => {
    const { lines, code } = await run(
      "closed",
      `
      const q = await start({ dataDir });
      const states = (async () => { for await (const { is } of q.status()) console.log(is); })();
      const changed = Promise.withResolvers();
      const changes = q.kv.watch({ prefix: "a" }, { from: 1 });
      const seen = (async () => { for await (const { key } of changes) { console.log(key); changed.resolve(); } })();
      await q.lock("l").acquire({ timeoutMs: 30_000 });
      await q.kv.put("a1", "1", { timeoutMs: 30_000 });
      await changed.promise;
      await q.close();
      await q.close();
      await seen;
      await states;
      await q.kv.get("a1").catch(({ code }) => console.log(code));
      console.log("done");
    `,
    );
    assert.deepEqual([lines, code], [["connected", "a1", "closed", "CLOSED", "done"], 0]);
  });

  test("does not exit while close() waits for a participant that cannot commit", async () => {
    const participants = import.meta.resolve("../../../src/transactions/testing/memory-participant.ts");
    const outcome = await run(
      "in-doubt",
      `
      import { MemoryDatabase, MemoryParticipant } from ${JSON.stringify(participants)};
      const q = await start({ dataDir });
      const ledger = new MemoryParticipant(new MemoryDatabase("ledger"), q.store.clock);
      const caller = new AbortController();
      ledger.commit = async () => {
        caller.abort();
        throw new Error("unreachable");
      };
      const transfer = (tx) => Promise.all([tx.on(ledger).set("a", "1"), tx.on(q.kv).put("a", "1")]);
      await q.transaction(transfer, { signal: caller.signal });
      await q.transactions.close({ timeoutMs: 1_000 });
      await q.close();
      console.log("closed");
    `,
    );
    assert.deepEqual(outcome, { lines: ["closed"], code: 0 });
  });

  test("exits when idle without calling close(), and loses no data", async () => {
    const idle = await run(
      "idle",
      `
      const q = await start({ dataDir });
      await q.kv.put("a", "kept", { timeoutMs: 30_000 });
      console.log("idle");
    `,
    );
    assert.deepEqual(idle, { lines: ["idle"], code: 0 });
    const again = await run(
      "idle",
      `
      await using q = await start({ dataDir });
      console.log((await q.kv.get("a", { timeoutMs: 30_000 })).value);
    `,
    );
    assert.deepEqual(again, { lines: ["kept"], code: 0 });
  });

  test("does not exit while a transaction backs off before a retry", async () => {
    const { lines, code } = await run(
      "contended",
      `
      const q = await start({ dataDir });
      let runs = 0;
      await q.kv.transaction(async (tx) => {
        runs += 1;
        await tx.get("a");
        if (runs < 4) await q.kv.put("a", String(runs));
        tx.put("a", "done");
      });
      console.log("done in", runs);
    `,
    );
    assert.deepEqual([lines, code], [["done in 4"], 0]);
  });

  test("does not exit while a call waits for the other members of its cluster", async () => {
    const ports = await freePorts(2);
    const cluster = JSON.stringify(
      ["a", "b"].map((name, at) => ({ name, peerUrls: [`http://127.0.0.1:${ports[at]}`] })),
    );
    const { lines, code } = await run(
      "waiting",
      `
      const q = await start({ dataDir, name: "a", initialCluster: ${cluster} });
      console.log("started");
      await q.kv.put("a", "1", { timeoutMs: 2_000 }).catch(({ code }) => console.log(code));
      console.log(q.store.state.is);
      await q.close();
      console.log("done");
    `,
    );
    assert.deepEqual([lines, code], [["started", "NO_LEADER", "leaderless", "done"], 0]);
  });

  test("exits after start() fails or is aborted", async () => {
    const { lines, code } = await run(
      "refused",
      `
      await start({ dataDir: "/dev/null/no" }).catch(({ code }) => console.log(code));
      const control = new AbortController();
      const given = start({ dataDir, signal: control.signal });
      control.abort();
      await given.catch(({ code }) => console.log(code));
      await start({ dataDir, signal: control.signal }).catch(({ code }) => console.log(code));
    `,
    );
    assert.deepEqual([lines, code], [["DATA_DIR", "ABORTED", "ABORTED"], 0]);
  });
});
