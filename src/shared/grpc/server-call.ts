/**
 * One gRPC call: messages out of and into an HTTP/2 stream, its deadline, and what becomes of it when either side does
 * wrong. One class for all kinds of calls, so that a call costs one object.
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

/** What the calls of one door share. */
export interface CallContext {
  readonly timers: Pick<Clock, "after">;
  /** Bytes of the largest message taken. */
  readonly maxReceiveBytes: number;
  /** Bytes of the largest message sent. */
  readonly maxSendBytes: number;
  readonly isLocal: boolean;
  /** The value of `grpc-accept-encoding`. */
  readonly encodings: string;
}

/** A unary answer of so few bytes always has room: what a write has done must be told, whatever else waits for the client. */
const SMALL_RESPONSE_BYTES = 1_024;

export class ServerCall implements BidiCall, StreamConsumer, MessageConsumer {
  readonly peer: CallPeer;
  readonly #context: CallContext;
  readonly #stream: Stream;
  readonly #head: CallHead;
  #partial: PartialMessage | null = null;
  /** The only message of a call that has one. */
  #request: Uint8Array | null = null;
  #deadline: Scheduled | null = null;
  /** Work that waits for its turn, or has had it. */
  #workItem: WorkItem | null = null;
  /** What it is answered is made in its turn. */
  #usesFairQueue = false;
  /** Somebody has answered to the end: nothing is taken any more. */
  #isResponseEnded = false;
  #isCancelled = false;
  /** Handlers of its end; most calls have none. */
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
    // What ran at once may have brought about a piece that waits.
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

  /** What the stream calls, from here on. */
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
    // It is needed until it is answered: a read, or a lock, may wait for long.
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

  /** Answers a unary call. */
  #respond(error: QuorateError | null, response: Uint8Array): void {
    if (error !== null) return this.end(error);
    if (this.#isResponseEnded) return;
    if (response.length <= SMALL_RESPONSE_BYTES) this.#stream.send(response);
    else this.#send(response, this.#usesFairQueue);
    this.end();
  }

  /** A message that cannot wait for its client ends its own call, and no other. */
  #send(message: OutgoingMessage, usesFairQueue = false): void {
    const { maxSendBytes } = this.#context;
    const { length } = message;
    if (length > maxSendBytes) {
      // In the words of etcd's server.
      const text = `grpc: trying to send message larger than max (${length} vs. ${maxSendBytes})`;
      return this.#failResponse(errorTrailers(GrpcStatus.resourceExhausted, text));
    }
    if (usesFairQueue) return this.#stream.respond(message);
    if (this.#stream.hasCapacity(length)) return this.#stream.send(message);
    // Clients ask again, in a while, if they may.
    const text = `quorate: more than ${maxSendBytes} bytes of responses are queued on this connection: request less data at once`;
    this.#failResponse(errorTrailers(GrpcStatus.unavailable, text));
  }

  /** The service is told now: its client may not read the end for long. */
  #failResponse(trailers: Trailers): void {
    this.#isResponseEnded = true;
    this.#stream.end(trailers);
    this.#notifyCancelled();
  }

  /** What the reader of messages asks, from here on. */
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

  /** Whether a message that begins like this may come; if not, the call is over. */
  acceptsPrefix(flag: number, length: number): boolean {
    const { maxReceiveBytes } = this.#context;
    if (flag !== 0) this.#refuse(this.#compressionFlagError(flag));
    else if (length > maxReceiveBytes) {
      // In the words of etcd's server.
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
      // It is kept until the client ends the request, which it may never do.
      if (!this.#stream.remoteEnded) this.addBufferedBytes(message.length);
    } else {
      this.#refuse(
        errorTrailers(GrpcStatus.unimplemented, `${this.path} expects one request message, but received more`),
      );
    }
  }

  /** Answers in place of the service, and tells it. */
  #refuse(trailers: Trailers): void {
    if (this.#isResponseEnded) return;
    this.#isResponseEnded = true;
    this.#request = null;
    this.#partial = null;
    this.#stream.end(trailers);
    this.#notifyCancelled();
  }

  /** The client does not wait any longer. */
  #expire(): void {
    this.#isResponseEnded = true;
    this.#stream.abort(errorTrailers(GrpcStatus.deadlineExceeded, "context deadline exceeded"), ErrorCode.cancel);
    this.#notifyCancelled();
  }

  /** Runs a service's code. What it throws is its call's misfortune, and nobody else's. */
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
