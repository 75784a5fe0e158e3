import assert from "node:assert/strict";
import { test } from "node:test";
import type { RangeRequest } from "../../shared/wire/kv.ts";
import { codeOf, Driver } from "./testing/driver.ts";

/** Creates a store with revisions 2 to 6. The key versions are a:1, b:2, c:1 and d:1. */
function filled(): Driver {
  const driver = new Driver();
  driver.put("a", "3");
  driver.put("b", "2");
  driver.put("c", "1");
  driver.put("b", "4");
  driver.put("d", "0");
  return driver;
}

test("an empty store is at revision 1 and uncompacted; the first write creates revision 2", () => {
  const driver = new Driver();
  assert.deepEqual([driver.keyspace.revision, driver.keyspace.compactRevision], [1, -1]);
  driver.put("a");
  assert.equal(driver.keyspace.revision, 2);
  assert.deepEqual(driver.range({}).count, 1);
});

test("rangeEnd selects a single key, a half-open range, an unbounded range or an empty range", () => {
  const driver = filled();
  const table: [Partial<RangeRequest>, string[]][] = [
    [{ key: "b", rangeEnd: "" }, ["b"]],
    [{ key: "bb", rangeEnd: "" }, []],
    [{ key: "a", rangeEnd: "c" }, ["a", "b"]],
    [{ key: "b", rangeEnd: "\0" }, ["b", "c", "d"]],
    [{ key: "\0", rangeEnd: "\0" }, ["a", "b", "c", "d"]],
    [{ key: "c", rangeEnd: "c" }, []],
    [{ key: "c", rangeEnd: "a" }, []],
    [{ key: "e", rangeEnd: "\0" }, []],
  ];
  for (const [request, keys] of table) {
    assert.deepEqual(driver.keys(request), keys);
    assert.equal(driver.range(request).count, keys.length);
    assert.deepEqual(driver.range({ ...request, countOnly: true }), {
      kvs: [],
      more: false,
      count: keys.length,
      keysOnly: false,
    });
    assert.equal(driver.range({ ...request, countOnly: true, revision: 6 }).count, keys.length);
  }
});

test("the count field ignores the limit and the revision filters, and the more flag reports whether the limit cut off keys that pass the filters", () => {
  const driver = filled();
  const table: [Partial<RangeRequest>, string[], boolean, number][] = [
    [{ limit: 2 }, ["a", "b"], true, 4],
    [{ limit: 4 }, ["a", "b", "c", "d"], false, 4],
    [{ limit: 9 }, ["a", "b", "c", "d"], false, 4],
    [{ limit: -1 }, ["a", "b", "c", "d"], false, 4],
    [{ limit: 2, revision: 3 }, ["a", "b"], false, 2],
    [{ limit: 1, revision: 3 }, ["a"], true, 2],
    [{ minModRevision: 4 }, ["b", "c", "d"], false, 4],
    [{ maxModRevision: 4 }, ["a", "c"], false, 4],
    [{ minModRevision: 4, maxModRevision: 5 }, ["b", "c"], false, 4],
    [{ minCreateRevision: 3, maxCreateRevision: 4 }, ["b", "c"], false, 4],
    [{ minModRevision: 4, limit: 2 }, ["b", "c"], true, 4],
    [{ minModRevision: 4, limit: 3 }, ["b", "c", "d"], false, 4],
    [{ key: "a", rangeEnd: "", minModRevision: 9 }, [], false, 1],
    [{ limit: 1, countOnly: true }, [], false, 4],
  ];
  for (const [request, keys, more, count] of table) {
    const result = driver.range(request);
    assert.deepEqual([result.kvs.map(({ key }) => key), result.more, result.count], [keys, more, count]);
  }
});

test("a range is sorted by any sort target and order; without an order, only the first limit + 1 keys are sorted, ascending", () => {
  const driver = filled();
  const table: [Partial<RangeRequest>, string[]][] = [
    [{ sortOrder: 0, sortTarget: 0 }, ["a", "b", "c", "d"]],
    [{ sortOrder: 1, sortTarget: 0 }, ["a", "b", "c", "d"]],
    [{ sortOrder: 2, sortTarget: 0 }, ["d", "c", "b", "a"]],
    [{ sortOrder: 2, sortTarget: 0, limit: 1 }, ["d"]],
    [{ sortOrder: 2, sortTarget: 0, limit: 2, revision: 4 }, ["c", "b"]],
    [{ sortOrder: 2, sortTarget: 1, limit: 1 }, ["b"]],
    [{ sortOrder: 1, sortTarget: 2 }, ["a", "b", "c", "d"]],
    [{ sortOrder: 2, sortTarget: 2 }, ["d", "c", "b", "a"]],
    [{ sortOrder: 1, sortTarget: 3 }, ["a", "c", "b", "d"]],
    [{ sortOrder: 2, sortTarget: 3, limit: 2 }, ["d", "b"]],
    [{ sortOrder: 1, sortTarget: 4 }, ["d", "c", "a", "b"]],
    [{ sortOrder: 2, sortTarget: 4 }, ["b", "a", "c", "d"]],
    [{ sortOrder: 0, sortTarget: 4 }, ["d", "c", "a", "b"]],
    [{ sortOrder: 0, sortTarget: 4, limit: 1 }, ["a"]],
    [{ sortOrder: 0, sortTarget: 4, limit: 2 }, ["c", "a"]],
    [{ sortOrder: 1, sortTarget: 4, limit: 1 }, ["d"]],
  ];
  for (const [request, keys] of table) assert.deepEqual(driver.keys(request), keys, JSON.stringify(request));
  assert.deepEqual(driver.range({ sortOrder: 2, limit: 1 }).count, 4);
});

test("revision 0 or less reads the current state; the compacted revision is readable, older and future ones are not", () => {
  const driver = filled();
  assert.deepEqual(driver.get("b", 0)?.value, "4");
  assert.deepEqual(driver.get("b", -7)?.value, "4");
  assert.deepEqual(driver.get("b", 4)?.value, "2");
  assert.deepEqual(driver.keys({ revision: 1 }), []);
  driver.compact(4);
  assert.deepEqual(driver.get("b", 4)?.value, "2");
  assert.equal(
    codeOf(() => driver.get("b", 3)),
    "COMPACTED",
  );
  assert.equal(
    codeOf(() => driver.range({ revision: 3, countOnly: true })),
    "COMPACTED",
  );
  assert.equal(
    codeOf(() => driver.range({ revision: 7 })),
    "FUTURE_REVISION",
  );
});

test("a limited range at an old revision returns that revision's keys and count, regardless of later changes", () => {
  const driver = new Driver();
  const names = Array.from({ length: 50 }, (_, n) => `k${String(n).padStart(2, "0")}`);
  for (const name of names) driver.put(name);
  const { revision } = driver.keyspace;
  const check = (): void => {
    for (const sortOrder of [1, 2]) {
      const expected = sortOrder === 1 ? names : names.toReversed();
      const page = driver.range({ key: "k", rangeEnd: "l", revision, limit: 7, sortOrder });
      assert.deepEqual([page.kvs.map(({ key }) => key), page.more, page.count], [expected.slice(0, 7), true, 50]);
    }
    assert.equal(driver.range({ key: "k1", rangeEnd: "k3", revision, countOnly: true }).count, 20);
  };
  // Cover both paths of `countAt`: first with fewer changes than keys, then with more.
  driver.delete("k10", { rangeEnd: "k12" });
  driver.put("k10");
  driver.put("k10");
  driver.put("k155");
  driver.put("other");
  check();
  for (let n = 0; n < 100; n++) driver.put(`k${n}new`);
  check();
  driver.delete("k", { rangeEnd: "l" });
  check();
  driver.compact(revision);
  while (driver.keyspace.sweep(10));
  check();
});

test("a keysOnly range sets keysOnly in its result, and can still be sorted by value", () => {
  const driver = filled();
  assert.equal(driver.range({ keysOnly: true }).keysOnly, true);
  assert.deepEqual(driver.keys({ keysOnly: true, sortTarget: 4, sortOrder: 1 }), ["d", "c", "a", "b"]);
});

test("keys and values may hold any bytes", () => {
  const driver = new Driver();
  for (const key of ["\xff\xff", "\0", "\x80", "\0\0", "~"]) driver.put(key, `${key}\0\xff`);
  assert.deepEqual(driver.keys(), ["\0", "\0\0", "~", "\x80", "\xff\xff"]);
  assert.deepEqual(driver.get("\x80")?.value, "\x80\0\xff");
});
