/** Writes a gateway response. JSON is generated in slices, through the fair queue, and no faster than the client reads. */
import { type FairQueue, Flow } from "../../shared/grpc/fair-queue.ts";
import type { HttpExchange } from "../../shared/grpc/http-exchange.ts";

/** One JSON document: a unary response, or one line of a stream. */
export interface JsonDocument {
  readonly parts: Iterator<string>;
  /** The bytes of memory that `parts` retains until it is exhausted. */
  readonly heldBytes: number;
  /** If true, the document's slices are collected and sent in a single write instead of one by one. */
  readonly isOneChunk?: boolean;
}

const SLICE_CHARACTERS = 64 * 1024;
const HIGH_WATER_BYTES = 64 * 1024;

export class GatewayResponse {
  readonly #exchange: HttpExchange;
  readonly #flow: Flow;
  readonly #maxHeldBytes: number;
  readonly #documents: JsonDocument[] = [];
  /** Slices of the first document that are not written yet. */
  readonly #slices: Buffer[] = [];
  #status: number | null = null;
  #heldBytes = 0;
  #onDrain: (() => void) | null = null;
  #isStarted = false;
  #isEnded = false;
  #isFull = false;
  #isScheduled = false;
  #isBlocked = false;

  constructor(exchange: HttpExchange, fairly: FairQueue, maxHeldBytes: number) {
    this.#exchange = exchange;
    this.#flow = new Flow(fairly, 1);
    this.#maxHeldBytes = maxHeldBytes;
    exchange.onDrain(() => {
      this.#isBlocked = false;
      this.#schedule();
    });
  }

  get isEnded(): boolean {
    return this.#isEnded || this.#exchange.isClosed;
  }

  get writable(): boolean {
    return !this.#isFull && !this.isEnded;
  }

  onDrain(handle: () => void): void {
    this.#onDrain = handle;
  }

  write(document: JsonDocument): void {
    if (!this.isEnded) this.#enqueue(200, document);
  }

  /** Ends the response with a last document. `status` applies only if nothing was written before. */
  end(status: number, last: JsonDocument | string): void {
    if (this.isEnded) return;
    this.#isEnded = true;
    this.#enqueue(status, typeof last === "string" ? { parts: [last].values(), heldBytes: 0 } : last);
  }

  #enqueue(status: number, document: JsonDocument): void {
    this.#status ??= status;
    this.#heldBytes += document.heldBytes;
    const fits = document.heldBytes === 0 || this.#exchange.retain(document.heldBytes);
    if (!fits || this.#heldBytes > this.#maxHeldBytes) return this.#abort();
    this.#documents.push(document);
    if (this.#heldBytes >= HIGH_WATER_BYTES) this.#isFull = true;
    // Most unary responses are a single slice, which need not wait in the queue.
    if (this.#isEnded && !this.#isStarted && !this.#isScheduled) this.#advance();
    else this.#schedule();
  }

  #abort(): void {
    this.#isEnded = true;
    this.#exchange.abort();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#isBlocked || this.#documents.length === 0) return;
    this.#isScheduled = true;
    this.#flow.add(() => {
      this.#isScheduled = false;
      this.#advance();
    });
  }

  #advance(): void {
    const [document] = this.#documents;
    if (document === undefined || this.#exchange.isClosed) return;
    try {
      this.#writeSlice(document);
      this.#schedule();
    } catch {
      // Part of the document may have been sent, so an error cannot follow it.
      this.#abort();
    }
  }

  #writeSlice(document: JsonDocument): void {
    let text = "";
    let isComplete = false;
    while (!isComplete && text.length < SLICE_CHARACTERS) {
      const next = document.parts.next();
      if (next.done === true) isComplete = true;
      else text += next.value;
    }
    this.#slices.push(Buffer.from(text));
    if (isComplete) {
      this.#documents.shift();
      this.#heldBytes -= document.heldBytes;
      this.#exchange.retain(-document.heldBytes);
    }
    if (isComplete || document.isOneChunk !== true) this.#flush();
    if (!this.#isFull || this.#documents.length > 0 || this.isEnded) return;
    this.#isFull = false;
    this.#onDrain?.();
  }

  #flush(): void {
    const exchange = this.#exchange;
    const slices = this.#slices.splice(0);
    const chunk = slices.length === 1 && slices[0] !== undefined ? slices[0] : Buffer.concat(slices);
    const isLast = this.#isEnded && this.#documents.length === 0;
    if (!this.#isStarted) {
      this.#isStarted = true;
      exchange.setHeader("Content-Type", "application/json");
      if (isLast) exchange.setHeader("Content-Length", String(chunk.length));
      exchange.respond(this.#status ?? 200);
    }
    if (isLast) exchange.end(chunk);
    else this.#isBlocked = !exchange.write(chunk);
  }
}
