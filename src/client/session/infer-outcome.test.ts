import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeyValue, RangeRequest } from "../../shared/wire/kv.ts";
import { deleteOp, isAbsent, isCreatedAt, putOp } from "../kv/requests.ts";
import { inferOutcome } from "./infer-outcome.ts";

const TXN_REVISION = 50;

/** Returns a fake read function over `keys`, each of which maps to [createRevision, modRevision]. */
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
  [
    "a put was applied if its key has the transaction's revision",
    claim,
    { c: [TXN_REVISION, TXN_REVISION], m: [20, 20] },
    true,
  ],
  ["a put was not applied if its key has an earlier revision", claim, { c: [49, 49], m: [20, 20] }, false],
  ["the outcome of a put is unknown if its key has a later revision", claim, { c: [51, 51], m: [20, 20] }, null],
  ["the outcome of a put is unknown if its key is missing", claim, { m: [20, 20] }, null],
  ["a write was not applied if a compared key was recreated before the transaction", claim, { m: [30, 30] }, false],
  ["a delete was not applied if its key predates the transaction and still exists", settle, { m: [20, 20] }, false],
  ["the outcome of a delete is unknown if its key was created after the transaction", settle, { m: [60, 60] }, null],
  ["a write without conditions was applied", { compare: [], success: [deleteOp("m")], failure: [] }, {}, true],
  [
    "a write that requires an empty range was not applied if the range has an older key",
    { ...settle, compare: [isAbsent("a", "b")] },
    { ab: [3, 3] },
    false,
  ],
  [
    "the outcome of a write that requires an empty range is unknown if the range has only newer keys",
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
