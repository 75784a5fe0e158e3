// Tests that short-lived processes and the CLI can share a data directory without a long-running process to host it.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { promisify } from "node:util";
import { start } from "quorate";

const run = async (...args) => (await promisify(execFile)(process.execPath, args)).stdout.trim();

if (process.argv[2] === undefined) {
  const dataDir = mkdtempSync("data-");
  const counts = await Promise.all([1, 2, 3].map(() => run(import.meta.filename, dataDir)));
  assert.deepEqual(
    counts.map(Number).toSorted((a, b) => a - b),
    [1, 2, 3],
  );
  const cli = ["node_modules/quorate/bin/quorate", "--data-dir", dataDir, "--command-timeout=2m"];
  assert.equal(await run(...cli, "counter", "add", "runs"), "4");
  console.log("done");
} else {
  const q = await start({ dataDir: process.argv[2], shared: true, timeoutMs: 120_000, sessionTtlMs: 600_000 });
  console.log(String(await q.counter("runs").add()));
}
