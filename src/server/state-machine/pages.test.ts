import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { RangeRequest, RangeResult, ResponseHeader } from "../../shared/wire/kv.ts";
import { encodeRangeResponse } from "../../shared/wire/kv-codec.ts";
import { NO_RANGE } from "../../shared/wire/request-codec.ts";
import { codeOf, Driver, plain } from "./testing/driver.ts";

const NO_HEADER: ResponseHeader = { clusterId: 0n, memberId: 0n, revision: 0, raftTerm: 0 };
const ALL: RangeRequest = { ...NO_RANGE, key: "\0", rangeEnd: "\0" };

function filled(): Driver {
  const driver = new Driver();
  for (let i = 0; i < 100; i++) driver.put(`k${String(i).padStart(3, "0")}`, "v".repeat(i));
  return driver;
}

function whole(pages: readonly RangeResult[]): unknown {
  const last = pages.at(-1);
  return { kvs: pages.flatMap(({ kvs }) => kvs.map(plain)), more: last?.more, count: last?.count };
}

test("the concatenated pages equal the range at the starting revision, despite writes between pages", async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 20_000 }),
      fc.constantFrom(0, 1, 7, 99, 100, 101),
      fc.constantFrom(0, 50, 101),
      fc.boolean(),
      (maxBytes, limit, revision, keysOnly) => {
        const driver = filled();
        const request = { ...ALL, limit, revision, keysOnly };
        const { kvs, more, count } = driver.range(request);
        const pages: RangeResult[] = [];
        for (const page of driver.keyspace.pages(request, maxBytes)) {
          pages.push(page);
          driver.put("k050", "changed");
          driver.put(`k${String(pages.length * 7).padStart(3, "0")}x`);
          driver.delete("k099");
        }
        assert.deepEqual(whole(pages), { kvs: kvs.map(plain), more, count });
        for (const page of pages.slice(0, -1)) {
          assert.deepEqual([page.more, page.count, page.keysOnly], [false, 0, keysOnly]);
          const bytes = page.kvs.reduce((sum, kv) => sum + kv.key.length + (keysOnly ? 0 : kv.value.length), 0);
          assert.ok(page.kvs.length === 1 || bytes <= maxBytes);
        }
      },
    ),
    { numRuns: 60 },
  );
});

test("encoded pages stay within maxBytes and are close to full", () => {
  const driver = new Driver();
  for (let i = 0; i < 50; i++) driver.put(`k${i}`, "v".repeat(1000));
  const sizes = [...driver.keyspace.pages(ALL, 10_000)].map((page) => encodeRangeResponse(NO_HEADER, page).length);
  assert.ok(Math.max(...sizes) <= 10_000, sizes.join(", "));
  assert.ok(sizes.length <= 6, sizes.join(", "));
});

test("a single key, a count-only request and an empty range each produce one page", () => {
  const driver = filled();
  for (const request of [
    { ...ALL, key: "k001", rangeEnd: "" },
    { ...ALL, countOnly: true },
    { ...ALL, key: "x" },
  ]) {
    const pages = [...driver.keyspace.pages(request, 10)];
    assert.deepEqual(pages, [driver.range(request)]);
  }
});

test("unsupported requests are rejected immediately; compacting past a stream's revision fails the stream", () => {
  const driver = filled();
  const open = (request: Partial<RangeRequest>): unknown => driver.keyspace.pages({ ...ALL, ...request }, 100);
  assert.equal(
    codeOf(() => open({ sortOrder: 2 })),
    "UNIMPLEMENTED",
  );
  assert.equal(
    codeOf(() => open({ sortTarget: 1, sortOrder: 1 })),
    "UNIMPLEMENTED",
  );
  assert.equal(
    codeOf(() => open({ minModRevision: 1 })),
    "UNIMPLEMENTED",
  );
  assert.equal(
    codeOf(() => open({ sortOrder: 1 })),
    "ok",
  );
  assert.equal(
    codeOf(() => open({ revision: 102 })),
    "FUTURE_REVISION",
  );
  const pages = driver.keyspace.pages(ALL, 100);
  pages.next();
  driver.put("x");
  driver.compact(102);
  assert.throws(() => pages.next(), { code: "COMPACTED" });
  assert.equal(
    codeOf(() => open({ revision: 101 })),
    "COMPACTED",
  );
});

test("a request with a sort target but no sort order returns the same keys in pages as in a single range", () => {
  const { keyspace } = filled();
  for (const sortTarget of [1, 2, 3, 4]) {
    const request = { ...ALL, sortTarget };
    const pages = [...keyspace.pages(request, 100)];
    assert.ok(pages.length > 1);
    assert.deepEqual({ ...pages.at(-1), kvs: pages.flatMap(({ kvs }) => kvs) }, keyspace.range(request));
  }
});
