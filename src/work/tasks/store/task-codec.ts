/**
 * Converts a task's values to and from their stored form: JSON data, or a `Serialized`, which also has a note of its types.
 * A codec's output is wrapped in an envelope (`value-envelope.ts`).
 *
 * Any other value is plain JSON, whatever the type's codec. Clients without the codec can therefore submit tasks, and can
 * retry, schedule and list encoded ones, because they copy the stored form.
 *
 * With `encrypted()`, the text of that form, with its note, is encrypted and wrapped as text. It is empty for `undefined`.
 */

import {
  isSerialized,
  parseStoredText,
  Serialized,
  serialize,
  serializeArgument,
  storedText,
} from "../../../client/codec/serialize.ts";
import { applyNote, codeOf, type OnLostRead, type Reading } from "../../../client/codec/type-note.ts";
import { reasonOf } from "../../../client/context/error-message.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import {
  byteStringOf,
  type Codec,
  EXTENDS_JSON,
  PLAIN_JSON,
  parseJson,
  partsOf,
  STRUCTURED_PREFIX,
  textDecoder,
  withClasses,
} from "../../../client/kv/codec.ts";
import { callDecode, callEncode } from "../../../client/kv/codec-calls.ts";
import { encryptionOf, keyIdOf, notEncrypted } from "../../../client/kv/encryption.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { ClassRegistry } from "../../../shared/arguments/classes.ts";
import { parseWithBigInts, stringifyExact } from "../../../shared/arguments/json.ts";
import { type NotStored, tooLarge, warnNotStored } from "../../../shared/arguments/result.ts";
import { CANNOT_BE_KEPT, type Refusal } from "../../../shared/arguments/survey.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { byteStringOfText, bytesOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { MAX_PAYLOAD_BYTES } from "../../storage/chunks.ts";
import { jobText, withInputTypes } from "../format/task/format.ts";
import { notStoredHead } from "../format/task/large-value.ts";
import { encodeJson, type Job, MAX_VALUE_BYTES } from "../format/task/record.ts";
import type { AnyTaskOptions } from "./options/options.ts";
import { isMissingResult, missingResult, withoutReads } from "./placeholder.ts";
import { TaskCipher } from "./task-cipher.ts";
import {
  BYTES,
  ciphertextOf,
  escapeValue,
  isEncoded,
  isUndecoded,
  leaveUndecoded,
  RESERVED_JSON_PREFIX,
  TEXT,
  unescapeValue,
  type Wrapped,
} from "./value-envelope.ts";

/** An input that is submitted as it is, because it comes from the store. */
export class StoredInput {
  readonly stored: unknown;

  constructor(stored: unknown) {
    this.stored = stored;
  }
}

/** An input whose error is reported later than it was found. */
export class RefusedInput {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}

/**
 * Returns an input from SQL, which is stored as plain JSON whatever the type's codec. Its transaction has committed, so it
 * is too late to refuse an integer that JavaScript would round. That becomes a string whose note fails the task.
 * @throws SyntaxError, QuorateError `INVALID_ARGUMENT`
 */
export function sqlInput(type: string, text: string): StoredInput {
  const input = parseWithBigInts(text);
  warnIfCopied(type, input);
  const { json, types } = serializeArgument(input, "submit", "input", MAX_PAYLOAD_BYTES);
  const rounded = types.map((number, at) => (at % 2 === 0 ? number : codeOf("roundedInteger")));
  return new StoredInput(escaped(new Serialized(json, rounded)));
}

/** The codec of a type's queue. It does not validate, because `storeInput` has already checked the input. */
export const JOB: Codec<Job> = {
  encode: jobText,
  decode: textDecoder((stored) => withInputTypes(parseJson(stored), stored) as Job),
};

/** The codecs that a client's task types were given, by type. */
export type CodecsByType = Map<string, Codec<unknown>>;

/**
 * Moves the schema of `json(schema)` or `structured(schema)` to the `schema` option. The schema describes the input, so it
 * must not refuse results, checkpoints and progress, which the codec also encodes.
 */
export function separateSchema(type: string, options: AnyTaskOptions): AnyTaskOptions {
  const { codec, ...others } = options;
  const parts = codec === undefined ? undefined : partsOf(codec);
  if (parts === undefined) return options;
  const { schema = parts.schema } = options;
  if (parts.schema !== schema) {
    throw invalidArgument(
      `task ${JSON.stringify(type)}: the codec has another schema than the option schema; remove one of them`,
    );
  }
  return { ...others, codec: parts.format, schema };
}

export class TaskCodec {
  readonly cipher: TaskCipher;
  readonly classes: ClassRegistry;
  #isLenient = false;
  readonly #type: string;
  readonly #description: string;
  readonly #given: Codec<unknown> | undefined;
  readonly #codecs: CodecsByType;

  constructor(
    type: string,
    codec: Codec<unknown> | undefined,
    codecs: CodecsByType,
    classes: ClassRegistry = new ClassRegistry(),
  ) {
    this.classes = classes;
    this.#type = type;
    this.#description = `task ${JSON.stringify(type)}`;
    this.#given = codec;
    this.cipher = new TaskCipher(type, codec, codecs);
    this.#codecs = codecs;
    const wouldEndEncryption = encryptionOf(codec) !== (this.cipher.writer ?? this.cipher.encryption);
    if (codec !== undefined && !wouldEndEncryption) codecs.set(type, codec);
  }

  /** The codec that applies before any encryption. */
  get #format(): Codec<unknown> | undefined {
    return this.#given === undefined ? this.cipher.encryption?.format : formatOf(this.#given);
  }

  /** Like `#format`, but `json()` has no envelope, and only leaves out the note. */
  get #codec(): Codec<unknown> | undefined {
    return unlessPlain(this.#format);
  }

  get #isPlain(): boolean {
    return this.#format !== this.#codec;
  }

  /** Returns this or, if it has no codec, an equivalent with the codec that the client has set for the same type. */
  known(): TaskCodec {
    if (this.#given !== undefined) return this;
    return new TaskCodec(this.#type, this.#codecs.get(this.#type), this.#codecs, this.classes);
  }

  /** Returns an equivalent that reads the JSON of an instance whose class this client lacks, for display. */
  lenient(): TaskCodec {
    // Creating a codec makes it the client's for this type, which a reader must not change.
    const registered = this.#codecs.get(this.#type);
    const lenient = new TaskCodec(this.#type, this.#given, this.#codecs, this.classes);
    if (registered !== undefined) this.#codecs.set(this.#type, registered);
    lenient.#isLenient = true;
    return lenient;
  }

  /**
   * Returns the stored form of a message, a reply or an output, which shares no object with `input`.
   * @param isInput see `serializeArgument`
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  storeInput(input: unknown, call: string, name: string, isInput = false): unknown {
    const plain = this.#plainInput(input, call, name, isInput);
    return plain === undefined || plain === null ? plain : this.#encrypt(plain);
  }

  /** Like `storeInput`, but also encrypts an empty input, so that only holders of a key can submit or run the task. */
  storeTaskInput(input: unknown, call: string): unknown {
    if (input instanceof StoredInput) return input.stored;
    if (input instanceof RefusedInput) throw input.error;
    // A client without the codec can submit an input that it has read.
    if (this.#codec === undefined && isUndecoded(input)) return this.#encrypt({ ...input });
    warnIfCopied(this.#type, input);
    return this.#encrypt(this.#plainInput(input, call, "input", true));
  }

  /** Takes an input as it is now, for a later `storeTaskInput`, which throws if it is invalid. */
  takeInput(input: unknown, call: string): StoredInput | RefusedInput {
    try {
      return new StoredInput(this.storeTaskInput(input, call));
    } catch (error) {
      return new RefusedInput(error);
    }
  }

  #encrypt(plain: unknown): unknown {
    const encryption = this.cipher.writer;
    if (encryption === undefined) return plain;
    return { [TEXT]: encryption.encrypt(plain === undefined ? "" : storedText(plain)) };
  }

  /**
   * Returns the form that a value had before its encryption.
   * @throws QuorateError `ENCRYPTION_KEY_MISSING`, `DECRYPTION_FAILED`, `NOT_ENCRYPTED`
   */
  decrypt(stored: unknown, name: string): unknown {
    const ciphertext = ciphertextOf(stored);
    if (ciphertext !== undefined) return parsePlain(this.cipher.decrypt(ciphertext, name));
    if (stored !== undefined && stored !== null && this.cipher.encryption?.allowPlaintext === false) {
      throw notEncrypted(name);
    }
    return stored;
  }

  #plainInput(input: unknown, call: string, name: string, isInput: boolean): unknown {
    if (input === undefined || input === null) return input;
    if (this.#isPlain) return escaped(new Serialized(stringifyExact(input, call, name, MAX_PAYLOAD_BYTES)));
    if (this.#codec === undefined)
      return escaped(serializeArgument(input, call, name, MAX_PAYLOAD_BYTES, this.classes, isInput));
    try {
      return wrap(this.#codec, input, this.classes);
    } catch (error) {
      throw invalidArgument(`${call}: ${name} cannot be encoded: ${reasonOf(error)}`);
    }
  }

  /** Encodes a result or checkpoint, or why it cannot be stored (`../format/task/large-value.ts`). */
  encodeOutput(value: unknown, name: string): ByteString {
    const encoded = this.#encodeOrWarn(value, name, MAX_PAYLOAD_BYTES);
    return typeof encoded === "string" ? encoded : notStoredHead(encoded);
  }

  /** Returns null for a report that cannot be stored. Readers may miss any report, so it is skipped. */
  encodeProgress(value: unknown): ByteString | null {
    const encoded = this.#encodeOrWarn(value, "a progress value", MAX_VALUE_BYTES);
    return typeof encoded === "string" ? encoded : null;
  }

  /** Encodes the result of a step, with `undefined` as an empty string. If it cannot be stored, this stores why. */
  encodeStep(value: unknown, name: string): ByteString {
    if (value === undefined) return "";
    const encoded = this.#encodeWithin(value, MAX_PAYLOAD_BYTES);
    if (typeof encoded === "string") return encoded;
    // Unlike a value that cannot be kept, such as a response that nothing reads, this is hardly intended.
    if (!encoded.problem.includes(CANNOT_BE_KEPT)) warnNotStored(`${this.#description}: ${name}`, encoded);
    return this.encodeNotStored(encoded);
  }

  /** Encodes the JSON result of a step that Quorate computes. The type's codec need only know the application's values. */
  encodeBuiltIn(value: number | object): ByteString {
    return encodeJson(this.#encrypt(new Serialized(JSON.stringify(value))));
  }

  /** Returns the value of a step whose result was not stored. */
  encodeNotStored({ problem }: NotStored): ByteString {
    return encodeJson(this.#encrypt(new Serialized(JSON.stringify({ notStored: problem }), [0, codeOf("notStored")])));
  }

  /**
   * Like `encodeStep`, for a value whose work has not taken effect yet.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  encodeWhole(value: unknown, name: string): ByteString {
    if (value === undefined) return "";
    const encoded = this.#encode(value, MAX_PAYLOAD_BYTES);
    if (typeof encoded !== "string")
      throw invalidArgument(`${name} ${encoded.problem}: return a value that can be stored`);
    return encoded;
  }

  /**
   * Decodes a value for the handler. A worker without a codec refuses an encoded value, because it would store the
   * handler's result as plain JSON. The error is retryable, so the task can reach a worker that has the codec.
   * @throws QuorateError `INVALID_VALUE`, `CLASS_NOT_REGISTERED`
   */
  revive(stored: unknown, name: string, onLostRead?: OnLostRead): unknown {
    stored = this.decrypt(stored, name);
    const reading = this.#reading(name, onLostRead);
    return isEncoded(stored) ? unwrap(this.#codec, stored, this.#type, reading) : plainValue(stored, reading);
  }

  #reading(description: string, onLostRead?: OnLostRead, isLenient = this.#isLenient): Reading {
    return { classes: this.classes, description, onLostRead, isLenient: isLenient || undefined };
  }

  /**
   * Decodes a value of this or another task type. The output of `structured()` can be read without having set that codec.
   * @throws QuorateError `INVALID_VALUE`, `CLASS_NOT_REGISTERED`
   */
  read(stored: unknown, name: string, type?: string, onLostRead?: OnLostRead): Promise<unknown> {
    return this.#read(stored, this.#reading(name, onLostRead), type);
  }

  async #read(stored: unknown, reading: Reading, type: string = this.#type): Promise<unknown> {
    const name = reading.description;
    const ciphertext = ciphertextOf(stored);
    if (ciphertext !== undefined) stored = parsePlain(this.cipher.decryptAny(ciphertext, name));
    else if (type === this.#type) stored = this.decrypt(stored, name);
    if (!isEncoded(stored)) return plainValue(stored, reading);
    let codec = (type === this.#type ? this.#codec : undefined) ?? unlessPlain(formatOf(this.#codecs.get(type)));
    if (codec === undefined && TEXT in stored && looksStructured(stored[TEXT])) {
      codec = (await import("../../../client/codec/index.ts")).structured();
    }
    return unwrap(codec ?? this.#codec, stored, type, reading);
  }

  /** Like `read`, but returns the stored form if it cannot be decoded, so that the task can still be inspected. */
  inspect(stored: unknown, type?: string): Promise<unknown> {
    return this.#read(stored, this.#reading("a value", undefined, true), type).catch((error: unknown) =>
      isMissingResult(error)
        ? { notStored: error.problem }
        : leaveUndecoded(isSerialized(stored) ? stored.toJSON() : stored),
    );
  }

  #encodeOrWarn(value: unknown, name: string, maxBytes: number): ByteString | NotStored {
    const encoded = this.#encodeWithin(value, maxBytes);
    if (typeof encoded === "string") return encoded;
    warnNotStored(`${this.#description}: ${name}`, encoded);
    // A path or a codec's error may quote the value.
    if (this.cipher.writer === undefined || encoded.isTooLarge) return encoded;
    const isUnkeepable = encoded.problem.includes(CANNOT_BE_KEPT);
    const problem = isUnkeepable ? `has a part ${CANNOT_BE_KEPT}` : "cannot be encoded";
    return { problem: `${problem} (its worker has logged why)` };
  }

  #encodeWithin(value: unknown, maxBytes: number): ByteString | Refusal {
    const encoded = this.#encode(value, maxBytes);
    if (typeof encoded !== "string" || encoded.length <= maxBytes) return encoded;
    return { ...tooLarge(encoded.length, maxBytes), isTooLarge: true };
  }

  /** Never throws, because the handler has already done its work. */
  #encode(value: unknown, maxBytes: number): ByteString | Refusal {
    const plain = this.#encodePlain(value, maxBytes);
    const encryption = this.cipher.writer;
    if (encryption === undefined || typeof plain !== "string" || plain === "null") return plain;
    if (plain.length > maxBytes) return { ...tooLarge(plain.length, maxBytes), isTooLarge: true };
    return encodeJson({ [TEXT]: encryption.encrypt(bytesOf(plain)) });
  }

  #encodePlain(value: unknown, maxBytes: number): ByteString | Refusal {
    if (value === undefined || value === null) return "null";
    const codec = this.#codec;
    if (codec !== undefined) {
      try {
        return withoutReads(() => encodeJson(wrap(codec, value, this.classes)));
      } catch (error) {
        // Another codec may encrypt, so its values must not fall back to JSON. `structured()` refuses errors and functions.
        if (!(EXTENDS_JSON in codec)) return { problem: `cannot be encoded (${reasonOf(error)})`, isTooLarge: false };
      }
    }
    const serialized = serialize(value, { maxBytes, isPlain: this.#isPlain, classes: this.classes });
    return "problem" in serialized ? serialized : encodeJson(escaped(serialized));
  }
}

function formatOf(codec: Codec<unknown> | undefined): Codec<unknown> | undefined {
  const encryption = encryptionOf(codec);
  return encryption === undefined ? codec : encryption.format;
}

function unlessPlain(codec: Codec<unknown> | undefined): Codec<unknown> | undefined {
  return codec !== undefined && PLAIN_JSON in codec ? undefined : codec;
}

function parsePlain(text: string): unknown {
  return text === "" ? undefined : parseStoredText(text);
}

/** Returns the stored form of a serialized value. Escaping adds a last field, which moves no value of the note. */
function escaped(serialized: Serialized): Serialized | null {
  const { json, types } = serialized;
  if (json === "null" && types.length === 0) return null;
  return json.startsWith(RESERVED_JSON_PREFIX)
    ? new Serialized(JSON.stringify(escapeValue(JSON.parse(json))), types)
    : serialized;
}

/** @throws QuorateError `RESULT_NOT_STORED`, `CLASS_NOT_REGISTERED`, `INVALID_VALUE`, `INVALID_ARGUMENT` */
export function plainValue(stored: unknown, reading: Reading): unknown {
  if (!isSerialized(stored)) return unescapeValue(stored);
  const json = unescapeValue(stored.toJSON());
  if (stored.types[1] !== codeOf("notStored")) return applyNote(json, stored.types, reading);
  throw missingResult(reading.description, (json as { readonly notStored: string }).notStored);
}

function warnIfCopied(type: string, input: unknown): void {
  if (!isEncoded(input)) return;
  warnOnce(
    `task ${JSON.stringify(type)}: an input whose only key is ${Object.keys(input)[0]} is treated as plain data, ` +
      "and is not decoded; if it is a copy of a stored input, pass the decoded value from a client that has the codec",
    "QUORATE_ENCODED_INPUT",
  );
}

/** Whether a reader without a codec takes the text of an envelope for the output of `structured()`. */
function looksStructured(text: string): boolean {
  return text.startsWith(STRUCTURED_PREFIX) || text.startsWith(RESERVED_JSON_PREFIX);
}

function wrap(codec: Codec<unknown>, value: unknown, classes: ClassRegistry): unknown {
  const encoded = callEncode(classes.isEmpty ? codec : withClasses(codec, { classes, description: "" }), value);
  if (typeof encoded !== "string") return { [BYTES]: btoa(byteStringOf(encoded, "the codec's output")) };
  const looksEncrypted = keyIdOf(encoded) !== undefined;
  // Each encryption of a value differs, so a codec that repeats its output has passed on the user's text.
  if (looksEncrypted && callEncode(codec, value) !== encoded) {
    throw invalidArgument("a codec around encrypted() leaves errors and logs readable: use encrypted({ keys, codec })");
  }
  if (looksEncrypted || (encoded === value && looksStructured(encoded))) {
    return { [BYTES]: btoa(byteStringOfText(encoded)) };
  }
  if (EXTENDS_JSON in codec && !encoded.startsWith(STRUCTURED_PREFIX)) {
    const copy: unknown = JSON.parse(encoded);
    if (escapeValue(copy) === copy) return copy;
  }
  return { [TEXT]: encoded };
}

function unwrap(codec: Codec<unknown> | undefined, stored: Wrapped, type: string, reading: Reading): unknown {
  const name = reading.description;
  const remedy = `set the same codec option for the task type ${JSON.stringify(type)} in every client`;
  const failure = (problem: string, cause?: unknown): QuorateError =>
    new QuorateError("INVALID_VALUE", GrpcStatus.invalidArgument, `${name} ${problem}: ${remedy}`, { cause });
  if (codec === undefined) throw failure("was written with a codec, and this client has none");
  try {
    return callDecode(
      withClasses(codec, reading),
      bytesOf(TEXT in stored ? byteStringOfText(stored[TEXT]) : atob(stored[BYTES])),
    );
  } catch (error) {
    if (hasCode(error, "CLASS_NOT_REGISTERED")) throw error;
    throw failure(`cannot be decoded (${reasonOf(error)})`, error);
  }
}
