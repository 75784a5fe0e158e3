/**
 * Server-side codecs for lease renewals.
 *
 *     LeaseKeepAliveRequest  { 1 ID }
 *     LeaseKeepAliveResponse { 1 header, 2 ID, 3 TTL }
 */
import { decoded, writeHeaderField, writer } from "./key-value-codec.ts";
import type { LeaseId, ResponseHeader } from "./kv.ts";
import type { Reader } from "./reader.ts";

function readKeepAliveRequest(r: Reader, end: number): LeaseId {
  let id = 0n;
  while (r.position < end) {
    const tag = r.tag(end);
    if (tag === 0x08) id = r.int64(end);
    else r.skip(tag, end);
  }
  return id;
}

/** @throws QuorateError MALFORMED_REQUEST */
export function decodeKeepAliveRequest(bytes: Uint8Array): LeaseId {
  return decoded(readKeepAliveRequest, bytes, "request");
}

export function encodeKeepAliveResponse(header: ResponseHeader, id: LeaseId, ttlSeconds: number): Uint8Array {
  writer.begin();
  if (ttlSeconds !== 0) {
    writer.varint(ttlSeconds);
    writer.tag(0x18);
  }
  if (id !== 0n) {
    writer.varint64(id);
    writer.tag(0x10);
  }
  writeHeaderField(writer, header);
  return writer.finish();
}
