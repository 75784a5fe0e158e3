import assert from "node:assert/strict";
import { test } from "node:test";
import { Driver } from "../state-machine/testing/driver.ts";
import { freeBytes, storageLimit } from "./memory-usage.ts";

const MEMORY = { heapBytes: 1e6, totalBytes: 1e9, minHistoryBytes: 1e5, mayCompact: true, limitsData: true };
const QUOTA = { quotaBytes: 2 ** 31 };

for (const [name, memory, keyOf, valueBytes] of [
  ["small keys", MEMORY, (n: number) => `key/${n}`, 10],
  ["values that leave heap pages unused", MEMORY, (n: number) => `key/${n}`, 90_000],
  ["values outside the heap", { ...MEMORY, totalBytes: 5e6 }, (n: number) => `key/${n}`, 1_200_000],
  ["history that must be kept", { ...MEMORY, mayCompact: false }, () => "key", 1_000],
] as const) {
  test(`with ${name}, live data reaches the storage limit when memory is full`, () => {
    const driver = new Driver();
    const { keyspace } = driver;
    for (let n = 0; freeBytes(memory, keyspace) > 0; n++) {
      assert.ok(keyspace.liveBytes <= storageLimit(QUOTA, memory, keyspace));
      driver.put(keyOf(n), "x".repeat(valueBytes));
    }
    assert.ok(keyspace.liveBytes >= storageLimit(QUOTA, memory, keyspace));
  });
}

test("the storage limit ignores history that can be compacted, and is the quota if that applies", () => {
  const driver = new Driver();
  const { keyspace } = driver;
  assert.equal(storageLimit(QUOTA, MEMORY, keyspace), 900_000);
  driver.put("key", "value");
  const limit = storageLimit(QUOTA, MEMORY, keyspace);
  for (let n = 0; n < 100; n++) driver.put("key", "value");
  assert.equal(storageLimit(QUOTA, MEMORY, keyspace), limit);
  assert.equal(storageLimit(QUOTA, { ...MEMORY, limitsData: false }, keyspace), 2 ** 31);
  assert.equal(storageLimit({ quotaBytes: 5_000 }, MEMORY, keyspace), 5_000);
  assert.equal(storageLimit({ quotaBytes: 5_000, keyReserveBytes: keyspace.liveBytes }, null, keyspace), 2_500);
});

for (const [historyBudgetBytes, fits] of [
  [650_000, true],
  [2_000_000, false],
  [0, false],
] as const) {
  test(`history that must be kept ${fits ? "does not fill" : "fills"} the store with a budget of ${historyBudgetBytes}`, () => {
    const driver = new Driver();
    const { keyspace } = driver;
    const memory = { ...MEMORY, mayCompact: false };
    const used = () => keyspace.liveBytes / storageLimit({ ...QUOTA, historyBudgetBytes }, memory, keyspace);
    while (keyspace.historyBytes < 600_000) driver.put("key", "x".repeat(5_000));
    assert.ok(fits ? used() < 0.05 : used() > 0.5, `${used()} of the store is in use`);
    for (let n = 0; freeBytes(memory, keyspace) > 0; n++) {
      assert.ok(used() <= 1);
      driver.put(`key/${n}`, "x".repeat(1_000));
    }
    assert.ok(used() >= 1);
  });
}
