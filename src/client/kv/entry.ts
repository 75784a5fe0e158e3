/** Defines `Entry` (one version of a key) and `Change` (one watch event), as returned to the application. */

import { warnOnce } from "../../shared/arguments/warning.ts";
import { byteStringOfText, bytesOf, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId, WatchEvent } from "../../shared/wire/kv.ts";
import { type Codec, decodeWith, parseJson, text } from "./codec.ts";

/** The namespace and codec used to decode keys and values. */
export interface DecodeOptions<Out> {
  /** The namespace prefix, which is removed from returned keys. */
  readonly prefix: ByteString;
  readonly codec: Codec<never, Out>;
}

/** An entry as shown by `JSON.stringify` and `console.log`. */
export interface EntryView {
  readonly key: string;
  /** The decoded value, or its text if decoding fails. */
  readonly value: unknown;
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
}

/** One version of a key. */
export class Entry<Out = string> {
  static {
    // Controls how Node's `console.log` prints an entry. Other runtimes ignore this symbol.
    const value = function (this: Entry): EntryView {
      return this.toJSON();
    };
    Object.defineProperty(this.prototype, Symbol.for("nodejs.util.inspect.custom"), { value });
  }

  readonly #kv: KeyValue;
  readonly #decoding: DecodeOptions<Out>;

  constructor(kv: KeyValue, decoding: DecodeOptions<Out>) {
    this.#kv = kv;
    this.#decoding = decoding;
  }

  /**
   * The key as text, without the namespace. Invalid UTF-8 becomes U+FFFD and triggers a one-time warning; use
   * `keyBytes` for the exact key.
   */
  get key(): string {
    const stored = this.#kv.key.slice(this.#decoding.prefix.length);
    const key = textOf(stored);
    if (key.includes("\ufffd") && byteStringOfText(key) !== stored) {
      warnOnce(
        "a key is not valid UTF-8, so `key` shows U+FFFD: read `keyBytes` for the exact key",
        "QUORATE_BINARY_KEY",
      );
    }
    return key;
  }

  /** The key as bytes, without the namespace. */
  get keyBytes(): Uint8Array {
    return bytesOf(this.#kv.key.slice(this.#decoding.prefix.length));
  }

  /** The revision of the last modification. Use it in a condition for compare-and-set. */
  get revision(): number {
    return this.#kv.modRevision;
  }

  /** The revision at which the key was created. */
  get createRevision(): number {
    return this.#kv.createRevision;
  }

  /** Starts at 1 when the key is created, and increases by one with each put. */
  get version(): number {
    return this.#kv.version;
  }

  /** The ID of the key's lease, or 0n if it has none. */
  get lease(): LeaseId {
    return this.#kv.lease;
  }

  /**
   * The decoded value; a string by default.
   * @throws QuorateError `NOT_TEXT`, `NOT_JSON`, `INVALID_VALUE`
   */
  get value(): Out {
    return decodeWith(this.#decoding.codec, this.#kv.value);
  }

  bytes(): Uint8Array {
    return bytesOf(this.#kv.value);
  }

  /**
   * Decodes the value as UTF-8.
   * @throws QuorateError `NOT_TEXT`
   */
  text(): string {
    return text.decode(this.bytes());
  }

  /**
   * Parses the value as JSON, without validating its type.
   * @throws QuorateError `NOT_JSON`
   */
  json<T = unknown>(): T {
    return parseJson(this.bytes()) as T;
  }

  toJSON(): EntryView {
    const { key, revision, createRevision, version } = this;
    return { key, value: this.#displayValue(), revision, createRevision, version };
  }

  /** Returns the decoded value, or its text if decoding fails, so that logging an entry never throws. */
  #displayValue(): unknown {
    try {
      return this.value;
    } catch {
      return textOf(this.#kv.value);
    }
  }
}

/** A watch event: a put or a deletion. */
export class Change<Out = string> {
  readonly type: "put" | "delete";
  /** The key as text. See `Entry.key`. */
  readonly key: string;
  /** The revision of the change. Changes with the same revision were applied atomically. */
  readonly revision: number;
  /** The new entry, or null for a deletion. */
  readonly entry: Entry<Out> | null;
  /** The previous entry. Null if it was not requested, did not exist or has been compacted. */
  readonly previous: Entry<Out> | null;
  readonly #key: ByteString;

  constructor({ type, kv, prevKv }: WatchEvent, decoding: DecodeOptions<Out>) {
    const entry = new Entry(kv, decoding);
    this.type = type;
    this.#key = kv.key.slice(decoding.prefix.length);
    this.key = entry.key;
    this.revision = kv.modRevision;
    this.entry = type === "put" ? entry : null;
    this.previous = prevKv === null ? null : new Entry(prevKv, decoding);
  }

  /** The exact key, for keys that are not valid UTF-8. */
  get keyBytes(): Uint8Array {
    return bytesOf(this.#key);
  }

  /** The decoded value, or null for a deletion. */
  get value(): Out | null {
    return this.entry === null ? null : this.entry.value;
  }

  /** Returns the value as a string, or null for a deletion. */
  text(): string | null {
    return this.entry?.text() ?? null;
  }

  /** Returns the value as bytes, or null for a deletion. */
  bytes(): Uint8Array | null {
    return this.entry?.bytes() ?? null;
  }

  /** Parses the value as JSON, without validating its type. Returns null for a deletion. */
  json<T = unknown>(): T | null {
    return this.entry?.json<T>() ?? null;
  }
}
