import assert from "node:assert/strict";
import { test } from "node:test";
import { parseTransactionName, slotName, transactionName } from "./names.ts";

test("transaction names have at most 60 characters and parse correctly, even with very large lease IDs, slot numbers and epochs", () => {
  const realm = "0123456789abcdef";
  // The largest slot number is reached by opening a thousand slots a second for thirty years.
  for (const number of [1, 36 ** 5, 1_000 * 86_400 * 365 * 30]) {
    const parts = { realm, slot: slotName(2n ** 63n - 1n, number), epoch: 36 ** 9 - 1 };
    const name = transactionName(parts);
    assert.ok(name.length <= 60, name);
    assert.deepEqual(parseTransactionName(name), parts);
  }
});
