import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { start } from "../../../src/index.ts";
import { testCluster } from "../../../src/testkit/index.ts";
import { eventually } from "../../support/eventually.ts";

test("by default, history lasts for ten minutes of 330 KB/s, and is compacted when it exceeds the budget", async () => {
  await using cluster = await testCluster({ members: 1 });
  const q = await cluster.connect();
  const { revision } = await q.kv.put("config", "first");
  await q.kv.put("config", "second");
  const value = "x".repeat(990_000);
  const write = async (seconds) => {
    for (let elapsed = 0; elapsed < seconds; elapsed += 3) {
      await q.kv.put("busy", value);
      await cluster.advance(3_000);
    }
  };
  await write(600);
  assert.equal((await q.kv.get("config", { revision }))?.value, "first");
  await write(240);
  await assert.rejects(q.kv.get("config", { revision }), { code: "COMPACTED" });
});

test("autoCompaction expires history by age", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-history-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await using q = await start({ dataDir, autoCompaction: { mode: "periodic", retentionMs: 1_000 } });
  const { revision } = await q.kv.put("config", "first");
  await q.kv.put("config", "second");
  const isCompacted = () => assert.rejects(q.kv.get("config", { revision }), { code: "COMPACTED" });
  await eventually("the old revision is compacted", isCompacted, { withinMs: 10_000 });
});
