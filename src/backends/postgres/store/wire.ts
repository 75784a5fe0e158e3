/** Encodes the parameters of Quorate's SQL functions, and decodes their responses. */
import { conversion } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, WatchEvent } from "../../../shared/wire/kv.ts";

/**
 * An entry of a B-tree index holds at most 2,704 bytes, including its header. A longer key fits only if the server can
 * compress it, as it can a percent-encoded task ID.
 */
export const MAX_KEY_BYTES = 2_600;
/** Greater than every key. */
export const NO_END: ByteString = "\xff".repeat(MAX_KEY_BYTES + 1);
const OID = { bytea: 17, bigint: 20, int: 23 } as const;
const ARRAY_HEADER_BYTES = 20;

/** Returns the exclusive end of a range, which in etcd's notation may be a single key or unbounded. */
export function endOf({ key, rangeEnd }: { readonly key: ByteString; readonly rangeEnd: ByteString }): ByteString {
  if (rangeEnd === "") return `${key}\0`;
  return rangeEnd === "\0" ? NO_END : rangeEnd;
}

export function numberArray(items: readonly (number | bigint)[]): string {
  return `{${items.join(",")}}`;
}

/** Allocates an array in PostgreSQL's binary format, and writes its header. Each element follows its length. */
function binaryArray(type: keyof typeof OID, length: number, dataBytes: number): { out: Buffer; view: DataView } {
  const out = Buffer.allocUnsafe(ARRAY_HEADER_BYTES + 4 * length + dataBytes);
  const view = new DataView(out.buffer, out.byteOffset, out.length);
  [1, 0, OID[type], length, 1].forEach((field, index) => view.setInt32(4 * index, field));
  return { out, view };
}

export function byteaArray(items: readonly ByteString[]): Buffer {
  const dataBytes = items.reduce((size, item) => size + item.length, 0);
  const { out, view } = binaryArray("bytea", items.length, dataBytes);
  let at = ARRAY_HEADER_BYTES;
  for (const item of items) {
    view.setInt32(at, item.length);
    conversion.write(out, at + 4, item);
    at += 4 + item.length;
  }
  return out;
}

/** @param items must fit in 32 bits */
export function intArray(items: readonly number[]): Buffer {
  const { out, view } = binaryArray("int", items.length, 4 * items.length);
  let at = ARRAY_HEADER_BYTES;
  for (const item of items) {
    view.setInt32(at, 4);
    view.setInt32(at + 4, item);
    at += 8;
  }
  return out;
}

/** @param items integers; an unsigned one keeps its 64 bits */
export function bigintArray(items: readonly (number | bigint)[]): Buffer {
  const { out, view } = binaryArray("bigint", items.length, 8 * items.length);
  let at = ARRAY_HEADER_BYTES;
  for (const item of items) {
    view.setInt32(at, 8);
    view.setBigInt64(at + 4, BigInt(item));
    at += 12;
  }
  return out;
}

/** Decodes a `bytea` column, in either setting of `bytea_output`, or the result of `asBase64`. */
export function bytesOf(text: string | null | undefined): Buffer {
  text ??= "";
  if (text.startsWith("\\x")) return Buffer.from(text.slice(2), "hex");
  if (text.startsWith("\\b")) return Buffer.from(text.slice(2), "base64");
  const unescape = (_: string, octal?: string): string =>
    octal ? String.fromCharCode(Number.parseInt(octal, 8)) : "\\";
  return Buffer.from(text.replace(/\\(?:\\|(\d{3}))/g, unescape), "latin1");
}

export class Reader {
  readonly #bytes: Buffer;
  readonly #view: DataView;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  get hasMore(): boolean {
    return this.#at < this.#bytes.length;
  }

  byte(): number {
    return this.#view.getUint8(this.#advance(1));
  }

  int(): number {
    return this.#view.getInt32(this.#advance(4));
  }

  /** Reads a non-negative `bigint` column that is below 2^53. */
  number(): number {
    const at = this.#advance(8);
    return this.#view.getUint32(at) * 2 ** 32 + this.#view.getUint32(at + 4);
  }

  bigint(): bigint {
    return this.#view.getBigInt64(this.#advance(8));
  }

  bytes(length: number): Buffer {
    return this.#bytes.subarray(this.#advance(length), this.#at);
  }

  rest(): Buffer {
    return this.bytes(this.#bytes.length - this.#at);
  }

  byteString(length: number): ByteString {
    return conversion.slice(this.#bytes, this.#advance(length), this.#at);
  }

  /** Reads the output of the SQL function `encode_kv`. */
  kv(): KeyValue {
    const keyLength = this.int();
    const valueLength = this.int();
    const createRevision = this.number();
    const modRevision = this.number();
    const version = this.number();
    const lease = this.bigint();
    const key = this.byteString(keyLength);
    return { key, createRevision, modRevision, version, value: this.byteString(valueLength), lease };
  }

  #advance(length: number): number {
    this.#at += length;
    return this.#at - length;
  }
}

/** Decodes rows of the log, and returns their events in the order in which they were applied. */
export function decodeEvents(rows: readonly Buffer[]): WatchEvent[] {
  const entries: { readonly position: number; readonly event: WatchEvent }[] = [];
  for (const row of rows) {
    for (const reader = new Reader(row); reader.hasMore;) {
      const position = reader.int();
      const kv = reader.kv();
      const prevKv = kv.version === 1 ? null : reader.kv();
      entries.push({ position, event: { type: kv.version === 0 ? "delete" : "put", kv, prevKv } });
    }
  }
  entries.sort(
    (a, b) =>
      a.event.kv.modRevision - b.event.kv.modRevision || a.position - b.position || byKey(a.event.kv, b.event.kv),
  );
  return entries.map(({ event }) => event);
}

export function byKey(a: KeyValue, b: KeyValue): number {
  return a.key < b.key ? -1 : Number(a.key > b.key);
}
