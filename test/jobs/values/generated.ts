/** Generates values with the types that are kept, and with parts that look like the library's markers. */
import * as fc from "fast-check";
import { Box, Money, Payment, Wrapper } from "./classes.ts";

const KEYS = [
  "a",
  "b",
  "0",
  "7",
  "",
  "é",
  "__proto__",
  "toJSON",
  "notStored",
  "types",
  "$quorate.text",
  "$quorate.escaped",
  "$quorate.types",
];
const TEXTS = [
  "+",
  "1970-01-01T00:00:00.000Z",
  " \t\r",
  "NaN",
  "devalue:[]",
  "quorate.enc:1:a:b:c",
  "\0",
  "\ud800",
  "\u00a0",
];

const bytes = fc.uint8Array({ maxLength: 9 });
const jsonLeaf = fc.oneof(
  fc.constantFrom(null, true, false, ...TEXTS),
  fc.string({ unit: "grapheme", maxLength: 4 }),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((number) => number + 0),
);
const typedLeaf = fc.oneof(
  fc.date({ noInvalidDate: true }),
  fc.bigInt(),
  fc.constantFrom(Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY),
  bytes,
  bytes.map((each) => Buffer.from(each)),
  bytes.map((each) => each.buffer),
  fc.int32Array({ maxLength: 3 }),
  fc.string({ maxLength: 4 }).map((message) => Object.assign(new TypeError(message), { code: "E" })),
);

const few = { maxLength: 4 };
const objectOf = (field) => fc.array(fc.tuple(fc.constantFrom(...KEYS), field), few).map(Object.fromEntries);

export const jsonValues = fc.letrec((tie) => ({
  value: fc.oneof({ maxDepth: 3 }, jsonLeaf, fc.array(tie("value"), few), objectOf(tie("value"))),
})).value;

/** @param others gives further values, which may contain `inner` ones */
const valuesWith = (others) =>
  fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      fc.oneof(jsonLeaf, typedLeaf),
      fc.array(fc.option(tie("value"), { nil: undefined }), few),
      objectOf(tie("value")),
      objectOf(tie("value")),
      fc.array(fc.tuple(tie("value"), tie("value")), few).map((entries) => new Map(entries)),
      fc.array(tie("value"), few).map((members) => new Set(members)),
      ...others(tie("value")),
    ),
  })).value;

const registered = (inner) => [
  fc.bigInt().map((cents) => new Money(cents)),
  inner.map((content) => new Box(content)),
  inner.map((each) => new Wrapper(each)),
  inner.map((detail) => Object.assign(new Error("failed"), { detail })),
];

/** Values that come back equal, with the classes of `classes.ts`. */
export const typedValues = valuesWith(registered);

/** Also has getters that are lost, and errors whose cause and inner errors are not enumerable. */
export const valuesWithGetters = valuesWith((inner) => [
  ...registered(inner),
  inner.map((status) => new Payment(status)),
  fc
    .tuple(
      fc.oneof(
        jsonLeaf,
        fc.bigInt().map((cents) => new Money(cents)),
      ),
      fc.string({ maxLength: 4 }),
    )
    .map(([data, message]) => new AggregateError([new Error(message, { cause: { data } })], message, { cause: data })),
]);
