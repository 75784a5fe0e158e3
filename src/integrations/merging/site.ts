/** Reads and writes the keys of one replica in one store. All access goes through the public key-value API. */
import type { CallOptions, ReadOptions } from "../../client/connection/store.ts";
import { bytes } from "../../client/kv/codec.ts";
import { get, getAll, type Operation, type OperationResult, put, remove } from "../../client/kv/conditions.ts";
import { Entry } from "../../client/kv/entry.ts";
import type { Kv } from "../../client/kv/kv.ts";
import { getOp, rangeAt } from "../../client/kv/requests.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { byteString, bytesOf, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, RangeRequest, RequestOp, ResponseHeader } from "../../shared/wire/kv.ts";
import { decodeVersion, hintPrefixOf, pathOf, type RecordFormat, TOKEN, type Version } from "./layout.ts";

/** The operations of a transaction, apart from the one for the token. */
export const MAX_OPERATIONS = 127;
/** A later write deletes the others. */
const MAX_REPLACED = 32;

/** Stores a version, and deletes the versions that it includes. The record can only gain by it, whenever it is applied. */
export interface Replacement {
  readonly version: Version;
  /** Whether the version was found in the store. */
  readonly isStored: boolean;
  readonly replaces: readonly ByteString[];
}

/** Identifies a store's last write to the replica. Before the first one, it is empty and has revision 0. */
export interface Token {
  readonly value: ByteString;
  readonly revision: number;
}

export interface ListedKey {
  readonly key: ByteString;
  readonly revision: number;
}

export interface StoredRecord<R> {
  readonly path: ByteString;
  /** The error if one of its versions cannot be read. */
  readonly record: R | QuorateError;
}

/** @param included the keys of the stored versions that `version` includes */
export function replacementOf(version: Version, included: readonly ByteString[]): Replacement {
  const replaces = included.filter((key) => key !== version.key).slice(0, MAX_REPLACED);
  return { version, isStored: included.includes(version.key), replaces };
}

export function versionIn(entry: Entry<Uint8Array>): Version {
  return { key: byteString(entry.keyBytes), value: byteString(entry.bytes()) };
}

export function tokenIn(entry: Entry<Uint8Array> | null): Token {
  return { value: entry === null ? "" : byteString(entry.bytes()), revision: entry?.revision ?? 0 };
}

function readOf(path: ByteString): Operation<Uint8Array> {
  return getAll({ prefix: bytesOf(`${path}\0`) });
}

function versionsIn(result: OperationResult<Uint8Array>): Version[] {
  return result.did === "range" ? result.entries.map(versionIn) : [];
}

export class Site {
  readonly prefix: ByteString;
  /** The keys under `prefix`. */
  readonly kv: Kv<Uint8Array, Uint8Array>;
  /** The keys in which this site's links note their progress. */
  readonly hints: Kv<Uint8Array, Uint8Array>;

  constructor(kv: Kv, prefix: ByteString) {
    this.prefix = prefix;
    this.kv = kv.namespace(bytesOf(prefix)).of(bytes);
    this.hints = kv.namespace(bytesOf(hintPrefixOf(prefix))).of(bytes);
  }

  /** Returns the versions of each path, in one request. */
  async read(paths: readonly ByteString[], options: ReadOptions): Promise<Version[][]> {
    const { results } = await this.kv
      .if()
      .then(...paths.map(readOf))
      .commit(options);
    return results.map(versionsIn);
  }

  /** Like `read`, and returns the token's value at the same revision. */
  async readWithToken(
    paths: readonly ByteString[],
    options: CallOptions,
  ): Promise<{ readonly versions: Version[][]; readonly token: ByteString }> {
    const { results } = await this.kv
      .if()
      .then(get(TOKEN), ...paths.map(readOf))
      .commit(options);
    const [first, ...others] = results;
    return { versions: others.map(versionsIn), token: tokenIn(first?.did === "get" ? first.entry : null).value };
  }

  /** Also returns the store's revision at the read. */
  async token(options: CallOptions): Promise<Token & { readonly readAt: number }> {
    const { results, revision } = await this.kv.if().then(get(TOKEN)).commit(options);
    return { ...tokenIn(results[0]?.did === "get" ? results[0].entry : null), readAt: revision };
  }

  /** Returns the token and the number of other keys, with the store's ID and its revision at the read. */
  async summary(options: CallOptions): Promise<ResponseHeader & { readonly token: Token; readonly keys: number }> {
    const { store, scope } = this.kv;
    const key = scope.prefix + TOKEN;
    const success = [getOp(key), getOp(scope.prefix, { rangeEnd: key, countOnly: true })];
    const { header, responses } = await store.txn({ compare: [], success, failure: [] }, options);
    const [found] = rangeAt(responses, 0).kvs;
    return { ...header, token: tokenIn(found ? new Entry(found, scope) : null), keys: rangeAt(responses, 1).count };
  }

  /** Lists the keys of records, with the filters and orders that `kv.range()` lacks. */
  async list(from: ByteString, filter: Partial<RangeRequest>, options: CallOptions): Promise<ListedKey[]> {
    const { prefix } = this.kv.scope;
    const range = getOp(prefix + from, { ...filter, rangeEnd: prefix + TOKEN, keysOnly: true });
    return (await this.#listAll([range], options)).flat();
  }

  /** Returns the keys of each path's versions, in one request. */
  async keysOf(paths: readonly ByteString[], options: CallOptions): Promise<ByteString[][]> {
    const { prefix } = this.kv.scope;
    const ranges = paths.map((path) =>
      getOp(`${prefix}${path}\0`, { rangeEnd: `${prefix}${path}\x01`, keysOnly: true }),
    );
    return (await this.#listAll(ranges, options)).map((keys) => keys.map(({ key }) => key));
  }

  async #listAll(ranges: readonly RequestOp[], options: CallOptions): Promise<ListedKey[][]> {
    const { store, prefix } = this.kv.scope;
    const { responses } = await store.txn({ compare: [], success: ranges, failure: [] }, options);
    return ranges.map((_, at) =>
      rangeAt(responses, at).kvs.map(({ key, modRevision }) => ({
        key: key.slice(prefix.length),
        revision: modRevision,
      })),
    );
  }

  /**
   * Applies replacements atomically. Their conditions keep each key at version 1, which shows that nothing has overwritten it.
   * @returns the new token's value, or null if another write has meanwhile stored or deleted one of the versions
   */
  async replace(
    replacements: readonly Replacement[],
    options: CallOptions,
  ): Promise<{ readonly token: ByteString } | null> {
    const token = this.newId();
    const conditions = replacements.map(({ version, isStored }) => ({ key: bytesOf(version.key), exists: isStored }));
    const writes = replacements.flatMap(({ version, isStored, replaces }) => [
      ...(isStored ? [] : [put(bytesOf(version.key), bytesOf(version.value))]),
      ...replaces.map((key) => remove(bytesOf(key))),
    ]);
    const { request } = this.kv.if(...conditions).then(...writes, put(TOKEN, bytesOf(token)));
    // Distributed transactions do not lock these keys, so the check for their locks is left out.
    const { succeeded } = await this.kv.store.txn(request, options);
    return succeeded ? { token } : null;
  }

  /**
   * Merges the versions of one path. Returns null if there are none.
   * @throws QuorateError `MALFORMED`
   */
  merge<R>(format: RecordFormat<R>, versions: readonly Version[]): R | null {
    let merged: R | null = null;
    for (const version of versions) {
      const record = decodeVersion(format, version);
      if (record === null) throw this.unreadable(version.key);
      merged = merged === null ? record : format.merge(merged, record);
    }
    return merged;
  }

  /** Yields the record of each path in a range of this site's `kv`. */
  async *records<R>(
    format: RecordFormat<R>,
    entries: AsyncIterable<Entry<Uint8Array>>,
  ): AsyncGenerator<StoredRecord<R>> {
    let last: StoredRecord<R> | undefined;
    for await (const entry of entries) {
      const version = versionIn(entry);
      const path = pathOf(version.key);
      const record = decodeVersion(format, version) ?? this.unreadable(version.key);
      if (last !== undefined && last.path !== path) yield last;
      if (last?.path !== path || record instanceof QuorateError) last = { path, record };
      else if (!(last.record instanceof QuorateError)) last = { path, record: format.merge(last.record, record) };
    }
    if (last !== undefined) yield last;
  }

  unreadable(key: ByteString): QuorateError {
    const message = `the key ${this.describe(key)} is damaged or from a later release: upgrade, or save it and remove it with kv.delete()`;
    return new QuorateError("MALFORMED", GrpcStatus.dataLoss, message);
  }

  describe(key: ByteString): string {
    return JSON.stringify(textOf(this.prefix + key));
  }

  /** Returns 64 random bits in base 36. */
  newId(): string {
    // Two test clusters with one seed draw the same numbers, and would have the same writers without the count.
    return BigInt.asUintN(64, this.kv.store.random.uint64() + ++drawnIds)
      .toString(36)
      .padStart(13, "0");
  }
}

let drawnIds = 0n;
