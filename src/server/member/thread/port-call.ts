/** The server side of one call from the application, as the member's services see it. */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { Flow } from "../../../shared/grpc/fair-queue.ts";
import type { BidiCall, Method } from "../grpc-listener.ts";
import { errorFor } from "../messages.ts";
import { type FromMember, type Metadata, REPLY_COST, WINDOW_BYTES } from "./protocol.ts";

export interface PortCallContext {
  readonly clock: Pick<Clock, "soon">;
  /** The fair-queue flow in which large responses wait to be built. */
  readonly flow: Flow;
  sendEnd(message: FromMember, bytes?: Uint8Array): void;
  onClosed(id: number): void;
}

export class PortCall implements BidiCall {
  readonly isLocal = true;
  readonly #id: number;
  readonly #method: Method;
  readonly #metadata: Metadata;
  readonly #context: PortCallContext;
  #isClosed = false;
  /** Whether a unary or server-streaming call has received its single request. */
  #hasRequest = false;
  #isPaused = false;
  #waiting: Uint8Array[] = [];
  /** Bytes of responses that the application has not consumed yet, including `REPLY_COST` for each. */
  #unconsumedBytes = 0;
  #onCancel: (() => void)[] = [];
  #onMessage: ((message: Uint8Array) => void) | null = null;
  #onDrain: (() => void) | null = null;

  constructor(id: number, method: Method, metadata: Metadata, context: PortCallContext) {
    this.#id = id;
    this.#method = method;
    this.#metadata = metadata;
    this.#context = context;
  }

  get path(): string {
    return this.#method.path;
  }

  get cancelled(): boolean {
    return this.#isClosed;
  }

  get writable(): boolean {
    return !this.#isClosed && this.#unconsumedBytes < WINDOW_BYTES;
  }

  metadata(name: string): string | null {
    return this.#metadata[name] ?? null;
  }

  onCancel(handle: () => void): void {
    if (this.#isClosed) handle();
    else this.#onCancel.push(handle);
  }

  scheduleWork(run: () => void): void {
    this.#context.flow.add(() => this.#guarded(run));
  }

  write(message: Uint8Array): boolean {
    if (this.#isClosed) return false;
    this.#unconsumedBytes += message.length + REPLY_COST;
    this.#context.sendEnd({ is: "reply", id: this.#id }, message);
    return this.writable;
  }

  onDrain(handle: () => void): void {
    this.#onDrain = handle;
  }

  end(error?: QuorateError): void {
    if (this.#isClosed) return;
    if (error === undefined) this.#context.sendEnd({ is: "end", id: this.#id, error: null });
    else {
      const { status, message: text } = error;
      const sendEnd = (): void => this.#context.sendEnd({ is: "end", id: this.#id, error: { status, text } });
      // A failing member fails its calls before it reports its own failure. Defer the error, so that the application
      // learns the cause first.
      this.#context.clock.soon(sendEnd);
    }
    this.#close();
  }

  onMessage(handle: (message: Uint8Array) => void): void {
    this.#onMessage = handle;
  }

  /** Does nothing, because the application cancels streams instead of half-closing them. */
  onEnd(): void {}

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    while (!this.#isPaused && !this.#isClosed) {
      const message = this.#waiting.shift();
      if (message === undefined) return;
      this.#guarded(() => this.#onMessage?.(message));
    }
  }

  /** Starts the call. This and the following public methods are called by `PortServer`. */
  begin(): void {
    const method = this.#method;
    if (method.kind === "bidi") this.#guarded(() => method.handle(this));
  }

  request(bytes: Uint8Array): void {
    if (this.#isClosed) return;
    const method = this.#method;
    if (method.kind === "bidi") {
      this.#waiting.push(bytes);
      if (!this.#isPaused) this.resume();
      return;
    }
    if (this.#hasRequest) {
      const message = `${this.path} expects one request message, but received more`;
      return this.end(new QuorateError("UNIMPLEMENTED", GrpcStatus.unimplemented, message));
    }
    this.#hasRequest = true;
    this.#guarded(() => {
      if (method.kind === "serverStream") return method.handle(bytes, this);
      method.handle(bytes, this, (error, response) => {
        if (error !== null) this.end(error);
        else this.#respond(response);
      });
    });
  }

  onConsumed(bytes: number): void {
    const wasWritable = this.writable;
    this.#unconsumedBytes -= bytes;
    if (!wasWritable && this.writable) this.#guarded(() => this.#onDrain?.());
  }

  cancel(): void {
    if (!this.#isClosed) this.#close();
  }

  #respond(response: Uint8Array): void {
    if (this.#isClosed) return;
    this.#context.sendEnd({ is: "response", id: this.#id }, response);
    this.#close();
  }

  #close(): void {
    this.#isClosed = true;
    this.#waiting = [];
    this.#context.onClosed(this.#id);
    const handlers = this.#onCancel;
    this.#onCancel = [];
    for (const handle of handlers) this.#guarded(handle);
  }

  /** Runs service code. An exception fails only this call. */
  #guarded(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.end(errorFor(error));
    }
  }
}
