/**
 * Codecs for KeyValue and ResponseHeader, which the other messages embed.
 *
 *     KeyValue       { 1 key, 2 create_revision, 3 mod_revision, 4 version, 5 value, 6 lease }
 *     ResponseHeader { 1 cluster_id, 2 member_id, 3 revision, 4 raft_term }
 *
 * Conventions for all codecs: a tag is the field number times 8, plus the wire type (0 for varints, 2 for
 * length-delimited fields). Fields with their default value are omitted. A `write…` function writes a message's fields
 * into the enclosing message, last field first. A `read…` function reads up to `end` and merges the fields into `from`,
 * because protobuf merges repeated occurrences of an embedded message.
 */
import type { KeyValue, ResponseHeader } from "./kv.ts";
import { type Origin, Reader } from "./reader.ts";
import { Writer } from "./writer.ts";

const NO_KEY_VALUE: KeyValue = { key: "", createRevision: 0, modRevision: 0, version: 0, value: "", lease: 0n };

const NO_HEADER: ResponseHeader = { clusterId: 0n, memberId: 0n, revision: 0, raftTerm: 0 };

/**
 * Maximum size of a response. Encoding stops at this limit, because a request may ask for more data than fits in
 * memory.
 */
export const MAX_RESPONSE_BYTES: number = 256 << 20;

/** The writer shared by all codecs. Sharing is safe because encoding is synchronous. */
export const writer: Writer = new Writer();

/**
 * Encodes a message with `write`. The result shares its buffer with other encoded messages, so do not transfer the
 * buffer.
 */
export function encoded<M>(write: (w: Writer, message: M) => void, message: M): Uint8Array {
  writer.begin();
  write(writer, message);
  return writer.finish();
}

/**
 * Decodes `bytes` with `read`, from offset `start` to the end.
 * @throws QuorateError if the bytes are not a valid message
 */
export function decoded<M>(read: (r: Reader, end: number) => M, bytes: Uint8Array, origin: Origin, start = 0): M {
  const r = new Reader(bytes, origin);
  r.position = start;
  return read(r, r.length);
}

/**
 * Returns a copy of a repeated field, for appending. The field is nearly always empty, and then a literal is faster
 * than a spread.
 */
export function appendable<T>(earlier: readonly T[]): T[] {
  return earlier.length === 0 ? [] : [...earlier];
}

/** Writes the fields of a KeyValue. Omits the value if `keysOnly` is true. */
function writeKeyValue(w: Writer, kv: KeyValue, keysOnly: boolean): void {
  if (kv.lease !== 0n) {
    w.varint64(kv.lease);
    w.tag(0x30);
  }
  if (!keysOnly && kv.value !== "") {
    w.byteString(kv.value);
    w.tag(0x2a);
  }
  if (kv.version !== 0) {
    w.varint(kv.version);
    w.tag(0x20);
  }
  if (kv.modRevision !== 0) {
    w.varint(kv.modRevision);
    w.tag(0x18);
  }
  if (kv.createRevision !== 0) {
    w.varint(kv.createRevision);
    w.tag(0x10);
  }
  if (kv.key !== "") {
    w.byteString(kv.key);
    w.tag(0x0a);
  }
}

/** Writes a KeyValue as a field of another message. */
export function writeKeyValueField(w: Writer, tag: number, kv: KeyValue, keysOnly = false): void {
  const mark = w.written;
  writeKeyValue(w, kv, keysOnly);
  w.lengthSince(mark);
  w.tag(tag);
}

export function readKeyValue(r: Reader, end: number, from: KeyValue = NO_KEY_VALUE): KeyValue {
  let { key, createRevision, modRevision, version, value, lease } = from;
  while (r.position < end) {
    const tag = r.tag(end);
    switch (tag) {
      case 0x0a:
        key = r.byteString(end);
        break;
      case 0x10:
        createRevision = r.number(end);
        break;
      case 0x18:
        modRevision = r.number(end);
        break;
      case 0x20:
        version = r.number(end);
        break;
      case 0x2a:
        value = r.byteString(end);
        break;
      case 0x30:
        lease = r.int64(end);
        break;
      default:
        r.skip(tag, end);
    }
  }
  return { key, createRevision, modRevision, version, value, lease };
}

export function encodeKeyValue(kv: KeyValue): Uint8Array {
  writer.begin();
  writeKeyValue(writer, kv, false);
  return writer.finish();
}

/** @throws QuorateError MALFORMED_RESPONSE */
export function decodeKeyValue(bytes: Uint8Array): KeyValue {
  return decoded(readKeyValue, bytes, "response");
}

/** Writes the header as field 1 of a response. */
export function writeHeaderField(w: Writer, header: ResponseHeader): void {
  const mark = w.written;
  if (header.raftTerm !== 0) {
    w.varint(header.raftTerm);
    w.tag(0x20);
  }
  if (header.revision !== 0) {
    w.varint(header.revision);
    w.tag(0x18);
  }
  if (header.memberId !== 0n) {
    w.varint64(header.memberId);
    w.tag(0x10);
  }
  if (header.clusterId !== 0n) {
    w.varint64(header.clusterId);
    w.tag(0x08);
  }
  w.lengthSince(mark);
  w.tag(0x0a);
}

/** Reads a header field whose length prefix starts at `r.position`, and merges it into `from`. */
export function readHeaderField(r: Reader, end: number, from: ResponseHeader): ResponseHeader {
  const stop = r.lengthDelimited(end);
  let { clusterId, memberId, revision, raftTerm } = from;
  while (r.position < stop) {
    const tag = r.tag(stop);
    switch (tag) {
      case 0x08:
        clusterId = r.uint64(stop);
        break;
      case 0x10:
        memberId = r.uint64(stop);
        break;
      case 0x18:
        revision = r.number(stop);
        break;
      case 0x20:
        raftTerm = r.number(stop);
        break;
      default:
        r.skip(tag, stop);
    }
  }
  return { clusterId, memberId, revision, raftTerm };
}

export { NO_HEADER, NO_KEY_VALUE };
