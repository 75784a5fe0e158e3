/** Adapts each kind of `FileContents` to a sequence of byte chunks. */

import { badValue } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { FileContents } from "./types.ts";

export interface Source {
  readonly chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  readonly size?: number;
  /** Closes a stream after a failed put, even if a read is pending. */
  cancel?(): void;
}

interface NodeStream extends AsyncIterable<unknown> {
  readonly readableEnded?: boolean;
  on?(event: "error", listener: () => void): unknown;
  destroy?(): unknown;
}

const CALL = "files.put";

/**
 * Streams that have already been read. They are rejected, because retrying a put with one would store an empty or
 * truncated file.
 */
const used = new WeakSet<object>();

export function sourceOf(contents: FileContents): Source {
  const bytes = bytesIn(contents, "contents");
  if (bytes !== null) return { chunks: [bytes], size: bytes.length };
  if (contents instanceof Blob) return { ...ofWebStream(contents.stream()), size: contents.size };
  if (contents instanceof ReadableStream) return ofWebStream(contents);
  if (Symbol.asyncIterator in Object(contents)) return ofIterable(contents as NodeStream);
  throw badValue(contents, CALL, "contents", "give a string, bytes, a Blob, a stream or an async iterable");
}

function bytesIn(value: unknown, name: string): Uint8Array | null {
  if (typeof value === "string") return new TextEncoder().encode(is.text(value, CALL, name));
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return value instanceof ArrayBuffer ? new Uint8Array(value) : null;
}

function chunkOf(value: unknown): Uint8Array {
  const bytes = bytesIn(value, "a chunk of contents");
  if (bytes === null) throw badValue(value, CALL, "a chunk of contents", "give a stream of bytes or strings");
  return bytes;
}

function claim(stream: object, isConsumed: boolean): void {
  if (isConsumed || used.has(stream))
    throw badValue(stream, CALL, "contents", "it was already read; open a new stream");
  used.add(stream);
}

function ofWebStream(stream: ReadableStream<unknown>): Source {
  claim(stream, stream.locked);
  const reader = stream.getReader();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield chunkOf(next.value);
  }
  return { chunks: chunks(), cancel: () => void reader.cancel().catch(() => undefined) };
}

function ofIterable(stream: NodeStream): Source {
  if ("next" in stream || "pipe" in stream) claim(stream, stream.readableEnded === true);
  // Prevents an unhandled `error` event if the stream fails before the upload starts to read it. The iterator throws
  // that error later.
  stream.on?.("error", () => undefined);
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of stream) yield chunkOf(chunk);
  }
  return { chunks: chunks(), cancel: () => void stream.destroy?.() };
}
