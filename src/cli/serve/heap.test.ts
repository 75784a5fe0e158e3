import assert from "node:assert/strict";
import { test } from "node:test";
import { oldSpaceMib } from "./heap.ts";

test("the heap stays below the memory limit, even in small containers", () => {
  assert.deepEqual(
    [128, 256, 512, 8192].map((mib) => oldSpaceMib(mib * 1024 ** 2)),
    [64, 96, 288, 6144],
  );
});
