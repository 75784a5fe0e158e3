/**
 * The client side of one gRPC call: it reads and writes messages on an HTTP/2 stream, and reports how the call ended.
 */
import { GrpcStatus } from "../../../errors.ts";
import { ErrorCode } from "../http2/frames.ts";
import type { Linked, LinkedQueue } from "../http2/linked-queue.ts";
import { type MessageConsumer, readMessages } from "../message-reader.ts";
import type { PartialMessage } from "../partial-message.ts";
import type { ClientStream, ResponseConsumer, StreamFault } from "./client-stream.ts";
import { type ResponseHead, statusOfHttp } from "./response-headers.ts";

/** Describes a call that ended without a status from the server. */
export interface CallFault {
  /**
   * - `lost`: the connection closed or accepts no more calls, or the server refused this call.
   * - `overdue`: the deadline passed.
   * - `tooLarge`: a response message exceeds the size limit.
   * - `broken`: the server ended the call without a status, or violated the protocol.
   */
  readonly reason: "lost" | "overdue" | "tooLarge" | "broken";
  readonly status: GrpcStatus;
  readonly text: string;
  /** False only if the server has not processed the request and never will. */
  readonly mayHaveArrived: boolean;
}

/**
 * The callbacks of a call. The last one is either `ended` or `failed`, and it never fires before the caller has the
 * call object. None fires after `cancel`.
 */
export interface CallEvents {
  /** Receives a response message. A successful unary call delivers exactly one, just before `ended`. */
  message(bytes: Uint8Array): void;
  /**
   * Reports the gRPC status that the server sent, or one derived from the HTTP status of a non-gRPC response. `status`
   * is 0 on success.
   */
  ended(status: number, text: string, notApplied?: boolean): void;
  failed(fault: CallFault): void;
}

/** The part of the client that a call depends on. */
export interface CallHost {
  /** The maximum size of a received message, in bytes. */
  readonly maxMessageBytes: number;
  /** Called when the call has ended. */
  onCallEnded(call: ClientCall): void;
}

export class ClientCall implements ResponseConsumer, MessageConsumer, Linked<ClientCall> {
  queue: LinkedQueue<ClientCall> | null = null;
  previous: ClientCall | null = null;
  next: ClientCall | null = null;
  /** The clock time in ms at which the call expires, or Infinity if it has no deadline. */
  deadline: number;
  readonly #timeoutMs: number;
  readonly #latestDeadline: number;
  readonly #host: CallHost;
  readonly #events: CallEvents;
  readonly #isUnary: boolean;
  #stream: ClientStream | null = null;
  #partial: PartialMessage | null = null;
  /** The response message of a unary call, held until its status arrives. */
  #response: Uint8Array | null = null;
  #encoding = "identity";
  #isEnded = false;

  constructor(
    host: CallHost,
    events: CallEvents,
    isUnary: boolean,
    now: number,
    timeoutMs: number,
    maxTimeoutMs: number,
  ) {
    this.#host = host;
    this.#events = events;
    this.#isUnary = isUnary;
    this.deadline = now + timeoutMs;
    this.#timeoutMs = timeoutMs;
    this.#latestDeadline = now + maxTimeoutMs;
  }

  get isInMessage(): boolean {
    return this.#partial !== null;
  }

  /** Counts the timeout from `time`, if that is after the start, as far as the call's maximum allows. */
  restartTimeout(time: number): void {
    const deadline = Math.min(time + this.#timeoutMs, this.#latestDeadline);
    if (deadline > this.deadline) this.deadline = deadline;
  }

  /** Attaches the call's stream. Called once, right after construction. */
  attach(stream: ClientStream): void {
    this.#stream = stream;
  }

  /** Sends a message on a streaming call. The message is dropped if the call has ended. */
  send(message: Uint8Array): void {
    if (!this.#isEnded) this.#stream?.send(message);
  }

  /** Applies backpressure to the server. Messages within the window already granted may still arrive. */
  pause(): void {
    this.#stream?.pause();
  }

  resume(): void {
    this.#stream?.resume();
  }

  /** Cancels the call, and suppresses all further events. Returns true if the request may have arrived. */
  cancel(): boolean {
    const mayHaveArrived = this.#mayHaveArrived;
    if (!this.#isEnded) this.#cancelStream();
    return mayHaveArrived;
  }

  /** Fails the call because its deadline has passed. */
  expire(): void {
    const mayHaveArrived = this.#mayHaveArrived;
    this.#fail({
      reason: "overdue",
      status: GrpcStatus.deadlineExceeded,
      text: "no response before the deadline",
      mayHaveArrived,
    });
  }

  /**
   * Ends the call if the response headers have an HTTP status other than 200 or a non-gRPC content type. Implements
   * `ResponseConsumer`.
   */
  head({ httpStatus, isGrpc, contentType, encoding }: ResponseHead): void {
    if (httpStatus !== 200) {
      const status = httpStatus ?? 0;
      this.#cancelStream();
      return this.#events.ended(statusOfHttp(status), `received HTTP status ${status} instead of a gRPC response`);
    }
    this.#encoding = encoding;
    if (!isGrpc)
      this.#abortAsBroken(`the response has content-type "${contentType}": the endpoint is not a gRPC server`);
  }

  received(bytes: Uint8Array, from: number, to: number): void {
    this.#partial = readMessages(this, this.#partial, bytes, from, to);
  }

  ended(last: ResponseHead | null): void {
    if (this.#isEnded) return;
    const response = this.#response;
    const partial = this.#partial;
    this.#markEnded();
    if (last === null) return this.#reportBroken("the response ended without a status");
    const { grpcStatus, httpStatus, grpcMessage } = last;
    if (grpcStatus === null) {
      if (httpStatus === null || httpStatus === 200)
        return this.#reportBroken("the response ended without a grpc-status");
      return this.#events.ended(
        statusOfHttp(httpStatus),
        `received HTTP status ${httpStatus} instead of a gRPC response`,
      );
    }
    if (grpcStatus !== GrpcStatus.ok) return this.#events.ended(grpcStatus, grpcMessage, last?.notApplied);
    if (partial !== null) return this.#reportBroken("the response ended in the middle of a message");
    if (this.#isUnary) {
      if (response === null) return this.#reportBroken("the response has status OK but no message");
      this.#events.message(response);
    }
    this.#events.ended(GrpcStatus.ok, "");
  }

  failed({ type, text, code, mayHaveArrived }: StreamFault): void {
    if (this.#isEnded) return;
    this.#markEnded();
    const isLost = type === "lost" || (type === "reset" && !mayHaveArrived);
    const status = isLost ? GrpcStatus.unavailable : type === "malformed" ? GrpcStatus.internal : statusOfReset(code);
    this.#events.failed({ reason: isLost ? "lost" : "broken", status, text, mayHaveArrived });
  }

  /** False once the call has ended. Implements `MessageConsumer`. */
  get wantsMessages(): boolean {
    return !this.#isEnded;
  }

  acceptsPrefix(flag: number, length: number): boolean {
    const { maxMessageBytes } = this.#host;
    if (flag !== 0) {
      this.#abortAsBroken(
        `a response message has compression flag ${flag} (grpc-encoding: ${this.#encoding}), but compression is not supported`,
      );
    } else if (length > maxMessageBytes) {
      const text = `a message of ${length} bytes is larger than ${maxMessageBytes}`;
      this.#fail({ reason: "tooLarge", status: GrpcStatus.resourceExhausted, text, mayHaveArrived: true });
    }
    return !this.#isEnded;
  }

  /** Always returns true: the client limits only the size of each message. */
  addBufferedBytes(): boolean {
    return true;
  }

  expectBytes(bytes: number): void {
    this.#stream?.expect(bytes);
  }

  consumeMessage(message: Uint8Array): void {
    if (!this.#isUnary) this.#events.message(message);
    else if (this.#response === null) this.#response = message;
    else this.#abortAsBroken("expected one response message, but received more");
  }

  get #mayHaveArrived(): boolean {
    return this.#stream?.mayHaveArrived ?? false;
  }

  /** Fails the call for a protocol violation by the server, and cancels the stream, which is still open. */
  #abortAsBroken(text: string): void {
    this.#fail({ reason: "broken", status: GrpcStatus.internal, text, mayHaveArrived: true });
  }

  /** Reports a protocol violation by the server after the stream has closed. */
  #reportBroken(text: string): void {
    this.#events.failed({ reason: "broken", status: GrpcStatus.internal, text, mayHaveArrived: true });
  }

  #fail(fault: CallFault): void {
    if (this.#isEnded) return;
    this.#cancelStream();
    this.#events.failed(fault);
  }

  #cancelStream(): void {
    this.#markEnded();
    this.#stream?.cancel();
  }

  #markEnded(): void {
    this.#isEnded = true;
    this.#partial = null;
    this.#response = null;
    this.#host.onCallEnded(this);
  }
}

/**
 * Maps an RST_STREAM error code to a gRPC status (gRPC over HTTP/2, "Errors"). Only an explicit REFUSED_STREAM maps to
 * UNAVAILABLE.
 */
function statusOfReset(code: number): GrpcStatus {
  switch (code) {
    case ErrorCode.refusedStream:
      return GrpcStatus.unavailable;
    case ErrorCode.cancel:
      return GrpcStatus.cancelled;
    case ErrorCode.enhanceYourCalm:
      return GrpcStatus.resourceExhausted;
    default:
      return GrpcStatus.internal;
  }
}
