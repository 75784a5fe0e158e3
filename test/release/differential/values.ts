/** Edge-case arguments, each paired with the ordinary argument that the caller intended. */
import fc from "fast-check";

export interface Edge {
  /** Creates the argument. It is a function because iterators can be used only once. */
  readonly given: () => unknown;
  /** The ordinary argument. A release handled `given` correctly if it treats both alike. */
  readonly meant: () => unknown;
  readonly label: string;
}

/** Generates all edge cases of one kind of argument. */
export type Kind = fc.Arbitrary<readonly Edge[]>;

/** If `meant` is omitted, the intended argument is `given` itself. */
function edge(given: unknown, ...meant: readonly [] | readonly [unknown]): Edge {
  return { given: () => given, meant: () => (meant.length === 0 ? given : meant[0]), label: fc.stringify(given) };
}

const ABSENT = [edge(undefined), edge(null, undefined)];
/** The falsy results of `condition && value`, where the value is an object or a function. */
const FALSY = [false, 0, ""].map((given) => edge(given, undefined));
const DAY_MS = 86_400_000;

/**
 * Returns other representations of a number: environment variables are strings, and database drivers return BigInts.
 */
function spellingsOf(n: number): Edge[] {
  return [n, String(n), ` ${n}\n`, BigInt(n)].map((given) => edge(given, n));
}

export function count(min: number, max: number): Kind {
  const extremes = [edge(min - 0.5, min), edge(Infinity, 1_000)];
  return fc.integer({ min, max }).map((n) => [...spellingsOf(n), ...ABSENT, edge(n - 0.5, n), ...extremes]);
}

/**
 * Edge cases of a duration, including one that has already elapsed (`dueAt - Date.now()`) and values that mean "never".
 */
export function milliseconds(min: number, max: number): Kind {
  const never = [Infinity, Number.MAX_SAFE_INTEGER, Number.MAX_VALUE].map((ms) => edge(ms, 20 * DAY_MS));
  return fc
    .integer({ min, max })
    .map((ms) => [...spellingsOf(ms), ...ABSENT, ...never, edge(ms + 0.25, ms), edge(0), edge(-ms, 0), edge("0", 0)]);
}

export const flag: Kind = fc.constant([
  ...ABSENT,
  ...[true, 1, "true", "1"].map((given) => edge(given, true)),
  ...[0, "", "false", "0"].map((given) => edge(given, false)),
]);

export const falsy: Kind = fc.constant([...ABSENT, ...FALSY]);

export const oneOf = (...choices: (string | number | boolean)[]): Kind =>
  fc.constant([...ABSENT, ...choices.map((given) => edge(given))]);

/** Edge cases of a string argument. They include numbers, because database IDs are often numeric. */
export const text: Kind = fc
  .tuple(fc.string({ unit: "grapheme", minLength: 1, maxLength: 5 }), fc.integer({ min: 1, max: 999 }))
  .map(([word, n]) => [...ABSENT, edge(word), edge(""), edge(n, String(n)), edge(BigInt(n), String(n))]);

/**
 * The edge cases of `text`, plus an Error object and a string that was truncated in the middle of an emoji. Use only
 * for calls that do not depend on the damaged character.
 */
export const remark: Kind = text.map((edges) => [...edges, edge("cut \ud83d"), edge(new Error("why"), "Error: why")]);

export function list(items: readonly unknown[]): Kind {
  const iterator = { given: () => items.values(), meant: () => items, label: "an iterator" };
  return fc.constant([
    ...ABSENT,
    ...FALSY,
    edge(items),
    edge([]),
    edge(new Set(items), items),
    iterator,
    edge(items[0], [items[0]]),
  ]);
}

/**
 * The arguments that a method receives in place of its options when it is used as a callback of `Array.map` or
 * `process.on`.
 */
export const noOptions: Kind = fc
  .nat(100)
  .map((index) => [
    ...ABSENT,
    ...[0, index, false, "SIGTERM", { traceId: index }].map((given) => edge(given, undefined)),
  ]);

/** Options objects that were written for a different call, and that the caller expects this call to ignore. */
export const sharedOptions: Kind = fc.constant(
  [{ timeoutMs: 30_000 }, { attempts: 5 }, { retry: { attempts: 5 } }, { name: "a", description: "b" }].map((given) =>
    edge(given, undefined),
  ),
);

class Row {
  id = 1;
  save(): void {}
}

/**
 * Values whose data survives JSON serialization, although their type may change and function, symbol or undefined
 * properties are dropped.
 */
const PRESERVED: readonly unknown[] = [
  Buffer.from("ab"),
  Uint8Array.of(1, 2),
  [1, undefined],
  new Date(0),
  new Row(),
  { id: 1, onDone: () => undefined, tag: Symbol("a"), none: undefined },
  "cut \ud83d",
  -0,
  2 ** 64,
];

/** Values whose contents are lost in JSON serialization. */
const EMPTIED: readonly unknown[] = [
  Number.NaN,
  Infinity,
  new Set([1]),
  new Map([[1, 2]]),
  new Error("a"),
  new Date(Number.NaN),
  new ArrayBuffer(1),
  new Response("a"),
  /a/,
  () => 1,
  undefined,
];

/** Generates each value on its own, and nested inside generated documents. */
function placed(values: readonly unknown[]): Kind {
  return fc
    .tuple(...values.map(() => fc.jsonValue({ maxDepth: 1 })))
    .map((others) =>
      others.flatMap((other, at) => [
        edge(values[at]),
        edge({ other, value: values[at] }),
        edge([other, [values[at]]]),
      ]),
    );
}

export const input: Kind = placed(PRESERVED);

export const result: Kind = placed([...PRESERVED, ...EMPTIED]);
