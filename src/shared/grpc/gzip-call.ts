/**
 * A call with `grpc-encoding: gzip`. Responses are sent uncompressed, which gRPC allows.
 *
 * A message can inflate a thousandfold, so flow control alone does not bound the work. Messages therefore wait in
 * compressed form, and are inflated one at a time through the connection's fair queue.
 */
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import type { CallPeer } from "./call.ts";
import type { WorkItem } from "./fair-queue.ts";
import type { Stream } from "./http2/stream.ts";
import type { CallHead } from "./request-headers.ts";
import { type CallContext, ServerCall } from "./server-call.ts";

/**
 * Decompresses gzip data. Returns null as soon as the output exceeds `maxBytes`.
 * @throws Error if the input is not valid gzip
 */
export type Gunzip = (compressed: Uint8Array, maxBytes: number) => Uint8Array | null;

const COMPRESSED = 1;
/** The memory overhead of a queued message, in addition to its payload. */
const ENTRY_BYTES = 128;

export class GzipCall extends ServerCall {
  readonly #stream: Stream;
  readonly #gunzip: Gunzip;
  readonly #maxBytes: number;
  readonly #waiting: { readonly bytes: Uint8Array; readonly isCompressed: boolean }[] = [];
  #scheduled: WorkItem | null = null;
  #isNextCompressed = false;
  #isPaused = false;
  #isEndPending = false;

  constructor(stream: Stream, head: CallHead, peer: CallPeer, context: CallContext, gunzip: Gunzip) {
    super(stream, head, peer, context);
    this.#stream = stream;
    this.#gunzip = gunzip;
    this.#maxBytes = context.maxReceiveBytes;
  }

  override acceptsPrefix(flag: number, length: number): boolean {
    this.#isNextCompressed = flag === COMPRESSED;
    return super.acceptsPrefix(this.#isNextCompressed ? 0 : flag, length);
  }

  override consumeMessage(bytes: Uint8Array): void {
    if (!this.addBufferedBytes(bytes.length + ENTRY_BYTES)) return;
    this.#waiting.push({ bytes, isCompressed: this.#isNextCompressed });
    this.#stream.pause();
    this.#schedule();
  }

  override ended(): void {
    if (this.#waiting.length === 0) super.ended();
    else this.#isEndPending = true;
  }

  override pause(): void {
    this.#isPaused = true;
    super.pause();
  }

  override resume(): void {
    this.#isPaused = false;
    this.#schedule();
  }

  override closed(): void {
    this.#scheduled?.dequeue();
    this.#waiting.length = 0;
    super.closed();
  }

  #schedule(): void {
    if (this.#isPaused || this.#scheduled !== null) return;
    if (this.#waiting.length === 0) return this.#stream.resume();
    // If the work item runs immediately, `add` returns null, and the item may already have scheduled the next one. Keep
    // `#scheduled` in that case.
    this.#scheduled = this.#stream.flow.add(() => this.#deliverNext()) ?? this.#scheduled;
  }

  #deliverNext(): void {
    this.#scheduled = null;
    const next = this.#waiting.shift();
    if (next === undefined || !this.wantsMessages) return;
    this.#stream.addBufferedBytes(-next.bytes.length - ENTRY_BYTES);
    const message = next.isCompressed ? this.#inflate(next.bytes) : next.bytes;
    if (message instanceof QuorateError) return this.end(message);
    super.consumeMessage(message);
    if (this.#isEndPending && this.#waiting.length === 0) super.ended();
    else this.#schedule();
  }

  #inflate(bytes: Uint8Array): Uint8Array | QuorateError {
    try {
      const message = this.#gunzip(bytes, this.#maxBytes);
      if (message !== null) return message;
      const text = `grpc: received message after decompression larger than max ${this.#maxBytes}`;
      return new QuorateError("RESOURCE_EXHAUSTED", GrpcStatus.resourceExhausted, text);
    } catch (cause) {
      const text = `grpc: failed to decompress the message: ${isError(cause) ? cause.message : String(cause)}`;
      return new QuorateError("INTERNAL", GrpcStatus.internal, text, { cause });
    }
  }
}
