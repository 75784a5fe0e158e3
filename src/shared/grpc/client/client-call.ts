/** One gRPC call: messages into and out of an HTTP/2 stream, its deadline, and how it ends. */
import { GrpcStatus } from "../../../errors.ts";
import { ErrorCode } from "../http2/frames.ts";
import type { Linked, LinkedQueue } from "../http2/linked-queue.ts";
import { type MessageConsumer, readMessages } from "../message-reader.ts";
import type { PartialMessage } from "../partial-message.ts";
import type { ClientStream, ResponseConsumer, StreamFault } from "./client-stream.ts";
import { type ResponseHead, statusOfHttp } from "./response-headers.ts";

/** Why no server said how a call ended. */
export interface CallFault {
  /**
   * `lost`: the connection is gone, or takes no more calls, or the server refused this one. `overdue`: its time is over.
   * `tooLarge`: a message of the answer is. `broken`: the server ended it without a word, or broke the rules.
   */
  readonly reason: "lost" | "overdue" | "tooLarge" | "broken";
  readonly status: GrpcStatus;
  readonly text: string;
  /** False: the request certainly was not and will not be acted on. */
  readonly mayHaveArrived: boolean;
}

/** What a call tells. `ended` or `failed` comes once, the last, and not before the call is in hand; none after `cancel`. */
export interface CallEvents {
  /** A message of the answer. A unary call has exactly one if it ends well, which comes just before that. */
  message(bytes: Uint8Array): void;
  /** The server said so; `status` is 0 if all is well. */
  ended(status: number, text: string, notApplied?: boolean): void;
  failed(fault: CallFault): void;
}

/** What a call asks of its client. */
export interface CallHost {
  /** Bytes of the largest message taken. */
  readonly maxMessageBytes: number;
  /** It is over. */
  onCallEnded(call: ClientCall): void;
}

export class ClientCall implements ResponseConsumer, MessageConsumer, Linked<ClientCall> {
  queue: LinkedQueue<ClientCall> | null = null;
  previous: ClientCall | null = null;
  next: ClientCall | null = null;
  /** When its time is over, ms on the clock; Infinity: never. */
  readonly deadline: number;
  readonly #host: CallHost;
  readonly #events: CallEvents;
  readonly #isUnary: boolean;
  #stream: ClientStream | null = null;
  #partial: PartialMessage | null = null;
  /** The only message of a unary call's answer, until its status has come. */
  #response: Uint8Array | null = null;
  #encoding = "identity";
  #isEnded = false;

  constructor(host: CallHost, events: CallEvents, isUnary: boolean, deadline: number) {
    this.#host = host;
    this.#events = events;
    this.#isUnary = isUnary;
    this.deadline = deadline;
  }

  /** Once, at once. */
  attach(stream: ClientStream): void {
    this.#stream = stream;
  }

  /** Sends a message, of a call with many; dropped when it is over. */
  send(message: Uint8Array): void {
    if (!this.#isEnded) this.#stream?.send(message);
  }

  /** Messages wait at the server, but for those that it may send already. */
  pause(): void {
    this.#stream?.pause();
  }

  resume(): void {
    this.#stream?.resume();
  }

  /** Gives it up; nothing is told any more. Returns whether the request may have arrived. */
  cancel(): boolean {
    const mayHaveArrived = this.#mayHaveArrived;
    if (!this.#isEnded) this.#cancelStream();
    return mayHaveArrived;
  }

  /** Its time is over. */
  expire(): void {
    const mayHaveArrived = this.#mayHaveArrived;
    this.#fail({
      reason: "overdue",
      status: GrpcStatus.deadlineExceeded,
      text: "no response before the deadline",
      mayHaveArrived,
    });
  }

  /** What the stream calls, from here on. */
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

  /** What the reader of messages asks, from here on. */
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

  /** Memory is taken as bytes come, up to the largest message. */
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

  /** The stream is still under way, and the server did wrong. */
  #abortAsBroken(text: string): void {
    this.#fail({ reason: "broken", status: GrpcStatus.internal, text, mayHaveArrived: true });
  }

  /** The stream is over. */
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

/** What a reset says of a call (gRPC over HTTP/2, "Errors"), but that nobody is believed to have refused who did not say so. */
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
