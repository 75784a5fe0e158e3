/** A plain HTTP request on an HTTP/2 stream. It shares its connection's flow control and limits with gRPC calls. */
import type { CallPeer } from "./call.ts";
import type { Flow } from "./fair-queue.ts";
import { encodeBlock } from "./hpack/encoder.ts";
import type { HttpExchange, HttpHandler } from "./http-exchange.ts";
import { ErrorCode } from "./http2/frames.ts";
import type { RequestHead } from "./http2/request-headers.ts";
import { MAX_BLOCK_BYTES } from "./http2/sender.ts";
import type { Stream, StreamConsumer, Trailers } from "./http2/stream.ts";
import { fieldValue } from "./request-headers.ts";

const NO_TRAILERS: Trailers = { block: null, trailersOnly: null };
/**
 * The number of queued response bytes at which `write` returns false. It is lower than the high-water mark of a gRPC
 * stream, so that thousands of large responses fit in one connection's limit.
 */
const HIGH_WATER_BYTES = 64 * 1024;

export class Http2Exchange implements HttpExchange, StreamConsumer {
  readonly method: string;
  readonly target: string;
  readonly peer: CallPeer;
  readonly flow: Flow;
  readonly #stream: Stream;
  readonly #head: RequestHead;
  readonly #handler: HttpHandler;
  readonly #responseHeaders = new Map<string, string>();
  readonly #onClose: (() => void)[] = [];
  #onData: ((chunk: Uint8Array) => void) | null = null;
  #onEnd: (() => void) | null = null;
  #onDrain: (() => void) | null = null;

  constructor(stream: Stream, head: RequestHead, peer: CallPeer, handler: HttpHandler) {
    this.method = head.method;
    this.target = head.path;
    this.peer = peer;
    this.flow = stream.flow;
    this.#stream = stream;
    this.#head = head;
    this.#handler = handler;
    stream.prefixBytes = 0;
  }

  get isClosed(): boolean {
    return this.#stream.isClosed;
  }

  header(name: string): string | null {
    const { fields } = this.#head;
    return (name === "host" ? fieldValue(fields, ":authority") : null) ?? fieldValue(fields, name);
  }

  readBody(onData: (chunk: Uint8Array) => void, onEnd: () => void): void {
    this.#onData = onData;
    this.#onEnd = onEnd;
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  retain(bytes: number): boolean {
    return this.isClosed || this.#stream.addBufferedBytes(bytes);
  }

  setHeader(name: string, value: string): void {
    this.#responseHeaders.set(name.toLowerCase(), value);
  }

  respond(status: number): void {
    const block = encodeBlock([[":status", String(status)], ...this.#responseHeaders]);
    if (block.length > MAX_BLOCK_BYTES) this.abort();
    else this.#stream.responseHead = block;
  }

  write(chunk: Uint8Array): boolean {
    const stream = this.#stream;
    if (chunk.length === 0 || this.method === "HEAD") return !stream.isFull;
    if (!stream.hasCapacity(chunk.length)) stream.reset(ErrorCode.enhanceYourCalm);
    stream.send(chunk);
    if (stream.queuedBytes >= HIGH_WATER_BYTES) stream.isFull = true;
    return !stream.isFull;
  }

  end(chunk?: Uint8Array): void {
    const stream = this.#stream;
    // Ending the response during an upload resets the stream, and curl 7 then discards the response. So a body of known
    // length is read first. A body of unknown length is not awaited, because the client may be waiting for the
    // response.
    if (
      stream.remainingBodyBytes >= 0 &&
      !stream.remoteEnded &&
      !stream.headersSent &&
      this.retain(chunk?.length ?? 0)
    ) {
      this.#onData = null;
      this.#onEnd = () => this.end(chunk);
      return stream.resume();
    }
    if (chunk !== undefined) this.write(chunk);
    stream.end(NO_TRAILERS);
  }

  abort(): void {
    this.#stream.reset(ErrorCode.cancel);
  }

  onDrain(handle: () => void): void {
    this.#onDrain = handle;
  }

  onClose(handle: () => void): void {
    if (this.isClosed) handle();
    else this.#onClose.push(handle);
  }

  // StreamConsumer

  opened(): void {
    this.#handler(this);
  }

  received(bytes: Uint8Array, from: number, to: number): void {
    this.#onData?.(bytes.subarray(from, to));
  }

  ended(): void {
    this.#onEnd?.();
  }

  drained(): void {
    this.#onDrain?.();
  }

  closed(): void {
    for (const handle of this.#onClose.splice(0)) handle();
  }
}
