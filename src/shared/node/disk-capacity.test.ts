import assert from "node:assert/strict";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { diskCapacity } from "./disk-capacity.ts";

test("a directory has room for what is free, and for what it holds; also before it is made", async (context) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-room-"));
  context.after(() => rmSync(directory, { recursive: true }));
  const before = await diskCapacity(join(directory, "not", "yet"));
  assert.ok(before > 0);
  // A hole takes no room on the disk, so that nobody else notices.
  const size = 2 ** 40;
  writeFileSync(join(directory, "file"), "");
  truncateSync(join(directory, "file"), size);
  const after = await diskCapacity(directory);
  // Others use the disk meanwhile.
  assert.ok(Math.abs(after - before - size) < size / 2, `${after} after ${before}`);
});
