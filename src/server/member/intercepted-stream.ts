import { GrpcStatus, type QuorateError } from "../../errors.ts";
import { writeMessage } from "../../shared/grpc/call.ts";
import type { Linked, LinkedQueue } from "../../shared/grpc/http2/linked-queue.ts";
import type { OutgoingMessage, SplitMessage } from "../../shared/grpc/split-message.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { RecordOutcome } from "./access/audit.ts";
import type { BidiCall, Call, StreamCall } from "./grpc-listener.ts";
import { errorFor } from "./messages.ts";
import type { CallMeter } from "./metric-families/calls.ts";

/** Wraps a streaming call to meter its messages and to report its end exactly once. */
export class InterceptedStream implements BidiCall, Linked<InterceptedStream> {
  queue: LinkedQueue<InterceptedStream> | null = null;
  previous: InterceptedStream | null = null;
  next: InterceptedStream | null = null;
  /**
   * Records the call's outcome in the audit log. The outcome is known once the server sends its first message or the
   * stream ends.
   */
  recordOutcome: RecordOutcome | undefined;
  readonly #call: BidiCall;
  readonly #meter: CallMeter;
  #ended: ((status: GrpcStatus) => void) | null;
  #cancelHandlers: (() => void)[] = [];
  #onMessage: ((message: Uint8Array) => void) | null = null;
  #onEnd: (() => void) | null = null;
  /** The client's input that is buffered between `hold` and `release`. Null while the stream is not held. */
  #held: (() => void)[] | null = null;

  constructor(call: BidiCall | StreamCall, meter: CallMeter, ended: (status: GrpcStatus) => void) {
    this.#call = call as BidiCall;
    this.#meter = meter;
    this.#ended = ended;
    call.onCancel(() => this.#finish(GrpcStatus.cancelled));
  }

  get path(): string {
    return this.#call.path;
  }

  get peer(): Call["peer"] {
    return this.#call.peer;
  }

  get cancelled(): boolean {
    return this.#ended === null;
  }

  get writable(): boolean {
    return this.#call.writable;
  }

  get isLocal(): boolean {
    return this.#call.isLocal === true;
  }

  metadata(name: string): string | null {
    return this.#call.metadata(name);
  }

  /**
   * Registers a cancellation handler, which also runs when the service ends the stream. The gRPC server does not
   * reliably report such an end, because it does not finish a stream whose client has stopped reading.
   */
  onCancel(handle: () => void): void {
    if (this.#ended === null) handle();
    else this.#cancelHandlers.push(handle);
  }

  scheduleWork(run: () => void): void {
    this.#call.scheduleWork(run);
  }

  write(message: OutgoingMessage): boolean {
    if (this.#ended === null) return false;
    this.#meter.sent(message);
    this.recordOutcome?.(null);
    return writeMessage(this.#call, message);
  }

  writeSplit(message: SplitMessage): boolean {
    return this.write(message);
  }

  onDrain(handle: () => void): void {
    this.#call.onDrain(handle);
  }

  end(error?: QuorateError): void {
    if (this.#ended === null) return;
    this.recordOutcome?.(error ?? null);
    this.#finish(error === undefined ? GrpcStatus.ok : error.status);
    this.#call.end(error);
  }

  onMessage(handle: (message: Uint8Array) => void): void {
    this.#onMessage = (message) => {
      this.#meter.received(message);
      handle(message);
    };
    if (this.#held === null) this.#call.onMessage(this.#onMessage);
  }

  onEnd(handle: () => void): void {
    if (this.#held === null) this.#call.onEnd(handle);
    else this.#onEnd = handle;
  }

  /** Buffers the client's input, for a service that is started later. Flow control bounds the buffer. */
  hold(): void {
    if (this.#held !== null) return;
    this.#held = [];
    this.#call.onMessage((message) => {
      if (this.#held === null) return this.#onMessage?.(message);
      const copy = new Uint8Array(message);
      this.#held.push(() => this.#onMessage?.(copy));
    });
    this.#call.onEnd(() => {
      if (this.#held === null) this.#onEnd?.();
      else this.#held.push(() => this.#onEnd?.());
    });
    this.pause();
  }

  /** Resumes a stream that `hold` paused, and delivers the buffered input. Ends the stream if a handler throws. */
  release(): void {
    if (this.#held === null) return;
    try {
      // Resume before delivering the buffered input, so that the service can pause the stream again.
      if (!this.cancelled) this.resume();
      for (const deliver of this.#held) if (!this.cancelled) deliver();
    } catch (error) {
      this.end(errorFor(error));
    }
    this.#held = null;
  }

  pause(): void {
    this.#call.pause();
  }

  resume(): void {
    this.#call.resume();
  }

  #finish(status: GrpcStatus): void {
    const ended = this.#ended;
    if (ended === null) return;
    this.#ended = null;
    this.recordOutcome?.(etcdErrors.requestCanceled());
    ended(status);
    for (const handle of this.#cancelHandlers.splice(0)) handle();
  }
}
