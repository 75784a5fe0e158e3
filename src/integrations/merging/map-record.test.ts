import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { COUNTER_RECORD } from "./counter-record.ts";
import { decodeVersion, parseKey, versionOf } from "./layout.ts";
import { MAP_RECORD } from "./map-record.ts";

const writer = fc.constantFrom("a", "b", "10", "9");
const number = fc.integer({ min: 1, max: 3 });
/** Includes different values under one tag, as a cloned process writes them. */
const mapRecord = fc
  .record({
    numbers: fc.array(fc.tuple(writer, number)),
    values: fc.array(fc.record({ writer, number, bytes: fc.constantFrom("", "x", "\n\xff\0") })),
  })
  .map(({ numbers, values }) => {
    const writers = new Map(numbers);
    const record = { writers, values: values.filter((value) => value.number <= (writers.get(value.writer) ?? 0)) };
    return MAP_RECORD.merge(record, record);
  });
const counterRecord = fc.record({ number, total: fc.bigInt() });

for (const [name, format, record] of [
  ["a map's", MAP_RECORD, mapRecord],
  ["a counter's", COUNTER_RECORD, counterRecord],
] as const) {
  const merge = (a, b) => format.merge(a, b);
  const encode = (each) => format.encode(each);
  const decode = (stored) => format.decode(stored);

  test(`${name} records merge to the same bytes in any order, and any number of times`, async () => {
    await fc.assert(
      fc.property(record, record, record, (a, b, c) => {
        assert.equal(encode(merge(a, b)), encode(merge(b, a)));
        assert.equal(encode(merge(merge(a, b), c)), encode(merge(a, merge(b, c))));
        assert.equal(encode(merge(merge(a, b), b)), encode(merge(a, b)));
      }),
      { seed: 1, numRuns: 500 },
    );
  });

  test(`${name} record is decoded whole, or not at all`, async () => {
    await fc.assert(
      fc.property(record, fc.nat(), (each, cut) => {
        const stored = encode(each);
        assert.equal(encode(decode(stored)), stored);
        assert.equal(decode(stored.slice(0, cut % stored.length)), null);
        assert.equal(decode(`${stored}x`), null);
        assert.equal(decode(stored.replace('"v":1', '"v":2')), null);
      }),
      { seed: 1, numRuns: 200 },
    );
  });
}

test("version 1 of the stored format stays readable", () => {
  const value = '{"v":1,"writers":[["a",2],["b",1]],"values":[["b",1,1],["a",2,2]]}\n455';
  const key = "map/prices//tea\u0000P4iWT24i9-r5oYu9fgQtMv.70";
  assert.equal(versionOf("map/prices//tea", value).key, key);
  assert.deepEqual(parseKey(key), { path: "map/prices//tea", bytes: value.length });
  assert.deepEqual(decodeVersion(MAP_RECORD, { key, value }), {
    writers: new Map([
      ["a", 2],
      ["b", 1],
    ]),
    values: [
      { writer: "b", number: 1, bytes: "4" },
      { writer: "a", number: 2, bytes: "55" },
    ],
  });
  assert.equal(decodeVersion(MAP_RECORD, { key, value: value.replace("455", "456") }), null);
  assert.deepEqual(COUNTER_RECORD.decode('{"v":1,"number":3,"total":"-12"}'), { number: 3, total: -12n });
});
