/**
 * One gRPC call: messages out of and into an HTTP/2 stream, its deadline, and what becomes of it when either side does
 * wrong. One class for all kinds of calls, so that a call costs one object.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import type { BidiCall, CallPeer } from "./call.ts";
import type { Piece } from "./fair-queue.ts";
import { ErrorCode } from "./http2/frames.ts";
import type { Ending, Stream, StreamConsumer } from "./http2/stream.ts";
import { type MessageTaker, readMessages } from "./message-reader.ts";
import type { PartialMessage } from "./partial-message.ts";
import { type CallHead, valueOf } from "./request-headers.ts";
import type { OutgoingMessage, SplitMessage } from "./split-message.ts";
import { failure, OK, serviceFailure } from "./trailers.ts";

/** What the calls of one door share. */
export interface CallContext {
  readonly timers: Pick<Clock, "after">;
  /** Bytes of the largest message taken. */
  readonly maxReceiveBytes: number;
  /** Bytes of the largest message sent. */
  readonly maxSendBytes: number;
  readonly isOwn: boolean;
  /** The value of `grpc-accept-encoding`. */
  readonly encodings: string;
}

/** A unary answer of so few bytes always has room: what a write has done must be told, whatever else waits for the client. */
const SMALL_ANSWER_BYTES = 1_024;

export class ServerCall implements BidiCall, StreamConsumer, MessageTaker {
  readonly peer: CallPeer;
  readonly #context: CallContext;
  readonly #stream: Stream;
  readonly #head: CallHead;
  #partial: PartialMessage | null = null;
  /** The only message of a call that has one. */
  #request: Uint8Array | null = null;
  #deadline: Scheduled | null = null;
  /** Work that waits for its turn, or has had it. */
  #piece: Piece | null = null;
  /** What it is answered is made in its turn. */
  #hadTurn = false;
  /** Somebody has answered to the end: nothing is taken any more. */
  #isAnswered = false;
  #isOver = false;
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

  get isOwn(): boolean {
    return this.#context.isOwn;
  }

  get cancelled(): boolean {
    return this.#isOver;
  }

  get writable(): boolean {
    return !this.#isAnswered && !this.#isOver && !this.#stream.isFull;
  }

  metadata(name: string): string | null {
    return valueOf(this.#head.fields, name);
  }

  onCancel(handle: () => void): void {
    if (this.#isOver) handle();
    else if (this.#onCancel === null) this.#onCancel = [handle];
    else this.#onCancel.push(handle);
  }

  inTurn(run: () => void): void {
    const guarded = (): void => this.#guarded(run);
    if (this.#isOver) return guarded();
    this.#hadTurn = true;
    const piece = this.#stream.flow.add(guarded);
    // What ran at once may have brought about a piece that waits.
    if (piece !== null) this.#piece = piece;
  }

  write(message: OutgoingMessage): boolean {
    if (this.#isAnswered || this.#isOver) return false;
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
    if (this.#isAnswered) return;
    this.#isAnswered = true;
    this.#stream.end(error === undefined ? OK : serviceFailure(error));
  }

  onMessage(handle: (message: Uint8Array) => void): void {
    this.#onMessage = handle;
  }

  onEnd(handle: () => void): void {
    this.#onEnd = handle;
  }

  pause(): void {
    this.#stream.hold();
  }

  resume(): void {
    this.#stream.release();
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
    if (target.kind === "bidi") this.#guarded(() => target.handle(this));
  }

  received(bytes: Uint8Array, from: number, to: number): void {
    if (this.#isAnswered) return;
    this.#partial = readMessages(this, this.#partial, bytes, from, to);
  }

  ended(): void {
    if (this.#isAnswered) return;
    const { target } = this.#head;
    if (target === null) return;
    if (this.#partial !== null) {
      return this.#refuse(failure(GrpcStatus.internal, "the request ended in the middle of a message"));
    }
    if (target.kind === "bidi") return this.#guarded(() => this.#onEnd?.());
    const request = this.#request;
    if (request === null) {
      return this.#refuse(
        failure(GrpcStatus.unimplemented, `${this.path} expects one request message, but received none`),
      );
    }
    this.#request = null;
    // It is needed until it is answered: a read, or a lock, may wait for long.
    if (!this.keeps(request.length - this.#stream.keptBytes)) return;
    try {
      if (target.kind === "unary") target.handle(request, this, (error, response) => this.#answer(error, response));
      else target.handle(request, this);
    } catch (error) {
      this.#fail(error);
    }
  }

  drained(): void {
    if (!this.#isAnswered) this.#guarded(() => this.#onDrain?.());
  }

  closed(): void {
    this.#isAnswered = true;
    this.#request = null;
    this.#partial = null;
    this.#tellOver();
  }

  /** Answers a unary call. */
  #answer(error: QuorateError | null, response: Uint8Array): void {
    if (error !== null) return this.end(error);
    if (this.#isAnswered) return;
    if (response.length <= SMALL_ANSWER_BYTES) this.#stream.send(response);
    else this.#send(response, this.#hadTurn);
    this.end();
  }

  /** A message that cannot wait for its client ends its own call, and no other. */
  #send(message: OutgoingMessage, isInTurn = false): void {
    const { maxSendBytes } = this.#context;
    const { length } = message;
    if (length > maxSendBytes) {
      // In the words of etcd's server.
      const text = `grpc: trying to send message larger than max (${length} vs. ${maxSendBytes})`;
      return this.#giveUp(failure(GrpcStatus.resourceExhausted, text));
    }
    if (isInTurn) return this.#stream.answer(message);
    if (this.#stream.hasRoom(length)) return this.#stream.send(message);
    // Clients ask again, in a while, if they may.
    const text = `quorate: more than ${maxSendBytes} bytes of responses are queued on this connection: request less data at once`;
    this.#giveUp(failure(GrpcStatus.unavailable, text));
  }

  /** The service is told now: its client may not read the end for long. */
  #giveUp(ending: Ending): void {
    this.#isAnswered = true;
    this.#stream.end(ending);
    this.#tellOver();
  }

  /** What the reader of messages asks, from here on. */
  get takesMessages(): boolean {
    return !this.#isAnswered;
  }

  keeps(bytes: number): boolean {
    if (this.#stream.keep(bytes)) return true;
    const text = "this connection has too many large requests in flight; retry when some have completed";
    this.#refuse(failure(GrpcStatus.resourceExhausted, text));
    return false;
  }

  expects(bytes: number): void {
    this.#stream.expect(bytes);
  }

  /** Whether a message that begins like this may come; if not, the call is over. */
  accepts(flag: number, length: number): boolean {
    const { maxReceiveBytes } = this.#context;
    if (flag !== 0) this.#refuse(this.#refusalOfFlag(flag));
    else if (length > maxReceiveBytes) {
      // In the words of etcd's server.
      const text = `grpc: received message larger than max (${length} vs. ${maxReceiveBytes})`;
      this.#refuse(failure(GrpcStatus.resourceExhausted, text));
    }
    return !this.#isAnswered;
  }

  #refusalOfFlag(flag: number): Ending {
    const { encoding } = this.#head;
    if (flag !== 1) return failure(GrpcStatus.internal, `a message has the flag ${flag}, which is neither 0 nor 1`);
    if (encoding === "identity") {
      return failure(GrpcStatus.internal, "a message is flagged as compressed, but grpc-encoding names no compression");
    }
    const text = `"${encoding}" compression is not supported: send uncompressed messages`;
    return failure(GrpcStatus.unimplemented, text, [["grpc-accept-encoding", this.#context.encodings]]);
  }

  take(message: Uint8Array): void {
    const { target } = this.#head;
    if (target?.kind === "bidi") {
      this.#guarded(() => this.#onMessage?.(message));
    } else if (this.#request === null) {
      this.#request = message;
      // It is kept until the client ends the request, which it may never do.
      if (!this.#stream.remoteEnded) this.keeps(message.length);
    } else {
      this.#refuse(failure(GrpcStatus.unimplemented, `${this.path} expects one request message, but received more`));
    }
  }

  /** Answers in place of the service, and tells it. */
  #refuse(ending: Ending): void {
    if (this.#isAnswered) return;
    this.#isAnswered = true;
    this.#request = null;
    this.#partial = null;
    this.#stream.end(ending);
    this.#tellOver();
  }

  /** The client does not wait any longer. */
  #expire(): void {
    this.#isAnswered = true;
    this.#stream.abort(failure(GrpcStatus.deadlineExceeded, "context deadline exceeded"), ErrorCode.cancel);
    this.#tellOver();
  }

  /** Runs a service's code. What it throws is its call's misfortune, and nobody else's. */
  #guarded(run: () => void): void {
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

  #tellOver(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#deadline?.cancel();
    const piece = this.#piece;
    if (piece?.leave() === true) piece.run();
    const handlers = this.#onCancel;
    if (handlers === null) return;
    this.#onCancel = null;
    for (const handle of handlers) this.#guarded(handle);
  }
}
