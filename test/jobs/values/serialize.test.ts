/** The stored form of values, without a store. */

import assert from "node:assert/strict";
import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import pg from "pg";
import { z } from "zod";
import { structured } from "../../../src/client/codec/index.ts";
import { json } from "../../../src/client/kv/codec.ts";
import { ClassRegistry } from "../../../src/shared/arguments/classes.ts";
import { MAX_DEPTH, survey } from "../../../src/shared/arguments/survey.ts";
import { byteStringOfText } from "../../../src/shared/wire/byte-string.ts";
import { valueOf } from "../../../src/work/tasks/format/steps/step-format.ts";
import { TaskCodec } from "../../../src/work/tasks/store/task-codec.ts";
import { Box, classes, Money, Payment, Wrapper } from "./classes.ts";
import { jsonValues, typedValues, valuesWithGetters } from "./generated.ts";

const RUNS = { seed: 1, numRuns: 1_000 };
const registry = new ClassRegistry().add(classes);
const codecOf = (given?) => new TaskCodec("t", given, new Map(), registry);
const encode = (value, given?) => codecOf(given).encodeWhole(value, "it");
const copy = (value, given?) => codecOf(given).revive(valueOf({ value: encode(value, given) }), "it");

test("every value comes back equal, and the survey never overestimates its size", async () => {
  const property = fc.property(typedValues, (value) => {
    assert.deepEqual(copy(value), value);
    assert.ok(!("problem" in survey(value, { maxBytes: encode(value).trimEnd().length, classes: registry })));
  });
  await fc.assert(property, RUNS);
});

/** Describes a value with its classes. `deepEqual` compares neither private fields nor getters. */
function described(value) {
  if (typeof value !== "object" || value === null || value instanceof Date || "byteLength" in value) return value;
  if (value instanceof Money) return ["Money", value.cents];
  if (Symbol.iterator in value) return [value.constructor.name, ...Array.from(value, described)];
  const fields = { ...value };
  if (value instanceof Error) for (const name of ["name", "message", "cause", "errors"]) fields[name] = value[name];
  if (!(value instanceof Payment) && "declined" in value) assert.throws(() => value.declined, /"declined".*classes/);
  const entries = Object.entries(fields).map(([name, field]) => [name, described(field)]);
  return [value instanceof Box, value instanceof Wrapper, "declined" in value, Object.fromEntries(entries)];
}

test("instances, lost getters and inner errors come back in their places, also when they are stored again", async () => {
  const property = fc.property(valuesWithGetters, (value) => {
    assert.deepEqual(described(copy(value)), described(value));
    assert.deepEqual(described(copy(copy(value))), described(value));
  });
  await fc.assert(property, RUNS);
});

test("a lost getter is hidden, can be assigned, and is noted only if the JSON lacks it", () => {
  class Row extends Payment {
    get id() {
      return 7;
    }
    toJSON() {
      return { id: this.id };
    }
  }
  class Seats extends Set {}
  const [payment, row] = copy([new Payment("no funds"), new Row("paid")]);
  assert.deepEqual([payment, row, structuredClone(payment)], [{ status: "no funds" }, { id: 7 }, { ...payment }]);
  assert.throws(() => row.declined, { code: "RESULT_NOT_STORED" });
  payment.declined = true;
  assert.deepEqual(copy(payment), { status: "no funds", declined: true });
  assert.equal(encode(new Seats([1])), encode(new Set([1])));
  assert.equal(encode(new Payment(1), json()), '{"status":1}');
});

test("rows share the accessor of a lost getter, and each reports a read to its own reader", () => {
  const readers: string[] = [];
  const stored = valueOf({ value: encode(new Payment("paid")) });
  const [first, second] = ["first", "second"].map((name) => codecOf().revive(stored, name, () => readers.push(name)));
  assert.deepEqual(...[first, second].map((row) => Object.getOwnPropertyDescriptor(row, "declined")));
  assert.throws(() => new Proxy(second, {}).declined, /"declined" in second/);
  first.declined = false;
  assert.throws(() => second.declined, /"declined" in second/);
  assert.deepEqual(readers, ["second", "second"]);
});

test("structured() keeps registered instances beside its own types", () => {
  const value = { pattern: /a/, none: undefined, box: new Box([new Date(1), new Money(5)]) };
  const got = copy(value, structured());
  assert.deepEqual([got, got.box.content[1].cents], [value, 5n]);
});

test("a subclass of Date is a date only if its JSON is the standard text", () => {
  class Zoned extends Date {
    override toISOString() {
      return "2030-01-31T20:30:00.000-05:00";
    }
  }
  class Stamp extends Date {}
  const at = Date.parse("2030-02-01T01:30:00Z");
  assert.deepEqual(copy([new Zoned(at), new Stamp(at)]), ["2030-01-31T20:30:00.000-05:00", new Date(at)]);
});

test("an interval of pg is kept if it is zero, unlike another instance without fields", () => {
  const interval = pg.types.getTypeParser(1186);
  for (const given of [undefined, json(), structured()]) {
    const row = { none: interval("00:00:00"), week: interval("7 days") };
    const codec = codecOf(given);
    assert.deepEqual(copy(row, given), { none: {}, week: { days: 7 } });
    assert.deepEqual(
      JSON.stringify(codec.revive(JSON.parse(JSON.stringify(codec.storeInput(row, "c", "it"))), "it")),
      JSON.stringify(row),
    );
  }
  class Cents {
    readonly #cents = 0;
    toPostgres() {
      return String(this.#cents);
    }
  }
  assert.throws(() => encode({ price: new Cents() }), /a Cents at \.price/);
});

test("a returned error keeps its cause, errors and issues, without requests, rows and credentials", () => {
  const refused = Object.assign(new Error("refused"), {
    code: "ECONNREFUSED",
    config: { url: "planted" },
    response: { status: 401, headers: { "set-cookie": "planted", "retry-after": "1" }, data: { token: "planted" } },
    row: Object.assign(Object.create({}), { email: "planted" }),
    link: new URL("https://a/?planted"),
    owner: new Box({ password: "planted" }),
  });
  const failure = Object.assign(new TypeError("failed", { cause: new AggregateError([refused]) }), {
    socket: new Socket(),
  });
  assert.doesNotMatch(encode(failure), /planted/);
  const [inner] = copy(failure).cause.errors;
  assert.deepEqual([inner.code, inner.config], ["ECONNREFUSED", undefined]);
  assert.deepEqual(inner.response, { status: 401, headers: { "retry-after": "1" }, data: {} });
  for (const name of ["row", "link", "owner"]) assert.throws(() => inner[name], { code: "RESULT_NOT_STORED" });
  const parsed = z.object({ n: z.bigint().min(2n) }).safeParse({ n: 1n });
  assert.deepEqual(copy(parsed).error.issues, parsed.error.issues);
  const unkept = copy(new Error("failed", { cause: Object.assign(new Map(), { reason: 1 }) }));
  assert.match(inspect(unkept), /this cause was not stored/);
  assert.throws(() => unkept.cause.reason, { code: "RESULT_NOT_STORED" });
  const circular = new Error("again");
  Object.defineProperty(circular, "cause", { value: circular });
  assert.equal(copy(circular).message, "again");
});

test("a returned error with a field that cannot be kept stores neither its request nor its response", () => {
  for (const data of ["planted".repeat(50_000), Buffer.from("planted")]) {
    const failure = Object.assign(new Error("not found"), {
      code: "ERR_BAD_REQUEST",
      status: 404,
      config: { headers: { authorization: "planted" } },
      request: new Socket(),
      response: { status: 404, data, request: new Socket() },
      toJSON: () => ({ url: "planted" }),
    });
    assert.doesNotMatch(encode(failure), /planted/);
    assert.ok(encode(failure).length < 200);
    for (const got of [copy(failure), copy(copy(failure))]) {
      assert.deepEqual({ ...got }, { code: "ERR_BAD_REQUEST" });
      assert.equal(got.status === 404 ? got.response.data : got.message, "not found");
    }
  }
});

test("numbers and maps that are far too large are refused before they are serialized", () => {
  const maxBytes = 100_000;
  const floats = Array.from({ length: 1_000 }, (_, at) => Math.sqrt(at + 2) / 100);
  const pairs = new Map(Array.from({ length: 12_000 }, (_, at) => [at + 1e9, at + 1e9]));
  for (const value of [Array(40).fill(floats), Array.from({ length: 40 }, () => [...floats]), pairs])
    assert.equal(survey(value, { maxBytes }).isTooLarge, true);
  assert.ok(!("problem" in survey(Array(24_000).fill(0.5), { maxBytes })));
  let iterated = 0;
  const endless = Object.assign(new Map(), {
    *[Symbol.iterator]() {
      while (++iterated < 10 * maxBytes) yield ["key", "value"];
    },
  });
  assert.deepEqual([survey(endless, { maxBytes }).isTooLarge, iterated < maxBytes], [true, true]);
});

test("plain JSON is stored as JSON.stringify writes it, and comes back without types", async () => {
  const property = fc.property(jsonValues, (value) => {
    assert.equal(encode({ value }), byteStringOfText(JSON.stringify({ value })));
    assert.deepEqual(copy(value), value);
  });
  await fc.assert(property, RUNS);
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
