/** Reads a gateway request's body: one JSON message, or a sequence of them for a bidirectional call. */
import type { Clock, Scheduled } from "../../environment.ts";
import { type FairQueue, Flow } from "../../shared/grpc/fair-queue.ts";
import type { HttpExchange } from "../../shared/grpc/http-exchange.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import { JsonSplitter } from "./json-splitter.ts";

/** Timeout for receiving the complete first message. */
const FIRST_MESSAGE_MS = 10_000;

export interface GatewayRequestOptions {
  readonly clock: Clock;
  readonly fairly: FairQueue;
  /** The size limit of one JSON message. */
  readonly maxBytes: number;
  readonly isSequence: boolean;
  /** Called with each JSON message. An empty body counts as one empty message. */
  readonly onMessage: (json: string) => void;
  readonly onEnd: () => void;
  /** Called if a message is too large or another handler throws. No handler is called afterwards. */
  readonly onError: (error: unknown) => void;
}

export class GatewayRequest {
  readonly #exchange: HttpExchange;
  readonly #options: GatewayRequestOptions;
  readonly #flow: Flow;
  readonly #body = new JsonSplitter();
  readonly #deadline: Scheduled;
  #hasMessage = false;
  #isTooLarge = false;
  #isComplete = false;
  #isDone = false;
  #isPaused = false;
  #isScheduled = false;

  constructor(exchange: HttpExchange, options: GatewayRequestOptions) {
    this.#exchange = exchange;
    this.#options = options;
    this.#flow = new Flow(options.fairly, 1);
    this.#deadline = options.clock.after(FIRST_MESSAGE_MS, () => exchange.abort());
    exchange.onClose(() => this.#deadline.cancel());
    exchange.readBody(
      (chunk) => this.#receive(chunk),
      () => {
        this.#isComplete = true;
        this.#deadline.cancel();
        if (options.isSequence) this.#schedule();
        else this.#guarded(() => this.#finish());
      },
    );
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#schedule();
  }

  #receive(chunk: Uint8Array): void {
    // Read an oversized body to its end and discard it, because many clients do not read the response until they have
    // finished sending.
    if (this.#isDone || this.#isTooLarge) return;
    if (!this.#exchange.retain(chunk.length)) return this.#exchange.abort();
    this.#body.append(chunk);
    if (this.#options.isSequence) {
      this.#exchange.pause();
      this.#schedule();
    } else {
      this.#isTooLarge = this.#body.length > this.#options.maxBytes;
    }
  }

  #schedule(): void {
    if (this.#isScheduled || this.#isPaused) return;
    this.#isScheduled = true;
    this.#flow.add(() => {
      this.#isScheduled = false;
      this.#guarded(() => this.#deliverNext());
    });
  }

  #deliverNext(): void {
    const buffered = this.#body.length;
    const json = this.#body.next();
    const size = json === null ? buffered : buffered - this.#body.length;
    if (size > this.#options.maxBytes) throw etcdErrors.requestTooLarge();
    if (json === null) return this.#isComplete ? this.#finish() : this.#exchange.resume();
    this.#exchange.retain(-size);
    this.#deadline.cancel();
    this.#hasMessage = true;
    this.#options.onMessage(json);
    this.#schedule();
  }

  #finish(): void {
    this.#isDone = true;
    if (this.#isTooLarge) throw etcdErrors.requestTooLarge();
    const rest = this.#body.rest().trim();
    if (rest !== "" || !this.#hasMessage) this.#options.onMessage(rest === "" ? "{}" : rest);
    this.#options.onEnd();
  }

  #guarded(run: () => void): void {
    if (this.#isDone || this.#exchange.isClosed) return;
    try {
      run();
    } catch (error) {
      this.#isDone = true;
      this.#exchange.resume();
      this.#options.onError(error);
    }
  }
}
