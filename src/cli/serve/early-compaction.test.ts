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

for (const [flags, mayCompact, mayCompactForDeletions] of [
  ["history-budget-bytes=268435456", true, true],
  ["auto-compaction-retention=5m", true, true],
  ["auto-compaction-mode=revision auto-compaction-retention=9", true, true],
  ["history-budget-bytes=0", false, false],
  ["history-budget-bytes=0 auto-compaction-retention=5m", false, false],
  ["auto-compaction-retention=0", false, false],
  ["auto-compaction-retention=0s history-budget-bytes=1000000", false, false],
  ["quota-backend-bytes=1000000", true, true],
  ["quota-backend-bytes=1000000 auto-compaction-retention=5m", false, true],
  ["quota-backend-bytes=1000000 history-budget-bytes=1000000", false, true],
  ["quota-backend-bytes=1000000 history-budget-bytes=0", false, false],
] as const) {
  test(`early compaction with ${flags}`, () => {
    const settings = flags.split(" ").map((flag) => {
      const [name = "", text = ""] = flag.split("=");
      return [name, { text, source: `--${name}` }] as const;
    });
    const config = serveConfig(new Map(settings));
    const options = config.hasDefaultQuota === true ? { ...config, quotaBackendBytes: 0 } : config;
    assert.partialDeepStrictEqual(memoryGuardOptions(options, TUNING), { mayCompact, mayCompactForDeletions });
  });
}

test("a quota that start() has chosen does not count as configured", () => {
  const limits = { quotaBackendBytes: 30 * MIB, historyBudgetBytes: 256 * MIB };
  const guard = memoryGuardOptions(limits, { ...TUNING, hasFittedQuota: true });
  assert.partialDeepStrictEqual(guard, { mayCompact: true, limitsData: false });
});
