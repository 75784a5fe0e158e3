import assert from "node:assert/strict";
import { test } from "node:test";
import { restore } from "./restore.ts";

/** Restores 4 MB, and returns how long each transaction took on a link with 300 ms of latency. */
async function durationsAt(bytesPerMs: number): Promise<number[]> {
  const durations: number[] = [];
  const txn = async ({ success }) => {
    durations.push(300 + (success.length * 10_000) / bytesPerMs);
    return { succeeded: true, responses: success };
  };
  const clock = { now: () => durations.reduce((sum, ms) => sum + ms, 0) };
  const saved = { value: "v".repeat(10_000), version: 1, createRevision: 2, lease: 0n };
  const keys = Array.from({ length: 400 }, (_, n) => ({ ...saved, key: `k${n}` }));
  assert.equal((await restore({ clock, txn }, keys, { overwrite: false, leases: new Map() })).keys, 400);
  return durations;
}

test("a restore's transactions fit in the default timeout on a slow link", async () => {
  for (const rate of [10, 25, 125]) assert.ok(Math.max(...(await durationsAt(rate))) < 2_500);
});

test("a restore soon sends full transactions on a fast link", async () => {
  assert.ok((await durationsAt(100_000)).length <= 12);
});
