import assert from "node:assert/strict";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { diskCapacity } from "./disk-capacity.ts";

test("a directory's capacity is the free space plus the size of its files, and can be computed before the directory exists", async (context) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-room-"));
  context.after(() => rmSync(directory, { recursive: true }));
  const before = await diskCapacity(join(directory, "not", "yet"));
  assert.ok(before > 0);
  // A sparse file uses no disk space, so other processes are not affected.
  const size = 2 ** 40;
  writeFileSync(join(directory, "file"), "");
  truncateSync(join(directory, "file"), size);
  const after = await diskCapacity(directory);
  // The tolerance is wide because other processes use the disk concurrently.
  assert.ok(Math.abs(after - before - size) < size / 2, `${after} after ${before}`);
});
