/**
 * The server side of one gRPC call. It reads and writes messages on an HTTP/2 stream, enforces the deadline, and
 * handles errors from the client or the service. One class serves all call types, so that a call allocates one object.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import type { BidiCall, CallPeer } from "./call.ts";
import type { WorkItem } from "./fair-queue.ts";
import { ErrorCode } from "./http2/frames.ts";
import type { Stream, StreamConsumer, Trailers } from "./http2/stream.ts";
import { type MessageConsumer, readMessages } from "./message-reader.ts";
import type { PartialMessage } from "./partial-message.ts";
import { type CallHead, fieldValue } from "./request-headers.ts";
import type { OutgoingMessage, SplitMessage } from "./split-message.ts";
import { errorTrailers, OK, serviceErrorTrailers } from "./trailers.ts";

/** State shared by all calls of one server. */
export interface CallContext {
  readonly timers: Pick<Clock, "after">;
  /** The maximum size of a received message, in bytes. */
  readonly maxReceiveBytes: number;
  /** The maximum size of a sent message, in bytes. */
  readonly maxSendBytes: number;
  readonly isLocal: boolean;
  /** The value of `grpc-accept-encoding`. */
  readonly encodings: string;
}

/**
 * A unary response up to this size bypasses the send limit: the client must learn the result of a write, however much
 * else is queued.
 */
const SMALL_RESPONSE_BYTES = 1_024;

export class ServerCall implements BidiCall, StreamConsumer, MessageConsumer {
  readonly peer: CallPeer;
  readonly #context: CallContext;
  readonly #stream: Stream;
  readonly #head: CallHead;
  #partial: PartialMessage | null = null;
  /** The request message of a unary or server-streaming call, held until the client ends the stream. */
  #request: Uint8Array | null = null;
  #deadline: Scheduled | null = null;
  /** The call's latest item in the fair queue. It may have run already. */
  #workItem: WorkItem | null = null;
  /** True if the response is built through the fair queue. */
  #usesFairQueue = false;
  /** True once the response has ended. Further input and writes are dropped. */
  #isResponseEnded = false;
  #isCancelled = false;
  /** The `onCancel` handlers. Allocated lazily, because most calls have none. */
  #onCancel: (() => void)[] | null = null;
  #onMessage: ((message: Uint8Array) => void) | null = null;
  #onEnd: (() => void) | null = null;
  #onDrain: (() => void) | null = null;

  constructor(stream: Stream, head: CallHead, peer: CallPeer, context: CallContext) {
    this.peer = peer;
    this.#stream = stream;
    this.#head = head;
    this.#context = context;
  }

  get path(): string {
    return this.#head.path;
  }

  get isLocal(): boolean {
    return this.#context.isLocal;
  }

  get cancelled(): boolean {
    return this.#isCancelled;
  }

  get writable(): boolean {
    return !this.#isResponseEnded && !this.#isCancelled && !this.#stream.isFull;
  }

  metadata(name: string): string | null {
    return fieldValue(this.#head.fields, name);
  }

  onCancel(handle: () => void): void {
    if (this.#isCancelled) handle();
    else if (this.#onCancel === null) this.#onCancel = [handle];
    else this.#onCancel.push(handle);
  }

  scheduleWork(run: () => void): void {
    const guarded = (): void => this.#runGuarded(run);
    if (this.#isCancelled) return guarded();
    this.#usesFairQueue = true;
    const item = this.#stream.flow.add(guarded);
    // Work that ran immediately may have queued another item, which must not be overwritten with null.
    if (item !== null) this.#workItem = item;
  }

  write(message: OutgoingMessage): boolean {
    if (this.#isResponseEnded || this.#isCancelled) return false;
    this.#send(message);
    return this.writable;
  }

  writeSplit(message: SplitMessage): boolean {
    return this.write(message);
  }

  onDrain(handle: () => void): void {
    this.#onDrain = handle;
  }

  end(error?: QuorateError): void {
    if (this.#isResponseEnded) return;
    this.#isResponseEnded = true;
    this.#stream.end(error === undefined ? OK : serviceErrorTrailers(error));
  }

  onMessage(handle: (message: Uint8Array) => void): void {
    this.#onMessage = handle;
  }

  onEnd(handle: () => void): void {
    this.#onEnd = handle;
  }

  pause(): void {
    this.#stream.pause();
  }

  resume(): void {
    this.#stream.resume();
  }

  /**
   * Rejects an invalid or already expired call. Otherwise starts the deadline timer and, for a bidirectional call,
   * invokes the handler. The methods from here to `closed` implement `StreamConsumer`.
   */
  opened(): void {
    const { target, refusal, timeoutMs } = this.#head;
    if (target === null) {
      if (refusal !== null) this.#refuse(refusal);
      return;
    }
    if (timeoutMs <= 0) return this.#expire();
    if (timeoutMs !== Number.POSITIVE_INFINITY) {
      this.#deadline = this.#context.timers.after(timeoutMs, () => this.#expire());
    }
    if (target.kind === "bidi") this.#runGuarded(() => target.handle(this));
  }

  received(bytes: Uint8Array, from: number, to: number): void {
    if (this.#isResponseEnded) return;
    this.#partial = readMessages(this, this.#partial, bytes, from, to);
  }

  ended(): void {
    if (this.#isResponseEnded) return;
    const { target } = this.#head;
    if (target === null) return;
    if (this.#partial !== null) {
      return this.#refuse(errorTrailers(GrpcStatus.internal, "the request ended in the middle of a message"));
    }
    if (target.kind === "bidi") return this.#runGuarded(() => this.#onEnd?.());
    const request = this.#request;
    if (request === null) {
      return this.#refuse(
        errorTrailers(GrpcStatus.unimplemented, `${this.path} expects one request message, but received none`),
      );
    }
    this.#request = null;
    // The request counts against the memory limit until the response is sent, because a read or a lock may wait for a
    // long time.
    if (!this.addBufferedBytes(request.length - this.#stream.bufferedBytes)) return;
    try {
      if (target.kind === "unary") target.handle(request, this, (error, response) => this.#respond(error, response));
      else target.handle(request, this);
    } catch (error) {
      this.#fail(error);
    }
  }

  drained(): void {
    if (!this.#isResponseEnded) this.#runGuarded(() => this.#onDrain?.());
  }

  closed(): void {
    this.#isResponseEnded = true;
    this.#request = null;
    this.#partial = null;
    this.#notifyCancelled();
  }

  /** Completes a unary call with an error or a response message. */
  #respond(error: QuorateError | null, response: Uint8Array): void {
    if (error !== null) return this.end(error);
    if (this.#isResponseEnded) return;
    if (response.length <= SMALL_RESPONSE_BYTES) this.#stream.send(response);
    else this.#send(response, this.#usesFairQueue);
    this.end();
  }

  /**
   * Queues a message. Fails this call, but not the connection, if the message is too large, or if the connection's send
   * buffer is full and the message was not built through the fair queue.
   */
  #send(message: OutgoingMessage, usesFairQueue = false): void {
    const { maxSendBytes } = this.#context;
    const { length } = message;
    if (length > maxSendBytes) {
      // The text matches etcd's server.
      const text = `grpc: trying to send message larger than max (${length} vs. ${maxSendBytes})`;
      return this.#failResponse(errorTrailers(GrpcStatus.resourceExhausted, text));
    }
    if (usesFairQueue) return this.#stream.respond(message);
    if (this.#stream.hasCapacity(length)) return this.#stream.send(message);
    // With UNAVAILABLE, clients retry later if the call is safe to retry.
    const text = `quorate: more than ${maxSendBytes} bytes of responses are queued on this connection: request less data at once`;
    this.#failResponse(errorTrailers(GrpcStatus.unavailable, text));
  }

  /**
   * Ends the response with an error and notifies the service immediately, because the client may not read the trailers
   * for a long time.
   */
  #failResponse(trailers: Trailers): void {
    this.#isResponseEnded = true;
    this.#stream.end(trailers);
    this.#notifyCancelled();
  }

  /**
   * False once the response has ended. The public members from here to `consumeMessage` implement `MessageConsumer`.
   */
  get wantsMessages(): boolean {
    return !this.#isResponseEnded;
  }

  addBufferedBytes(bytes: number): boolean {
    if (this.#stream.addBufferedBytes(bytes)) return true;
    const text = "this connection has too many large requests in flight; retry when some have completed";
    this.#refuse(errorTrailers(GrpcStatus.resourceExhausted, text));
    return false;
  }

  expectBytes(bytes: number): void {
    this.#stream.expect(bytes);
  }

  /**
   * Validates the compression flag and length of a message. Rejects the call and returns false if either is
   * unacceptable.
   */
  acceptsPrefix(flag: number, length: number): boolean {
    const { maxReceiveBytes } = this.#context;
    if (flag !== 0) this.#refuse(this.#compressionFlagError(flag));
    else if (length > maxReceiveBytes) {
      // The text matches etcd's server.
      const text = `grpc: received message larger than max (${length} vs. ${maxReceiveBytes})`;
      this.#refuse(errorTrailers(GrpcStatus.resourceExhausted, text));
    }
    return !this.#isResponseEnded;
  }

  #compressionFlagError(flag: number): Trailers {
    const { encoding } = this.#head;
    if (flag !== 1)
      return errorTrailers(GrpcStatus.internal, `a message has the flag ${flag}, which is neither 0 nor 1`);
    if (encoding === "identity") {
      return errorTrailers(
        GrpcStatus.internal,
        "a message is flagged as compressed, but grpc-encoding names no compression",
      );
    }
    const text = `"${encoding}" compression is not supported: send uncompressed messages`;
    return errorTrailers(GrpcStatus.unimplemented, text, [["grpc-accept-encoding", this.#context.encodings]]);
  }

  consumeMessage(message: Uint8Array): void {
    const { target } = this.#head;
    if (target?.kind === "bidi") {
      this.#runGuarded(() => this.#onMessage?.(message));
    } else if (this.#request === null) {
      this.#request = message;
      // The message stays buffered until the client ends the request, which it may never do.
      if (!this.#stream.remoteEnded) this.addBufferedBytes(message.length);
    } else {
      this.#refuse(
        errorTrailers(GrpcStatus.unimplemented, `${this.path} expects one request message, but received more`),
      );
    }
  }

  /** Ends the call with an error generated by the server, and notifies the service. */
  #refuse(trailers: Trailers): void {
    if (this.#isResponseEnded) return;
    this.#isResponseEnded = true;
    this.#request = null;
    this.#partial = null;
    this.#stream.end(trailers);
    this.#notifyCancelled();
  }

  /** Aborts the call because its deadline has passed. */
  #expire(): void {
    this.#isResponseEnded = true;
    this.#stream.abort(errorTrailers(GrpcStatus.deadlineExceeded, "context deadline exceeded"), ErrorCode.cancel);
    this.#notifyCancelled();
  }

  /** Runs service code. An exception fails only this call. */
  #runGuarded(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    const text = isError(error) ? error.message : String(error);
    this.end(new QuorateError("INTERNAL", GrpcStatus.internal, `internal error: ${text}`, { cause: error }));
  }

  #notifyCancelled(): void {
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    this.#deadline?.cancel();
    const item = this.#workItem;
    if (item?.dequeue() === true) item.run();
    const handlers = this.#onCancel;
    if (handlers === null) return;
    this.#onCancel = null;
    for (const handle of handlers) this.#runGuarded(handle);
  }
}
