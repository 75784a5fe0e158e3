/** Copies thrown values between processes. A structured clone would drop an error's name, code and other properties. */

import { inspect } from "node:util";
import { SnoozeError } from "../../client/context/snooze.ts";
import { UnavailableError } from "../../client/context/unavailable.ts";
import { isError, QuorateError } from "../../errors.ts";
import { ClassRegistry } from "../../shared/arguments/classes.ts";
import { scalarJsonOf } from "../../shared/arguments/error-filters.ts";
import { NonRetryableError } from "../../work/handlers/non-retryable.ts";
import { instanceOf, restore, type Substitute } from "./replicas.ts";
import { isClonedWhole, type Portable, portable } from "./values.ts";

export type Packed =
  | Portable<Substitute | { readonly error: Packed }>
  | {
      readonly className: string | undefined;
      readonly properties: readonly (readonly [name: string, value: Packed, enumerable: boolean])[];
      readonly errors: readonly Packed[] | undefined;
      /** The global symbols that decide what follows a failure, such as a snooze. */
      readonly marks: readonly (readonly [key: string, value: unknown])[];
    };

const CLASSES = new Map<string, abstract new (...args: never) => Error>(
  Object.entries({
    QuorateError,
    NonRetryableError,
    UnavailableError,
    SnoozeError,
    AggregateError,
    TypeError,
    RangeError,
    SyntaxError,
    ReferenceError,
    URIError,
    EvalError,
  }),
);
const MAX_DEPTH = 8;
const NO_CLASSES = new ClassRegistry();

/** Never throws. A value that the copy of a step's error would not keep becomes its description. */
export function pack(thrown: unknown, classes: ClassRegistry = NO_CLASSES, ancestors: readonly unknown[] = []): Packed {
  try {
    if (!isError(thrown)) {
      return portable(thrown, "the error", (part) =>
        isError(part) ? { error: pack(part, classes, ancestors) } : (instanceOf(part, classes) ?? scalarOf(part)),
      );
    }
    if (ancestors.length === MAX_DEPTH || ancestors.includes(thrown)) return { value: `[${String(thrown)}]` };
    const inner = (value: unknown): Packed => pack(value, classes, [...ancestors, thrown]);
    const own = Object.keys(thrown);
    const names = new Set([
      ...["name", "message", "stack", "code", "cause"].filter((name) => name in thrown),
      ...Object.getOwnPropertyNames(thrown),
    ]);
    if (thrown instanceof AggregateError) names.delete("errors");
    return {
      className: [...CLASSES].find(([, type]) => thrown instanceof type)?.[0],
      properties: [...names].map((name) => [name, inner(read(thrown, name)), own.includes(name)]),
      errors: thrown instanceof AggregateError ? thrown.errors.map(inner) : undefined,
      marks: Object.getOwnPropertySymbols(thrown).flatMap((symbol) => {
        const key = Symbol.keyFor(symbol);
        return key?.startsWith("quorate.") === true ? [[key, read(thrown, symbol)] as const] : [];
      }),
    };
  } catch {
    // Only the class of a property, because the request objects of HTTP clients hold credentials.
    return { value: inspect(thrown, { depth: ancestors.length === 0 ? 0 : -1, customInspect: false }) };
  }
}

function scalarOf(value: object): Substitute | undefined {
  const ready = isClonedWhole(value) ? undefined : scalarJsonOf(value);
  return ready === undefined ? undefined : { ready };
}

function read(error: Error, name: PropertyKey): unknown {
  try {
    return Reflect.get(error, name);
  } catch {
    return "[unreadable]";
  }
}

export function unpack(packed: Packed, classes: ClassRegistry = NO_CLASSES): unknown {
  if ("value" in packed) {
    const substitutes = new Map<unknown, Substitute>();
    for (const [placeholder, kind] of packed.substitutes ?? [])
      substitutes.set(
        placeholder,
        typeof kind === "object" && "error" in kind ? { ready: unpack(kind.error, classes) } : kind,
      );
    return restore({ ...packed, substitutes }, classes);
  }
  const error: Error = Reflect.construct(Error, [], CLASSES.get(packed.className ?? "") ?? Error);
  const define = (name: PropertyKey, value: unknown, enumerable = false): void => {
    Object.defineProperty(error, name, { value, enumerable, writable: true, configurable: true });
  };
  for (const [name, value, enumerable] of packed.properties) define(name, unpack(value, classes), enumerable);
  for (const [key, value] of packed.marks) define(Symbol.for(key), value);
  if (packed.errors !== undefined)
    define(
      "errors",
      packed.errors.map((inner) => unpack(inner, classes)),
    );
  return error;
}
