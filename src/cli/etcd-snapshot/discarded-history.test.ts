import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { command } from "../../server/state-machine/testing/arbitraries.ts";
import { bytesOf, codeOf, Driver } from "../../server/state-machine/testing/driver.ts";
import { exportKeyspace } from "./export-keyspace.ts";
import { importKeyspace } from "./import-keyspace.ts";
import { fileOf, imported, put, readerOf, snapshotWith, tombstone } from "./testing/files.ts";

function withoutHistory(file: Buffer, maxBytes = 2 ** 30) {
  const options = { sha256: Buffer.alloc(32), maxBytes, keepValues: true, keepHistory: false };
  return importKeyspace({ buckets: () => readerOf(file).buckets() }, options).keyspace;
}

function bumped(keyspace) {
  new Driver(keyspace).apply({ type: "bumpRevision", revision: keyspace.revision + 1 });
  return [bytesOf(keyspace.freeze()), keyspace.liveBytes, keyspace.historyBytes, keyspace.keyCount];
}

const value = "v".repeat(1_000);
const backlog = Array.from({ length: 50 }, (_, i) => put(2 + i, 0, { key: `k${i}`, value }));

test("after a revision bump, the state is the same whether or not the import kept the history", async () => {
  await fc.assert(
    fc.property(fc.array(command, { maxLength: 60, size: "max" }), (all) => {
      const driver = new Driver();
      for (const one of all) codeOf(() => driver.apply(one));
      const file = fileOf(exportKeyspace(driver.keyspace, new Map()), 512);
      assert.deepEqual(bumped(withoutHistory(file)), bumped(imported(file).keyspace));
    }),
  );
});

test("overwritten versions need no memory", () => {
  const key = Array.from({ length: 500 }, (_, i) => put(2 + i, 0, { key: "a", value: `${value}${i}` }));
  assert.equal(new Driver(withoutHistory(snapshotWith({ key }), 2_000)).get("a").value, `${value}499`);
});

test("the values of a drained queue need no memory", () => {
  const key = [...backlog, ...backlog.slice(1).map((_, i) => tombstone(52, i, `k${i}`))];
  const keyspace = withoutHistory(snapshotWith({ key }), 10_000);
  assert.deepEqual([keyspace.revision, keyspace.keyCount, new Driver(keyspace).get("k49").value], [52, 1, value]);
});

test("too much live data and a gap in the history are refused", () => {
  assert.throws(() => withoutHistory(snapshotWith({ key: backlog }), 10_000), /the 10000 bytes.*delete keys/);
  assert.throws(() => withoutHistory(snapshotWith({ key: backlog.toSpliced(9, 1) })), /changes are missing/);
});
