import assert from "node:assert/strict";
import test from "node:test";
import { deleteRequest, getRequest, keyRange, putRequest } from "./requests.ts";

test("converts range options into the protocol's key and range end", () => {
  assert.deepEqual(keyRange("a", undefined, {}), { key: "a", rangeEnd: "" });
  assert.deepEqual(keyRange("a", "c", {}), { key: "a", rangeEnd: "c" });
  assert.deepEqual(keyRange("a", undefined, { fromKey: true }), { key: "a", rangeEnd: "\0" });
  assert.deepEqual(keyRange("", undefined, { prefix: true }), { key: "\0", rangeEnd: "\0" });
  assert.deepEqual(keyRange("", undefined, { fromKey: true }), { key: "\0", rangeEnd: "\0" });
});

test("rejects conflicting options, unknown sort options and a put without a value", () => {
  const refusals: readonly (readonly [() => unknown, RegExp])[] = [
    [() => keyRange("a", "b", { prefix: true }), /^range_end and --prefix are mutually exclusive/],
    [
      () => keyRange("a", undefined, { prefix: true, fromKey: true }),
      /^--prefix and --from-key are mutually exclusive/,
    ],
    [() => getRequest("a", undefined, { keysOnly: true, countOnly: true }), /--keys-only and --count-only/],
    [() => getRequest("a", undefined, { printValueOnly: true, keysOnly: true }), /--print-value-only and --keys-only/],
    [() => getRequest("a", undefined, { sortBy: "SIZE" }), /--sort-by "SIZE" is unknown: use KEY, CREATE/],
    [() => getRequest("a", undefined, { order: "up" }), /--order "up" is unknown: use ASCEND, DESCEND/],
    [() => putRequest("a", "v", { ignoreValue: true }), /--ignore-value cannot be used with a value/],
    [() => putRequest("a", "v", { ignoreLease: true, lease: 1n }), /--ignore-lease and --lease/],
    [() => putRequest("a", null, {}), /requires a value/],
    [() => deleteRequest("a", "b", { fromKey: true }), /range_end and --from-key/],
  ];
  for (const [make, message] of refusals) assert.throws(make, { code: "USAGE", message });
});

test("requests no sorting for ascending key order", () => {
  assert.deepEqual(
    [getRequest("a", undefined, {}).sortOrder, getRequest("a", undefined, { order: "descend" }).sortOrder],
    [0, 2],
  );
  assert.equal(getRequest("a", undefined, { sortBy: "VALUE" }).sortOrder, 1);
});
