import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { z } from "zod";
import { decodeWith, encodeWith, json } from "../kv/codec.ts";
import { structured } from "./structured.ts";

const codec = structured();
const roundTrip = (value) => decodeWith(codec, encodeWith(codec, value));

test("values that JSON changes or loses arrive unchanged, alone and nested", () => {
  for (const value of [
    new Date(1),
    -(2n ** 70n),
    Buffer.from("é"),
    Buffer.alloc(0),
    Uint8Array.of(1, 2),
    Float64Array.of(1, 2, 3).subarray(1, 2),
    new DataView(Uint8Array.of(1, 2, 3).buffer, 1),
    Uint8Array.of(1).buffer,
    new Map([[new Date(2), new Set([1n])]]),
    /a/gu,
    new URL("https://example.com/a"),
    undefined,
    Number.NaN,
    -0,
    { constructor: new Date(3), prototype: 1n, "a.b": undefined },
    [new Date(4), "\ud83d", { "\udc00": "😀" }],
  ]) {
    assert.deepEqual(roundTrip(value), value);
    assert.deepEqual(roundTrip({ list: [value] }), { list: [value] });
  }
});

test("Temporal's values keep their class and their content", () => {
  const time = Temporal.ZonedDateTime.from("2030-01-31T20:30:00.000000001[America/New_York]");
  for (const value of [time, time.toInstant(), time.toPlainDate(), time.toPlainTime(), Temporal.Duration.from("P1M")]) {
    // They have no fields, so `deepEqual` would accept any two of a class.
    const [arrived] = roundTrip([value]) as [object];
    assert.deepEqual([arrived.constructor, JSON.stringify(arrived)], [value.constructor, JSON.stringify(value)]);
  }
});

test("random values arrive unchanged", async () => {
  const options = { withDate: true, withBigInt: true, withMap: true, withSet: true, withTypedArray: true };
  const key = fc.string().filter((name) => name !== "__proto__");
  const values = fc.anything({ ...options, withSparseArray: true, key });
  await fc.assert(fc.property(values, (value) => assert.deepEqual(roundTrip(value), value)));
});

test("repeated and circular references keep their identity", () => {
  const shared = { n: 1 };
  const value = { a: shared, b: shared };
  const copy = roundTrip(value);
  assert.equal(copy.a, copy.b);
  value.self = value;
  const circular = roundTrip(value);
  assert.equal(circular.self, circular);
});

test("only a view's own bytes are stored, not the rest of its buffer", () => {
  const pool = Buffer.alloc(8_192, "s");
  for (const view of [pool.subarray(3, 6), new Uint8Array(pool.buffer, 3, 3), new Uint16Array(pool.buffer, 2, 3)]) {
    assert.ok(codec.encode(view).length < 100);
    assert.equal(roundTrip(view).buffer.byteLength, view.byteLength);
  }
});

test("plain JSON is stored as JSON, and json() refuses any other value instead of misreading it", () => {
  const value = { list: [1, "devalue:", null], ["__proto__"]: { polluted: true } };
  assert.equal(codec.encode(value), JSON.stringify(value));
  assert.deepEqual(decodeWith(codec, encodeWith(json(), value)), value);
  assert.throws(() => decodeWith(json(), encodeWith(codec, { at: new Date(0) })), { code: "NOT_JSON" });
});

test("an instance arrives as its toJSON() or its fields, and values of another realm are recognized", () => {
  class Order {
    at = new Date(0);
    price = { toJSON: () => "1.50" };
  }
  assert.deepEqual(roundTrip(new Order()), { at: new Date(0), price: "1.50" });
  const foreign = runInNewContext("({ at: new Date(0), ids: new Set([1]), bytes: Uint8Array.of(1) })");
  assert.deepEqual(roundTrip(foreign), { at: new Date(0), ids: new Set([1]), bytes: Uint8Array.of(1) });
});

test("a value that would lose its contents is rejected with its path", () => {
  class Hidden {
    #n = 1;
    get n() {
      return this.#n;
    }
  }
  for (const part of [() => 1, Symbol("s"), Promise.resolve(), new Error("e"), new WeakMap(), new Hidden()]) {
    assert.throws(() => codec.encode({ list: [part] }), { code: "INVALID_ARGUMENT", message: / at \.list\[0\]/ });
  }
  assert.throws(() => codec.encode({ ["__proto__"]: 1n }), { code: "INVALID_ARGUMENT", message: /"__proto__"/ });
});

test("damaged or hostile text is rejected and changes no prototype", () => {
  for (const stored of ["", "[", '[{"__proto__":1},{"polluted":2},true]', '[["Buffer",1],4e9]', '[["Nothing"]]']) {
    assert.throws(() => decodeWith(codec, `devalue:${stored}`), { code: "INVALID_VALUE" });
  }
  assert.equal({}.polluted, undefined);
});

test("a schema validates on write and on read", () => {
  const dated = structured(z.object({ at: z.date() }));
  assert.deepEqual(decodeWith(dated, encodeWith(dated, { at: new Date(0) })), { at: new Date(0) });
  assert.throws(() => dated.encode({ at: "today" }), { code: "INVALID_VALUE" });
  assert.throws(() => decodeWith(dated, '{"at":"today"}'), { code: "INVALID_VALUE" });
});
