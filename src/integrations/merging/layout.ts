/**
 * The keys of a replica, under `replica/<name>//`:
 *
 *     map/<map>//<key> NUL <digest>.<bytes>               a version of a map's record
 *     counter/<counter>//<writer> NUL <digest>.<bytes>    a version of one writer's total
 *     token                                               a random value that every write replaces
 *
 * The part before NUL is the record's path. A version never changes, and its key is derived from its value, so two sites
 * can compare their records by listing keys. A record is the merge of its versions. There is usually one, because a
 * write deletes those that it has merged. `docs/internals/replicas.md` explains the design.
 */
import { createHash } from "node:crypto";
import { badValue, type Rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

export const MAPS = "map/";
export const COUNTERS = "counter/";
/** Sorts after the records, so a watch delivers it after the other keys of its transaction. */
export const TOKEN = "token";

/** With these, the longest stored key is below PostgreSQL's limit. */
const MAX_NAME_BYTES = 256;
const MAX_KEY_BYTES = 1_024;
export const MAX_VALUE_BYTES: number = 16 * 1_024;
/** Holds 50 concurrent values of the largest size, and fits a request. */
export const MAX_RECORD_BYTES: number = 1_024 * 1_024;

const DIGEST_LENGTH = 22;
const SUFFIX = /^[\w-]{22}\.(\d{1,9})$/;

/** A stored key and its value. */
export interface Version {
  readonly key: ByteString;
  readonly value: ByteString;
}

/** One kind of record. `merge` is commutative, associative and idempotent, and equal records have equal encodings. */
export interface RecordFormat<R> {
  /** Returns null if the value is not in this format. */
  decode(value: ByteString): R | null;
  encode(record: R): ByteString;
  merge(a: R, b: R): R;
}

/** Returns the first 132 bits of the SHA-256 hash, in base64url. */
export function digestOf(bytes: ByteString): string {
  return createHash("sha256").update(bytes, "latin1").digest("base64url").slice(0, DIGEST_LENGTH);
}

export function versionOf(path: ByteString, value: ByteString): Version {
  return { key: `${path}\0${digestOf(value)}.${value.length}`, value };
}

/** Returns the path and the value's size, or null if this is not the key of a version. */
export function parseKey(key: ByteString): { readonly path: ByteString; readonly bytes: number } | null {
  const end = key.indexOf("\0");
  const size = end < 0 ? undefined : SUFFIX.exec(key.slice(end + 1))?.[1];
  return size === undefined ? null : { path: key.slice(0, end), bytes: Number(size) };
}

/** Also accepts a key that is not a version's. */
export function pathOf(key: ByteString): ByteString {
  return key.split("\0", 1)[0] ?? key;
}

/** Returns null if the version is damaged, or has a format that this release does not know. */
export function decodeVersion<R>(format: RecordFormat<R>, { key, value }: Version): R | null {
  const path = parseKey(key)?.path;
  return path !== undefined && versionOf(path, value).key === key ? format.decode(value) : null;
}

function textUpTo(maxBytes: number): Rule {
  return (value, call, name) => {
    const text = is.text(value, call, name) as string;
    if (text.includes("\0")) throw badValue(value, call, name, "give a string without NUL characters");
    const { length } = byteStringOfText(text);
    if (length > maxBytes) throw badValue(value, call, name, `it has ${length} bytes, give at most ${maxBytes}`);
    return value;
  };
}

export const validKey: Rule = textUpTo(MAX_KEY_BYTES);

/** Returns `replica///<name>//`, which is in no replica. */
export function hintPrefixOf(replicaPrefix: ByteString): ByteString {
  return replicaPrefix.replace("/", "///");
}

/**
 * Returns `<kind>/<name>//`.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function prefixOf(kind: "replica" | "map" | "counter", name: string, call: string): ByteString {
  is.nameOf(kind)(name, call, "name");
  return byteStringOfText(`${kind}/${textUpTo(MAX_NAME_BYTES)(name, call, "name")}//`);
}
