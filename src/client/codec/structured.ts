/**
 * A value that JSON represents exactly is stored as JSON, so the `json()` codec and other programs can read it. Any
 * other value is stored as `devalue:` and devalue's text. That is not JSON, so a JSON reader fails instead of misreading it.
 */

import { DevalueError, defaultStringifyOperations as defaults, parse, type StringifyOptions, stringify } from "devalue";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { type ClassReading, type ClassRegistry } from "../../shared/arguments/classes.ts";
import { describe, isPlainObject, tagOf } from "../../shared/arguments/describe.ts";
import { isZeroInterval } from "../../shared/arguments/survey.ts";
import { hasCode } from "../context/operation-context.ts";
import {
  type Codec,
  checkSchema,
  EXTENDS_JSON,
  parseJson,
  type Schema,
  STRUCTURED_PREFIX,
  text,
  validate,
  WITH_CLASSES,
  withParts,
} from "../kv/codec.ts";
import { MAX_RESULT_BYTES } from "./partial-result.ts";
import { serialize } from "./serialize.ts";
import { applyNote } from "./type-note.ts";

/**
 * Returns a codec for JSON values and for `Date`, `bigint`, `Buffer`, typed arrays, `ArrayBuffer`, `Map`, `Set`,
 * `RegExp`, `URL`, `undefined`, `NaN`, infinities, and repeated or circular references. As in JSON, an instance of any
 * other class arrives as its `toJSON()` or its fields. The codec also reads plain JSON. With a schema, values are
 * validated on both write and read.
 *
 * A view arrives without the rest of a shared buffer. Outside Node, a `Buffer` arrives as a `Uint8Array`. An instance
 * without fields is rejected, and so is a key named `__proto__` in a value that JSON cannot represent. Errors name the
 * path of the rejected value.
 * @throws QuorateError `NOT_JSON`, `INVALID_VALUE`; `INVALID_ARGUMENT` for a function, symbol, promise or error
 */
export function structured<Out, In = Out>(schema?: Schema<In, Out>): Codec<In, Out> {
  checkSchema(schema, "structured");
  const codec: Codec<In, Out> = {
    encode(value) {
      if (schema !== undefined) validate(schema, value, "to be written");
      return encode(value);
    },
    decode(bytes) {
      const value = decode(text.decode(bytes));
      return schema === undefined ? (value as Out) : validate(schema, value, "in the store");
    },
  };
  if (schema !== undefined) return withParts(codec, { format: structured(), schema });
  // Not enumerable: a spread copy may replace `encode`, for example to encrypt.
  return Object.defineProperties(codec, { [EXTENDS_JSON]: { value: true }, [WITH_CLASSES]: { value: withClasses } });
}

function withClasses(reading: ClassReading): Codec<unknown> {
  return { encode: (value) => encode(value, reading.classes), decode: (bytes) => decode(text.decode(bytes), reading) };
}

/** A registered instance is stored as in the default form, so that `fromJSON` gets the same with either. */
function instanceReducer(classes: ClassRegistry): (value: unknown) => unknown {
  return (value) => {
    if (typeof value !== "object" || value === null || classes.find(value) === undefined) return false;
    const stored = serialize(value, { maxBytes: MAX_RESULT_BYTES, classes });
    if ("problem" in stored) throw new TypeError(`${describe(value)} ${stored.problem}`);
    return [stored.json, stored.types.join()];
  };
}

function instanceReviver(reading: ClassReading): (stored: readonly [json: string, types: string]) => unknown {
  return ([json, types]) => applyNote(JSON.parse(json), types.split(",").map(Number), reading);
}

const NodeBuffer = (globalThis as { readonly Buffer?: typeof Buffer }).Buffer;

/** The names of the reducers are part of the stored format. */
const REDUCERS = {
  // devalue would return a Uint8Array, whose `toString()` gives different text.
  Buffer: (value: unknown) => NodeBuffer?.isBuffer(value) === true && new Uint8Array(value),
  toJSON: (value: { readonly toJSON?: unknown } | null) =>
    typeof value?.toJSON === "function" && !isBuiltIn(value) && [value.toJSON("")],
};

const REVIVERS = {
  Buffer(bytes: unknown) {
    if (!(bytes instanceof Uint8Array)) throw new TypeError("a Buffer has no bytes");
    return NodeBuffer?.from(bytes.buffer, bytes.byteOffset, bytes.length) ?? bytes;
  },
  toJSON: ([value]: readonly unknown[]) => value,
};

const OPTIONS: StringifyOptions = {
  operations: {
    // devalue would store a view's whole buffer, which can hold unrelated data such as Node's allocation pool.
    viewInfo(view: ArrayBufferView) {
      const { buffer } = new Uint8Array(view.buffer, view.byteOffset, view.byteLength).slice();
      return { ...defaults.viewInfo(view), buffer, byteOffset: 0, bufferByteLength: view.byteLength };
    },
    // An instance without fields keeps its state elsewhere, so devalue's refusal stands.
    shapeOf(value: object) {
      const keys = Object.keys(value);
      if (Object.getPrototypeOf(value) === null) return { kind: "null-proto", keys };
      const hasOnlyFields =
        isPlainObject(value) || (tagOf(value) === "Object" && (keys.length > 0 || isZeroInterval(value)));
      return hasOnlyFields ? { kind: "plain", keys } : { kind: "not-plain" };
    },
  },
};

/** Whether devalue stores this type itself, although it has a `toJSON` method. */
function isBuiltIn(value: object): boolean {
  return /^(Date|URL|BigInt|Temporal\..*)$/.test(tagOf(value));
}

function encode(value: unknown, classes?: ClassRegistry): string {
  try {
    if (isExactJson(value, new Set(), classes)) return JSON.stringify(value);
    const reducers = classes === undefined ? REDUCERS : { instance: instanceReducer(classes), ...REDUCERS };
    return STRUCTURED_PREFIX + stringify(value, reducers, OPTIONS);
  } catch (error) {
    // Getters and `toJSON` can throw, and deep nesting overflows the stack.
    let why = isError(error) ? error.message : describe(error);
    if (error instanceof DevalueError) {
      const part = why.includes("__proto__") ? 'an object with the key "__proto__"' : describe(error.value);
      why = error.path === "" ? part : `${part} at ${error.path}`;
    }
    throw invalidArgument(`structured codec: the value cannot be stored (${why}): give plain data`);
  }
}

function decode(stored: string, reading?: ClassReading): unknown {
  if (!stored.startsWith(STRUCTURED_PREFIX)) return parseJson(stored);
  try {
    const revivers = reading === undefined ? REVIVERS : { instance: instanceReviver(reading), ...REVIVERS };
    return parse(stored.slice(STRUCTURED_PREFIX.length), revivers);
  } catch (cause) {
    if (hasCode(cause, "CLASS_NOT_REGISTERED", "INVALID_VALUE")) throw cause;
    const why = isError(cause) ? cause.message : describe(cause);
    const message = `the value was not written by the structured codec (${why}): read it with the codec that wrote it`;
    throw new QuorateError("INVALID_VALUE", GrpcStatus.invalidArgument, message, { cause });
  }
}

/** Whether a JSON round trip returns an equal value. */
function isExactJson(value: unknown, seen: Set<object>, classes?: ClassRegistry): boolean {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return true;
  if (typeof value !== "object") return Number.isFinite(value) && !Object.is(value, -0);
  if (seen.has(value) || !(Array.isArray(value) || isPlainObject(value))) return false;
  if (classes?.find(value) !== undefined) return false;
  seen.add(value);
  for (const inner of Array.isArray(value) ? value : Object.values(value))
    if (!isExactJson(inner, seen, classes)) return false;
  return true;
}
