/** An integer from another language keeps its digits, is refused, or causes a warning. */
import "../../support/seeded-properties.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { parseJson } from "../../../src/client/kv/codec.ts";
import { parseJsonExactly } from "../../../src/shared/arguments/exact-json.ts";
import { parseExact } from "../../../src/shared/arguments/json.ts";
import { decodeBody } from "../../../src/transactions/http/wire.ts";

const ENTRANCES = [
  parseExact,
  (text) => decodeBody(Buffer.from(text)),
  (text) => parseJsonExactly(text, "input", { warn: (message) => assert.fail(message), refusal: Error }),
];
const RUNS = { numRuns: 2_000 };

test("a 64-bit integer is refused exactly if it would be written back with other digits", async () => {
  // A double holds an ID whose low bits are zero, such as the first snowflake ID of a millisecond.
  const property = fc.property(fc.bigInt(-(2n ** 63n), 2n ** 64n), fc.bigInt(0n, 22n), (bits, zeros) => {
    for (const id of [(bits >> zeros) << zeros, bits >> zeros, Number(bits)]) {
      const text = `{"ids":["${bits}",${id}]}`;
      for (const parse of ENTRANCES) {
        if (String(Number(id)) === String(id)) assert.equal(JSON.stringify(parse(text)), text);
        else assert.throws(() => parse(text), /write it as a string/);
      }
    }
  });
  await fc.assert(property, RUNS);
  assert.throws(() => parseExact("9007199254740993.0"), RangeError);
});

test("a float is accepted in every notation", async () => {
  const floats = fc.oneof(
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.double({ min: 1e15, max: 1e22, noNaN: true }),
  );
  const property = fc.property(floats, (value) => {
    const java = value.toExponential(17).replace(/e\+?/, "E");
    const text = `[${value}, ${value.toExponential()}, ${java}, ${value.toFixed(1)}, ${value.toFixed(6)}]`;
    assert.deepEqual(parseExact(text), JSON.parse(text));
  });
  await fc.assert(property, RUNS);
  const others =
    "[1.9400994884341944E25, 1000000000000000000000, 1152921504606847000.0, -0, 0.12345678901234567890123]";
  assert.deepEqual(parseExact(others), JSON.parse(others));
});

test("a value that it is too late to refuse is read with a warning", (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  assert.equal(parseJson(String(2 ** 60)), 2 ** 60);
  assert.equal(mock.callCount(), 0);
  assert.equal(parseJson(String(2n ** 60n)), 2 ** 60);
  assert.match(String(mock.calls[0].arguments[0]), /1152921504606846976.* 1152921504606847000/);
});
