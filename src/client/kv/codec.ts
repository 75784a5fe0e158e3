/**
 * Codecs that convert values to and from bytes: raw bytes, text, JSON, and JSON validated by a schema.
 *
 * @example
 * ```ts
 * const users = q.kv.namespace("users/").of(json(UserSchema)); // zod, valibot, arktype, …: any Standard Schema
 * const user = (await users.get("ada"))?.value;
 * ```
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { ClassReading } from "../../shared/arguments/classes.ts";
import { parseStored, stringifyExact } from "../../shared/arguments/json.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteString, byteStringOfText, bytesOf, isShortAscii, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { callDecode, callEncode, handleIfPromise } from "./codec-calls.ts";
import { malformed, notJson, notText } from "./errors.ts";

/** An encoded value. Strings are stored as UTF-8. */
export type Encoded = string | Uint8Array;

/**
 * Encodes and decodes stored values.
 * @typeParam In the type of values written
 * @typeParam Out the type of values read
 */
export interface Codec<In, Out = In> {
  encode(value: In): Encoded;
  decode(bytes: Uint8Array): Out;
}

/** The subset of Standard Schema v1 (https://standardschema.dev) that `json` uses. Validation must be synchronous. */
export interface Schema<In, Out = In> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Out> | Promise<SchemaResult<Out>>;
    readonly types?: { readonly input: In; readonly output: Out } | undefined;
  };
}

/** The result of validation: the parsed value, or a list of issues. */
export type SchemaResult<Out> =
  { readonly value: Out; readonly issues?: undefined } | { readonly issues: readonly SchemaIssue[] };

/** A validation error and its path within the value. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Maps a JSON codec's `decode` function to an equivalent that takes a string, which avoids converting ASCII to bytes
 * and back.
 */
const textDecoders = new WeakMap<object, (value: string) => unknown>();

/** Returns a codec's `decode` function for JSON text, which `decodeWith` can call without converting to bytes. */
export function textDecoder<Out>(decodeText: (value: string) => Out): (bytes: Uint8Array) => Out {
  const decode = (value: Uint8Array): Out => decodeText(jsonTextOf(value));
  textDecoders.set(decode, decodeText);
  return decode;
}

function jsonTextOf(value: Encoded): string {
  try {
    return typeof value === "string" ? value : decoder.decode(value);
  } catch (error) {
    throw notJson(error);
  }
}

/** Starts the output of `structured()` for a value that is not plain JSON. */
export const STRUCTURED_PREFIX = "devalue:";
/**
 * Marks a codec whose output, unless it starts with `STRUCTURED_PREFIX`, is the value's JSON. It is a global symbol because
 * `quorate worker` and its handlers can load different copies of the package.
 */
export const EXTENDS_JSON: unique symbol = Symbol.for("quorate.extendsJson");

/** The method of `structured()` that returns the same codec with a client's classes. A global symbol, like `EXTENDS_JSON`. */
export const WITH_CLASSES: unique symbol = Symbol.for("quorate.withClasses");

/** Returns the codec for the values of a task. Any other codec than `structured()` handles instances itself. */
export function withClasses(codec: Codec<unknown>, reading: ClassReading): Codec<unknown> {
  return (codec as { [WITH_CLASSES]?(reading: ClassReading): Codec<unknown> })[WITH_CLASSES]?.(reading) ?? codec;
}

/** Marks `json()` without a schema. A global symbol, like `EXTENDS_JSON`. */
export const PLAIN_JSON: unique symbol = Symbol.for("quorate.plainJson");

/** A global symbol, like `EXTENDS_JSON`. */
const PARTS = Symbol.for("quorate.codecParts");

/** What a codec from `json(schema)` or `structured(schema)` consists of. */
export interface CodecParts {
  /** The same codec without the schema. */
  readonly format: Codec<unknown>;
  readonly schema: Schema<unknown>;
}

/** Records the parts of a built-in codec. A spread copy does not have them, because it may replace a method. */
export function withParts<C extends object>(codec: C, parts: CodecParts): C {
  return Object.defineProperty(codec, PARTS, { value: parts });
}

/** Returns the parts of a codec from `json(schema)` or `structured(schema)`, or undefined for any other codec. */
export function partsOf(codec: object): CodecParts | undefined {
  return (codec as { readonly [PARTS]?: CodecParts })[PARTS];
}

/** A codec for raw bytes. */
export const bytes: Codec<Uint8Array> = {
  encode: (value) => value,
  decode: (value) => value,
};

/**
 * A codec for UTF-8 strings.
 * @throws QuorateError `NOT_TEXT` when decoding invalid UTF-8
 */
export const text: Codec<string> = {
  encode: (value) => value,
  decode(value) {
    try {
      return decoder.decode(value);
    } catch {
      throw notText();
    }
  },
};

/** The default codec: writes strings or bytes, and reads strings. */
export const plain: Codec<Encoded, string> = { encode: (value) => value, decode: (value) => text.decode(value) };

/**
 * Returns a JSON codec. With a schema, values are validated on both write and read.
 * @throws QuorateError `NOT_JSON`, `INVALID_VALUE`; `INVALID_ARGUMENT` for values that JSON cannot represent
 */
export function json<Out, In = Out>(schema?: Schema<In, Out>): Codec<In, Out> {
  checkSchema(schema, "json");
  const checked = (read: unknown): Out =>
    schema === undefined ? (read as Out) : validate(schema, read, "in the store");
  const decode = textDecoder((value) => checked(parseJson(value)));
  const encode = (value: In): string => {
    if (schema !== undefined) validate(schema, value, "to be written");
    return stringifyExact(value, "json codec", "value");
  };
  if (schema !== undefined) return withParts({ encode, decode }, { format: json(), schema });
  return Object.defineProperty({ encode, decode }, PLAIN_JSON, { value: true });
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function checkSchema(schema: unknown, call: string): void {
  if (schema !== undefined) is.objectWith("a Standard Schema (zod, valibot, ...)", "~standard")(schema, call, "schema");
}

/** @throws QuorateError `NOT_JSON` */
export function parseJson(value: Encoded): unknown {
  const source = jsonTextOf(value);
  try {
    return parseStored(source);
  } catch (error) {
    throw notJson(error);
  }
}

/** @throws QuorateError `INVALID_VALUE` */
export function validate<Out>(schema: Schema<unknown, Out>, value: unknown, where: string): Out {
  const result = schema["~standard"].validate(value);
  if (handleIfPromise(result)) {
    throw invalidArgument(
      `the ${schema["~standard"].vendor} schema validates asynchronously: use a synchronous schema`,
    );
  }
  if (result.issues === undefined) return result.value;
  const issues = result.issues.map(({ message, path = [] }) => {
    const at = path.map((step) => String(typeof step === "object" ? step.key : step)).join(".");
    return at === "" ? message : `${at}: ${message}`;
  });
  throw new QuorateError(
    "INVALID_VALUE",
    GrpcStatus.invalidArgument,
    `the value ${where} does not match the schema: ${issues.join("; ")}`,
    { cause: result.issues },
  );
}

/**
 * Converts text or bytes to the store's byte string.
 * @throws QuorateError `INVALID_ARGUMENT` for any other value
 */
export function byteStringOf(value: Encoded, description: string): ByteString {
  if (typeof value === "string") return byteStringOfText(is.text(value, "text encoding", description));
  if (value instanceof Uint8Array) return byteString(value);
  throw invalidArgument(
    `${description} is of type ${typeof value}: pass a string or a Uint8Array, or use a codec (kv.of(json()))`,
  );
}

/** Encodes a value with a codec, and returns it as a byte string for the store. */
export function encodeWith<In>(codec: Codec<In, unknown>, value: In): ByteString {
  return byteStringOf(callEncode(codec, value), "a value");
}

export function decodeWith<Out>(codec: Codec<never, Out>, value: ByteString): Out {
  const decodeText = textDecoders.get((codec as { readonly decode: object }).decode);
  if (decodeText !== undefined && isShortAscii(value)) return decodeText(value) as Out;
  return callDecode(codec, bytesOf(value));
}

/** @throws QuorateError `MALFORMED` */
export function decodeJson(key: ByteString, value: ByteString): unknown {
  try {
    return JSON.parse(textOf(value)) as unknown;
  } catch (error) {
    throw malformed(`the value at ${key}`, error);
  }
}
