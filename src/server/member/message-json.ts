/**
 * Converts etcd API messages to and from protobuf's JSON mapping: bytes are base64, 64-bit integers are strings, and
 * empty fields are omitted.
 *
 * The protobuf library's conversion is not enough, for two reasons. On runtimes without native base64 for byte arrays,
 * it takes 0.2 s per MiB. It also receives numbers from `JSON.parse`, which rounds above 2^53, and lease IDs are
 * larger.
 */
import {
  type DescField,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  type Message,
  ScalarType,
} from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";

/** Larger messages are converted one field at a time. */
const SMALL_MESSAGE_BYTES = 16 * 1024;

/**
 * Encodes a message as JSON with the field names of its .proto file. Maps, floats and `optional` are not supported,
 * because etcd's API does not use them.
 */
export function messageToJson(schema: DescMessage, message: Message): string {
  return writerOf(schema)(message);
}

/**
 * Generates the JSON of an encoded message lazily. The elements of a repeated field must be adjacent, as our encoders
 * write them.
 */
export function* jsonParts(schema: DescMessage, bytes: Uint8Array): Generator<string> {
  if (bytes.length <= SMALL_MESSAGE_BYTES) return yield messageToJson(schema, fromBinary(schema, bytes));
  const reader = new BinaryReader(bytes);
  const bracket = (field: DescField | undefined, text: string): string => (field?.fieldKind === "list" ? text : "");
  let previous: DescField | undefined;
  yield "{";
  while (reader.pos < reader.len) {
    const start = reader.pos;
    const [number, wireType] = reader.tag();
    const field = schema.fields.find((candidate) => candidate.number === number);
    const content = field?.message === undefined ? reader.skip(wireType) : reader.bytes();
    if (field === undefined) continue;
    if (previous !== undefined) yield field === previous ? "," : `${bracket(previous, "]")},`;
    if (field !== previous) yield `"${field.name}":${bracket(field, "[")}`;
    previous = field;
    if (field.message === undefined) yield scalarsJson(field, bytes.subarray(start, reader.pos));
    else yield* jsonParts(field.message, content);
  }
  yield `${bracket(previous, "]")}}`;
}

/**
 * Returns the JSON value of one encoded field, or its comma-separated values if it is packed. A scalar in a oneof is
 * not supported, because no response has one.
 */
function scalarsJson(field: DescField, encoded: Uint8Array): string {
  const values: Values = fromBinary(field.parent, encoded);
  return [values[field.localName]].flat().map(valueWriter(field)).join(",");
}

/**
 * Parses a message from JSON, ignoring unknown fields.
 * @throws Error if the text is not valid JSON or does not match the schema
 */
export function messageFromJson<D extends DescMessage>(schema: D, text: string): ReturnType<typeof fromJson<D>> {
  return fromJson(schema, dropUnknownFields(schema, JSON.parse(text, reviveLargeInteger)) as JsonValue);
}

/**
 * Removes unknown fields. The library's option for this also ignores unknown enum values, so a comparison with a
 * misspelled `result` would become a test for equality.
 */
function dropUnknownFields(schema: DescMessage, json: unknown): unknown {
  if (json === null || typeof json !== "object" || Array.isArray(json)) return json;
  const fields = Object.entries(json).flatMap(([name, value]) => {
    const field = schema.fields.find((candidate) => candidate.name === name || candidate.jsonName === name);
    return field === undefined ? [] : [[name, validateField(field, value)]];
  });
  return Object.fromEntries(fields);
}

/**
 * Validates a field's value, because the library decodes almost any string as base64. Invalid base64 is usually a key
 * that the client forgot to encode.
 */
function validateField(field: DescField, value: unknown): unknown {
  if (Array.isArray(value)) return value.map((element) => validateField(field, element));
  if (field.message !== undefined) return dropUnknownFields(field.message, value);
  if (field.scalar === ScalarType.BYTES && typeof value === "string" && !isBase64(value)) {
    const start = JSON.stringify(value.slice(0, 40));
    throw new Error(`"${field.name}" must be padded base64, got ${start}: encode it, even if it is text`);
  }
  return value;
}

/** Returns true if the text is valid base64. Line breaks are allowed, because many encoders insert them. */
function isBase64(text: string): boolean {
  const digits = text.replace(/[\r\n]/g, "");
  return digits.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(digits);
}

type Write = (value: unknown) => string;

/** Caches one writer per schema, so that each schema is inspected only once. */
const writers = new Map<DescMessage, Write>();

function writerOf(schema: DescMessage): Write {
  const cached = writers.get(schema);
  if (cached !== undefined) return cached;
  let fields: readonly ((message: Values) => string)[] = [];
  const write: Write = (message) => {
    let text = "";
    for (const field of fields) text += field(message as Values);
    return text === "" ? "{}" : `{${text.slice(1)}}`;
  };
  // Cache the writer before building those of its fields, because message types can be recursive.
  writers.set(schema, write);
  fields = schema.fields.map(fieldWriter);
  return write;
}

type Values = Readonly<Record<string, unknown>>;

/**
 * Returns a function that writes a comma, the field's name and its value, or nothing if the field is unset or empty.
 */
function fieldWriter(field: DescField): (message: Values) => string {
  const { localName, oneof, fieldKind } = field;
  const name = `,"${field.name}":`;
  const write = valueWriter(field);
  if (oneof !== undefined) {
    return (message) => {
      const chosen = message[oneof.localName] as { readonly case?: string; readonly value?: unknown };
      return chosen.case === localName ? name + write(chosen.value) : "";
    };
  }
  if (fieldKind === "list") {
    return (message) => {
      const values = message[localName] as readonly unknown[];
      return values.length === 0 ? "" : `${name}[${values.map(write).join(",")}]`;
    };
  }
  if (fieldKind === "scalar" && field.scalar === ScalarType.BYTES) {
    return (message) => ((message[localName] as Uint8Array).length === 0 ? "" : name + write(message[localName]));
  }
  return (message) => (message[localName] ? name + write(message[localName]) : "");
}

function valueWriter(field: DescField): Write {
  if (field.message !== undefined) return writerOf(field.message);
  const names = field.enum?.value;
  if (names !== undefined) return (value) => JSON.stringify(names[value as number]?.name ?? value);
  if (field.scalar === ScalarType.BYTES) return (value) => `"${base64(value as Uint8Array)}"`;
  return (value) => (typeof value === "bigint" ? `"${value}"` : JSON.stringify(value));
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}

/** A `JSON.parse` reviver that returns a bigint for integers that a `number` would round. */
function reviveLargeInteger(_name: string, value: unknown, context?: { readonly source?: string }): unknown {
  const isRounded = typeof value === "number" && !Number.isSafeInteger(value);
  return isRounded && /^-?\d+$/.test(context?.source ?? "") ? BigInt(context?.source ?? 0) : value;
}
