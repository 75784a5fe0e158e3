import assert from "node:assert/strict";
import { test } from "node:test";
import { fitTuning, memoryGuardOptions } from "../../server/member/memory-budget.ts";
import { serveConfig } from "./config.ts";

test("memory limits the data unless a quota is set, even to the default's value", () => {
  const tuning = fitTuning({}, { total: 2 ** 30, heap: 2 ** 29 });
  const explicit = serveConfig(new Map([["quota-backend-bytes", { text: String(2 ** 31), source: "flag" }]]));
  assert.equal(explicit.hasDefaultQuota, false);
  assert.equal(memoryGuardOptions(explicit, tuning)?.limitsData, false);
  assert.equal(serveConfig(new Map()).hasDefaultQuota, true);
  assert.equal(memoryGuardOptions({ quotaBackendBytes: 0 }, tuning)?.limitsData, true);
});
