/**
 * Encodes an entity's values as those of tasks are encoded, and encrypts whole records and results. Values are compared
 * before their encryption, which gives another text each time.
 */
import { parseStoredText, storedText } from "../../client/codec/serialize.ts";
import { type Codec, EXTENDS_JSON, PLAIN_JSON } from "../../client/kv/codec.ts";
import { handleIfPromise } from "../../client/kv/codec-calls.ts";
import { type Encryption, encryptionOf, keyIdOf, notEncrypted } from "../../client/kv/encryption.ts";
import { hasCode, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { ClassRegistry } from "../../shared/arguments/classes.ts";
import { describe } from "../../shared/arguments/describe.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { fingerprintOf } from "../../work/encryption/secrets/headers.ts";
import { TaskCipher } from "../../work/tasks/store/task-cipher.ts";
import { TaskCodec } from "../../work/tasks/store/task-codec.ts";
import { decodeRecord, type EntityRecord, encodeRecord } from "../core/record.ts";
import { type FoundInstance, findInstances, withSortedFields } from "../core/values.ts";
import { digestOf } from "./keys.ts";

/** The most that one UTF-16 code unit takes in UTF-8. */
const MAX_BYTES_PER_UNIT = 3;

export class EntityCodec {
  /** Equal for two definitions if each can read what the other writes. */
  readonly identity: Codec<unknown> | undefined;
  readonly encryption: Encryption | undefined;
  readonly #plain: TaskCodec;
  readonly #cipher: TaskCipher;
  /** The classes that the format keeps. Null for the application's own codec, which decides that itself. */
  readonly #classes: ClassRegistry | null;
  readonly #isStructured: boolean;

  constructor(name: string, codec: Codec<unknown> | undefined, classes: ClassRegistry) {
    this.identity = codec;
    this.encryption = encryptionOf(codec);
    const format = this.encryption === undefined ? codec : this.encryption.format;
    this.#plain = new TaskCodec(name, format, new Map(), classes);
    this.#cipher = new TaskCipher(name, codec, new Map());
    this.#isStructured = format !== undefined && EXTENDS_JSON in format;
    if (format === undefined || this.#isStructured) this.#classes = classes;
    else this.#classes = PLAIN_JSON in format ? new ClassRegistry() : null;
  }

  /**
   * Returns an empty text for `undefined`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  encode(value: unknown, subject: string, name: string, maxBytes: number): string {
    if (value === undefined) return "";
    const text = storedText(this.#plain.storeInput(value, subject, name, true));
    const bytes = text.length * MAX_BYTES_PER_UNIT <= maxBytes ? text.length : byteStringOfText(text).length;
    if (bytes > maxBytes) {
      const remedy = "use more keys, or store large data separately";
      throw invalidArgument(`${subject}: ${name} would have ${bytes} bytes, limit is ${maxBytes}; ${remedy}`);
    }
    const found = this.#findLost(value, text, subject);
    if (found === undefined) return text;
    const place = `${describe(found.instance)}${found.path === "" ? "" : ` at ${found.path}`}`;
    const remedy = "give plain data, or add its class to the client option classes";
    throw invalidArgument(`${subject}: ${name} would lose ${place}; ${remedy}`);
  }

  /** Returns an instance in `value` that its `text` would not give back. */
  #findLost(value: unknown, text: string, subject: string): FoundInstance | undefined {
    const classes = this.#classes;
    if (classes === null) return undefined;
    const found = findInstances(value, classes, this.#isStructured);
    if (!found[0]?.isNested) return found[0];
    const kept = new Set(
      findInstances(this.decode(text, subject), classes, this.#isStructured).map(({ path }) => path),
    );
    return found.find(({ path, isNested }) => !isNested || !kept.has(path));
  }

  /** @throws QuorateError `CLASS_NOT_REGISTERED`, `INVALID_VALUE`; `INVALID_ARGUMENT` for an asynchronous codec */
  decode(text: string, subject: string): unknown {
    if (text === "") return undefined;
    try {
      const value = this.#plain.revive(parseStoredText(text), subject);
      if (!handleIfPromise(value)) return value;
      throw invalidArgument(`${subject}: the codec's decode() returned a promise: give entities a synchronous codec`);
    } catch (error) {
      if (!hasCode(error, "INVALID_VALUE")) throw error;
      const message = error.message.replace("for the task type", "for the entity type");
      throw new QuorateError(error.code, error.status, message, { cause: error.cause });
    }
  }

  /** Identifies a call by its method and arguments, whatever the order of their fields. */
  hashOfCall(method: string, args: readonly unknown[], subject: string): string {
    const sorted = this.#plain.storeInput(withSortedFields(args), subject, "the arguments", true);
    return digestOf(`${method}\n${storedText(sorted)}`);
  }

  /** Whether a stored value has the key, or the lack of one, that `encrypt` would give it. */
  isCurrent(stored: ByteString): boolean {
    return fingerprintOf(stored) === this.#cipher.writer?.fingerprints[0];
  }

  encrypt(text: string): ByteString {
    return byteStringOfText(this.#cipher.writer?.encrypt(text) ?? text);
  }

  /** @throws QuorateError `ENCRYPTION_KEY_MISSING`, `DECRYPTION_FAILED`, `NOT_ENCRYPTED` */
  decrypt(stored: ByteString, subject: string): string {
    const text = textOf(stored);
    if (keyIdOf(text) !== undefined) return this.#cipher.decrypt(text, subject);
    if (this.encryption?.allowPlaintext === false) throw notEncrypted(subject);
    return text;
  }

  writeRecord(record: EntityRecord): ByteString {
    return this.encrypt(encodeRecord(record));
  }

  readRecord(stored: ByteString, subject: string): EntityRecord {
    return decodeRecord(this.decrypt(stored, subject), subject);
  }
}
