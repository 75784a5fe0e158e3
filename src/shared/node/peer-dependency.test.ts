import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { loadPeer, searchPeersIn } from "./peer-dependency.ts";

test("the error for a missing peer dependency includes the install command", async () => {
  await assert.rejects(loadPeer("@absent/peer/sub"), {
    code: "FAILED_PRECONDITION",
    message: /npm install @absent\/peer\. If only a Next.js build lacks it, import "@absent\/peer\/sub" in your code/,
  });
});

test("peer dependencies are found in the fallback directory, and a broken one reports its own error", async (t) => {
  const project = mkdtempSync(join(tmpdir(), "quorate-peer-"));
  t.after(() => rmSync(project, { recursive: true }));
  mkdirSync(join(project, "node_modules"));
  writeFileSync(join(project, "node_modules/working-peer.js"), "exports.answer = 42;");
  writeFileSync(join(project, "node_modules/broken-peer.js"), 'throw new Error("bad build");');
  searchPeersIn(project);
  assert.deepEqual(await loadPeer("working-peer"), { answer: 42 });
  await assert.rejects(loadPeer("broken-peer"), /bad build/);
});
