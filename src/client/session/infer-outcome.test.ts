import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeyValue, RangeRequest } from "../../shared/wire/kv.ts";
import { deleteOp, isAbsent, isCreatedAt, putOp } from "../kv/requests.ts";
import { inferOutcome } from "./infer-outcome.ts";

const TXN_REVISION = 50;

/** Keys with [created at, modified at]. */
function reader(keys: Readonly<Record<string, readonly [number, number]>>) {
  return async ({ key, rangeEnd }: RangeRequest): Promise<readonly KeyValue[]> =>
    Object.entries(keys)
      .filter(([name]) => (rangeEnd === "" ? name === key : name >= key && name < rangeEnd))
      .map(([name, [createRevision, modRevision]]) => ({
        key: name,
        value: "",
        version: 1,
        lease: 0n,
        createRevision,
        modRevision,
      }));
}

const claim = { compare: [isAbsent("c"), isCreatedAt("m", 20)], success: [putOp("c", "me")], failure: [] };
const settle = { compare: [isCreatedAt("c", 40)], success: [deleteOp("m"), deleteOp("c")], failure: [] };

const cases = [
  ["a claim that is there since then was made", claim, { c: [TXN_REVISION, TXN_REVISION], m: [20, 20] }, true],
  ["another's claim that was there before: it was not", claim, { c: [49, 49], m: [20, 20] }, false],
  ["a claim of later: nobody knows", claim, { c: [51, 51], m: [20, 20] }, null],
  ["no claim any more: nobody knows", claim, { m: [20, 20] }, null],
  ["a message that was made anew before: its condition failed", claim, { m: [30, 30] }, false],
  ["what was to be deleted and is there since before: it was not", settle, { m: [20, 20] }, false],
  ["what was to be deleted came again later: nobody knows", settle, { m: [60, 60] }, null],
  ["no condition can fail", { compare: [], success: [deleteOp("m")], failure: [] }, {}, true],
  [
    "a range that holds what is older was not empty",
    { ...settle, compare: [isAbsent("a", "b")] },
    { ab: [3, 3] },
    false,
  ],
  [
    "a range that holds what is newer says nothing",
    { ...settle, compare: [isAbsent("a", "b")] },
    { ab: [70, 70] },
    null,
  ],
] as const;

for (const [name, request, keys, expected] of cases) {
  test(name, async () => {
    assert.equal(await inferOutcome(request, TXN_REVISION, reader(keys)), expected);
  });
}
