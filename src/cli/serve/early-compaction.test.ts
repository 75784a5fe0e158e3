import assert from "node:assert/strict";
import { test } from "node:test";
import { fitTuning, memoryGuardOptions } from "../../server/member/memory-budget.ts";
import { serveConfig } from "./config.ts";

const MIB = 1024 ** 2;
const TUNING = fitTuning({}, { total: 256 * MIB, heap: 96 * MIB });

test("a member without history settings compacts early", () => {
  const guard = memoryGuardOptions(serveConfig(new Map()), TUNING);
  assert.partialDeepStrictEqual(guard, { mayCompact: true, heapBytes: 60 * MIB, totalBytes: 64 * MIB });
});

test("an explicit budget or retention turns early compaction off, even at its default value", () => {
  for (const [name, text] of [
    ["history-budget-bytes", "0"],
    ["history-budget-bytes", String(256 * MIB)],
    ["auto-compaction-retention", "0"],
    ["auto-compaction-retention", "5m"],
  ] as const) {
    const config = serveConfig(new Map([[name, { text, source: `--${name}` }]]));
    assert.equal(memoryGuardOptions(config, TUNING)?.mayCompact, false, `${name}=${text}`);
  }
  assert.equal(memoryGuardOptions({ autoCompaction: { mode: "revision", retention: 9 } }, TUNING)?.mayCompact, false);
});
