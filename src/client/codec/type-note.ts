/**
 * The note that says which parts of a JSON value stand for other types (`docs/internals/markers.md`).
 *
 * A note is a list of pairs: how many values to pass over, in the order of the JSON text, and the type of the next one.
 * In text, it follows the JSON as whitespace. Every JSON parser ignores it there, `JSON.stringify` never writes it, and
 * a process that rewrites the JSON without knowing of notes cannot leave an outdated one.
 *
 * Registered classes and lost getters need names, which are in an appendix:
 *
 *     0, classes          only if it names a class, so that a reader that knows no appendix fails
 *     passed, type …
 *     passed, appendix    passes over all remaining values, so that such a reader never gets here
 *     length, code units  of a JSON list of labels: the name of a class, or a list of lost properties
 *     distance, label …   from the last labelled value; 0 adds a label that applies before that value's earlier ones
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { type ClassReading, withLostMembers } from "../../shared/arguments/classes.ts";
import { describe } from "../../shared/arguments/describe.ts";
import { byteString, bytesOf } from "../../shared/wire/byte-string.ts";

/** A type is stored as its index, so this list may only grow at its end. */
const TYPES = [
  "Date",
  "bigint",
  "number",
  "undefined",
  "Map",
  "Set",
  "Error",
  "Buffer",
  "Uint8Array",
  "ArrayBuffer",
  "notStored",
  "roundedInteger",
  "DataView",
  "Int8Array",
  "Uint8ClampedArray",
  "Int16Array",
  "Uint16Array",
  "Int32Array",
  "Uint32Array",
  "Float16Array",
  "Float32Array",
  "Float64Array",
  "BigInt64Array",
  "BigUint64Array",
  "classes",
  "appendix",
] as const;

export type TypeName = (typeof TYPES)[number];
export type TypeNote = readonly number[];

/** What the reader of a value brings to it. */
export interface Reading extends ClassReading {
  readonly onLostRead?: OnLostRead | undefined;
}

/** Ends a handler's run before the read of a lost property throws, so that no `catch` block can start a step. */
export type OnLostRead = (error: QuorateError) => void;

type Label = string | readonly string[];

export const NO_TYPES: TypeNote = [];
const END_OF_NUMBER = "\r";
const ERROR_CLASSES = [EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];
const NodeBuffer = (globalThis as { readonly Buffer?: typeof Buffer }).Buffer;

export function codeOf(type: TypeName): number {
  return TYPES.indexOf(type);
}

/** Writes each number in binary, with a space for 0 and a tab for 1, and ends it with a carriage return. */
export function noteText(types: TypeNote): string {
  let text = "";
  for (const number of types) {
    let digits = END_OF_NUMBER;
    for (let rest = number; rest > 0; rest >>>= 1) digits = (rest & 1 ? "\t" : " ") + digits;
    text += digits;
  }
  return text;
}

export function hasNote(text: string): boolean {
  return text.endsWith(END_OF_NUMBER);
}

/** Separates JSON text from its note. */
export function splitNote(text: string): readonly [json: string, types: TypeNote] {
  if (!hasNote(text)) return [text, NO_TYPES];
  const json = text.trimEnd();
  const types: number[] = [];
  for (let at = json.length, number = 0; at < text.length; at++) {
    if (text[at] === END_OF_NUMBER) types.push(number);
    number = text[at] === END_OF_NUMBER ? 0 : number * 2 + Number(text[at] === "\t");
  }
  return [json, types];
}

/** Builds a note while a value is walked in the order of its JSON text. */
export class NoteWriter {
  readonly #types: number[] = [];
  readonly #labelled: number[] = [];
  /** The index of each label, by its JSON. */
  #labels: Map<string, number> | undefined;
  #hasClasses = false;
  /** The numbers of values since the last one with a type, and since the last one with a label. */
  #passed = 0;
  #distance = 0;

  /** Counts a value that JSON represents. */
  pass(): void {
    this.#passed += 1;
    this.#distance += 1;
  }

  /** Counts a value of another type, and returns its JSON. */
  typed<Json>(type: TypeName, json: Json): Json {
    this.#types.push(this.#passed, codeOf(type));
    this.#passed = 0;
    this.#distance += 1;
    return json;
  }

  /** Says that the next value is the JSON of a registered class. */
  instance(name: string): void {
    this.#hasClasses = true;
    this.#label(name);
  }

  /** Says that the next value lacks these properties. */
  lost(names: readonly string[]): void {
    if (names.length > 0) this.#label(names);
  }

  finish(): TypeNote {
    if (this.#labels === undefined) return this.#types;
    const text = `[${[...this.#labels.keys()].join()}]`;
    const units = Array.from({ length: text.length }, (_, at) => text.charCodeAt(at));
    const head = this.#hasClasses ? [0, codeOf("classes")] : [];
    return head.concat(this.#types, this.#passed, codeOf("appendix"), units.length, units, this.#labelled);
  }

  #label(label: Label): void {
    const [labels, text] = [(this.#labels ??= new Map<string, number>()), JSON.stringify(label)];
    const index = labels.get(text) ?? labels.size;
    labels.set(text, index);
    this.#labelled.push(this.#distance, index);
    this.#distance = 0;
  }
}

/** Separates a note's pairs of types from its appendix. */
function partsOf(note: TypeNote): { types: TypeNote; labels: readonly Label[]; labelled: TypeNote } {
  const [start, appendix] = [note[1] === codeOf("classes") ? 2 : 0, codeOf("appendix")];
  let end = start;
  while (end < note.length && note[end + 1] !== appendix) end += 2;
  if (end >= note.length) return { types: note, labels: [], labelled: NO_TYPES };
  const textEnd = end + 3 + (note[end + 2] ?? 0);
  const text = note.slice(end + 3, textEnd).reduce((all, unit) => all + String.fromCharCode(unit), "");
  return { types: note.slice(start, end), labels: JSON.parse(text), labelled: note.slice(textEnd) };
}

/** Returns the names of the registered classes in a value. */
export function classesIn(note: TypeNote): readonly string[] {
  return partsOf(note).labels.filter((label) => typeof label === "string");
}

/**
 * Gives parsed JSON its types. It modifies `json`.
 * @throws QuorateError `CLASS_NOT_REGISTERED`; `INVALID_VALUE` if the note does not fit; `INVALID_ARGUMENT` for an integer
 * that would be rounded
 */
export function applyNote(json: unknown, note: TypeNote, reading: Reading): unknown {
  if (note.length === 0) return json;
  try {
    const { types, labels, labelled } = partsOf(note);
    const onRead = failOnRead(reading);
    let [at, toPass] = [0, types[0] ?? -1];
    let [labelAt, toLabel] = [0, labelled[0] ?? -1];
    const withLabels = (stored: unknown, first: number, end: number): unknown => {
      let value = stored;
      for (let each = end - 1; each > first; each -= 2) {
        const label = labels[labelled[each] as number] as Label;
        if (typeof label === "string")
          value = reading.classes.revive(label, value, reading.description, reading.isLenient);
        else if (typeof value === "object" && value !== null) value = withLostMembers(value, label, stored, onRead);
      }
      return value;
    };
    const visit = (value: unknown): unknown => {
      const isNoted = toPass-- === 0;
      const type = isNoted ? TYPES[types[at + 1] ?? -1] : undefined;
      if (isNoted) toPass = types[(at += 2)] ?? -1;
      const firstLabel = labelAt;
      while (toLabel === 0) toLabel = labelled[(labelAt += 2)] ?? -1;
      const endOfLabels = labelAt;
      toLabel -= 1;
      if (typeof value === "object" && value !== null) {
        const parts = value as Record<string, unknown>;
        for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
          if (at >= types.length && labelAt >= labelled.length) break;
          parts[key] = visit(parts[key]);
        }
      }
      if (isNoted) value = revive(type, value);
      return endOfLabels === firstLabel ? value : withLabels(value, firstLabel, endOfLabels);
    };
    return visit(json);
  } catch (cause) {
    if (cause instanceof QuorateError) throw cause;
    const message = "a stored value has a type that this release or runtime lacks, or is damaged: upgrade this client";
    throw new QuorateError("INVALID_VALUE", GrpcStatus.invalidArgument, message, { cause });
  }
}

/** Returns what a read of a lost property calls. */
export function failOnRead({ description, onLostRead }: Omit<Reading, "classes">): (name: string) => never {
  return (name) => {
    const message =
      `the property ${describe(name)} in ${description} was not stored, because it is a getter, a member of a subclass, ` +
      "or a part that an error does not keep; return plain data, include it in the class's toJSON(), or register the class " +
      "with the client option classes and a toJSON that has all of its state";
    const error = new QuorateError("RESULT_NOT_STORED", GrpcStatus.dataLoss, message);
    onLostRead?.(error);
    throw error;
  };
}

function revive(type: TypeName | undefined, json: unknown): unknown {
  switch (type) {
    case "Date":
      return new Date((json as string | null) ?? Number.NaN);
    case "bigint":
      return BigInt(json as string);
    case "number":
      return Number(json);
    case "undefined":
      return undefined;
    case "Map":
      return new Map(json as [unknown, unknown][]);
    case "Set":
      return new Set(json as unknown[]);
    case "Error":
      return errorOf(json as Error);
    case "notStored":
      return json;
    case "roundedInteger":
      throw invalidArgument(
        "the input from SQL has an integer that JavaScript would round: pass it as a string, for example with id::text",
      );
    case "classes":
    case "appendix":
    case undefined:
      throw new TypeError("unknown type");
    default:
      return viewOf(type, bytesOf(atob(json as string)));
  }
}

function errorOf({ name, message, ...fields }: Error): Error {
  const error = new (ERROR_CLASSES.find((each) => each.name === name) ?? Error)(message);
  if (error.name !== name) Object.defineProperty(error, "name", { value: name, writable: true, configurable: true });
  return Object.defineProperties(error, Object.getOwnPropertyDescriptors(fields));
}

function viewOf(type: TypeName, bytes: Uint8Array): unknown {
  if (type === "ArrayBuffer") return bytes.buffer;
  if (type === "Buffer") return NodeBuffer?.from(bytes.buffer) ?? bytes;
  return new (Reflect.get(globalThis, type) as Uint8ArrayConstructor)(bytes.buffer);
}

/** Returns the type of binary data, and its bytes in base64. A view is stored without the rest of its buffer. */
export function encodeBytes(value: ArrayBufferView | ArrayBuffer): readonly [TypeName, string] {
  if (!ArrayBuffer.isView(value)) return ["ArrayBuffer", btoa(byteString(new Uint8Array(value)))];
  const tag = Reflect.get(value, Symbol.toStringTag) as TypeName;
  const bytes = new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return [NodeBuffer?.isBuffer(value) ? "Buffer" : tag, btoa(byteString(bytes))];
}
