/** The stored form of values, without a store. */
import assert from "node:assert/strict";
import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import fc from "fast-check";
import pg from "pg";
import { structured } from "../../../src/client/codec/index.ts";
import { json } from "../../../src/client/kv/codec.ts";
import { valueOf } from "../../../src/client/work/tasks/format/steps/step-format.ts";
import { TaskCodec } from "../../../src/client/work/tasks/store/task-codec.ts";
import { MAX_DEPTH, survey } from "../../../src/shared/arguments/survey.ts";
import { byteStringOfText } from "../../../src/shared/wire/byte-string.ts";
import { jsonValues, typedValues } from "./generated.ts";

const RUNS = { seed: 1, numRuns: 1_000 };
const codecOf = (given?) => new TaskCodec("t", given, new Map());
const encode = (value, given?) => codecOf(given).encodeWhole(value, "it");
const copy = (value, given?) => codecOf(given).revive(valueOf({ value: encode(value, given) }), "it");

test("every value comes back equal, and the survey never overestimates its size", () => {
  const property = fc.property(typedValues, (value) => {
    assert.deepEqual(copy(value), value);
    assert.ok(!("problem" in survey(value, { maxBytes: encode(value).trimEnd().length })));
  });
  fc.assert(property, RUNS);
});

test("plain JSON is stored as JSON.stringify writes it, and comes back without types", () => {
  const property = fc.property(jsonValues, (value) => {
    assert.equal(encode({ value }), byteStringOfText(JSON.stringify({ value })));
    assert.deepEqual(copy(value), value);
  });
  fc.assert(property, RUNS);
});

test("a JSON parser reads the plain forms", () => {
  const value = [new Date(0), 1n, new Map([["a", 1]]), new Set([2]), Buffer.from("hi"), -Infinity, undefined];
  assert.deepEqual(JSON.parse(encode(value)), [
    "1970-01-01T00:00:00.000Z",
    "1",
    [["a", 1]],
    [2],
    "aGk=",
    "-Infinity",
    null,
  ]);
});

test("an instance is its toJSON() or its fields, whose types are kept", () => {
  class Row {
    at = new Date(1);
    save = () => undefined;
  }
  class Day extends Date {
    override toJSON() {
      return "the first day";
    }
  }
  const value = {
    row: new Row(),
    price: { toJSON: () => ({ cents: 5n }) },
    day: new Day(1),
    url: new URL("http://a/"),
    n: 2n,
  };
  assert.deepEqual(copy(value), {
    row: { at: new Date(1) },
    price: { cents: 5n },
    day: "the first day",
    url: "http://a/",
    n: 2n,
  });
  assert.deepEqual(copy(runInNewContext("({ at: new Date(1), ids: new Set([1]) })")), {
    at: new Date(1),
    ids: new Set([1]),
  });
  assert.deepEqual(copy(Buffer.from("secret pool").subarray(7)), Buffer.from("pool"));
});

for (const [title, given] of [["by default"], ["behind structured()", structured()]] as const) {
  test(`a result of pg keeps its rows, and an error its name, message and code, ${title}`, () => {
    const result = new pg.Result("", new pg.TypeOverrides());
    result.addFields([{ name: "at", dataTypeID: 1184, format: "text" }]);
    result.addRow(result.parseRow(["2020-01-01 00:00:00+00"]));
    assert.deepEqual(copy(result, given).rows, [{ at: new Date("2020-01-01") }]);
    const plain = Object.assign(new RangeError("no"), { code: "E", status: 409 });
    assert.deepEqual(copy(plain, given), plain);
    const fields = { code: "E", config: { token: "secret" }, request: new Socket() };
    const failure = Object.assign(new Error("no"), fields, given ? {} : { toJSON: () => fields.config });
    assert.deepEqual(copy(failure, given), Object.assign(new Error("no"), { code: "E" }));
  });

  test(`a value that cannot be kept is refused with its path, ${title}`, () => {
    const throwing = {
      get a() {
        throw new Error("closed");
      },
    };
    for (const part of [
      new Response(),
      new Socket(),
      new IncomingMessage(new Socket()),
      Promise.resolve(),
      new WeakMap(),
      throwing,
    ]) {
      assert.throws(() => encode({ token: "secret", list: [part] }, given), /at \.list\[0\], which cannot be kept/);
    }
  });
}

test("json() stores plain JSON, and no emptied collection", () => {
  assert.equal(encode([new Date(0), 1n, Number.NaN], json()), '["1970-01-01T00:00:00.000Z","1",null]');
  assert.throws(() => encode({ seats: new Set([1]) }, json()), /a Set at \.seats/);
});

test("a value that is circular, too large or too deep is refused before it is serialized", () => {
  const nest = (depth, wrap) => Array.from({ length: depth }).reduce(wrap, 1n);
  const circular = { list: [] };
  circular.list.push(circular);
  assert.throws(() => encode(circular), /a circular reference at \.list\[0\]/);
  for (const value of [
    new Uint8Array(15 << 20),
    Object.assign([], { length: 4e9 }),
    nest(60, (part) => [part, part]),
  ]) {
    assert.throws(() => encode(value), /has at least \d+ bytes as JSON, limit is 14680064/);
    assert.throws(() => json().encode(value), /has at least \d+ bytes as JSON/);
  }
  assert.equal(copy(new Uint8Array(10 << 20)).length, 10 << 20);
  const deep = nest(MAX_DEPTH, (part) => ({ part }));
  assert.equal(encode(copy(deep)), encode(deep));
  assert.throws(() => encode([deep]), /nested more than 2000 levels/);
});
