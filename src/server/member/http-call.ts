/** Handles one gateway call by translating between an HTTP exchange in JSON and a gRPC method. */
import { type DescMessage, type DescMethod, toBinary } from "@bufbuild/protobuf";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { type FairQueue, Flow, type WorkItem } from "../../shared/grpc/fair-queue.ts";
import type { HttpExchange } from "../../shared/grpc/http-exchange.ts";
import type { ResponseHeader, ResponseOp } from "../../shared/wire/kv.ts";
import { encodeTxnResponse } from "../../shared/wire/kv-codec.ts";
import { errorJson, HTTP_STATUS, streamErrorLine } from "./gateway-errors.ts";
import { GatewayRequest } from "./gateway-request.ts";
import { GatewayResponse, type JsonDocument } from "./gateway-response.ts";
import type { BidiCall, CallPeer, Method } from "./grpc-listener.ts";
import type { KvEncoder } from "./kv-encoder.ts";
import { heldBytesOf, kvJsonParts } from "./kv-json.ts";
import { jsonParts, messageFromJson } from "./message-json.ts";
import { errorFor } from "./messages.ts";

export interface HttpCallContext {
  readonly clock: Clock;
  readonly fairly: FairQueue;
  /** The size limit of a request message in protobuf. */
  readonly maxReceiveBytes: number;
  /** A call that holds more memory than this for its client is aborted. */
  readonly maxUnreadBytes: number;
}

/** JSON bytes allowed per protobuf byte. Base64 expands data by a factor of 1.33, and field names add more. */
const JSON_EXPANSION = 1.5;
/**
 * Stream messages up to this size are each written as one HTTP/1 chunk, for clients that parse chunks instead of lines.
 */
const ONE_CHUNK_BYTES = 4 * 1024 * 1024;
const NO_BYTES = new Uint8Array(0);

export class HttpCall implements BidiCall {
  readonly path: string;
  readonly peer: CallPeer;
  readonly #exchange: HttpExchange;
  readonly #schema: DescMethod;
  readonly #method: Method;
  readonly #flow: Flow;
  readonly #request: GatewayRequest;
  readonly #response: GatewayResponse;
  /**
   * The JSON document of a KV response, set by `kvEncoder`. If set, it is sent instead of the unary response's bytes.
   */
  #kvDocument: JsonDocument | null = null;
  #scheduled: WorkItem | null = null;
  #isStreaming = false;
  #onMessage: ((message: Uint8Array) => void) | null = null;
  #onEnd: (() => void) | null = null;

  /** Reads the request, and invokes the method when the first message has arrived. */
  static serve(exchange: HttpExchange, schema: DescMethod, method: Method, context: HttpCallContext): void {
    const call = new HttpCall(exchange, schema, method, context);
    exchange.onClose(() => {
      if (call.#scheduled?.dequeue() === true) call.#scheduled.run();
    });
  }

  private constructor(exchange: HttpExchange, schema: DescMethod, method: Method, context: HttpCallContext) {
    const { clock, fairly } = context;
    this.path = method.path;
    this.peer = exchange.peer;
    this.#exchange = exchange;
    this.#schema = schema;
    this.#method = method;
    this.#flow = exchange.flow ?? new Flow(fairly, 1);
    this.#response = new GatewayResponse(exchange, fairly, context.maxUnreadBytes);
    this.#request = new GatewayRequest(exchange, {
      clock,
      fairly,
      maxBytes: context.maxReceiveBytes * JSON_EXPANSION,
      isSequence: method.kind === "bidi",
      onMessage: (json) => this.#deliver(encoded(schema.input, json)),
      onEnd: () => {
        // As in etcd, a watch stays open until the client disconnects, even without watchers.
        if (schema.name !== "Watch" && !this.cancelled) this.#onEnd?.();
      },
      onError: (error) => this.end(errorFor(error)),
    });
  }

  /** Maps headers as etcd's gateway does. Authentication recognizes a gateway call by `grpcgateway-accept`. */
  metadata(name: string): string | null {
    const exchange = this.#exchange;
    if (name === "grpcgateway-accept") return exchange.header("accept") ?? "*/*";
    return exchange.header(`grpc-metadata-${name}`) ?? (name === "authorization" ? exchange.header(name) : null);
  }

  get kvEncoder(): KvEncoder {
    const defer = (header: ResponseHeader, op: ResponseOp): Uint8Array => {
      this.#kvDocument = { parts: kvJsonParts(header, op), heldBytes: heldBytesOf(op) };
      // Still encode a transaction's outcome, without its results, because the audit log reads it from the returned
      // bytes.
      return op.type === "txn" ? encodeTxnResponse(header, { ...op.result, responses: [] }) : NO_BYTES;
    };
    return {
      range: (header, result) => defer(header, { type: "range", revision: header.revision, result }),
      deleteRange: (header, result) => defer(header, { type: "deleteRange", revision: header.revision, result }),
      txn: (header, result) => defer(header, { type: "txn", revision: header.revision, result }),
    };
  }

  get cancelled(): boolean {
    return this.#response.isEnded;
  }

  onCancel(handle: () => void): void {
    if (this.cancelled) handle();
    else this.#exchange.onClose(handle);
  }

  scheduleWork(run: () => void): void {
    if (this.cancelled) run();
    else this.#scheduled = this.#flow.add(run) ?? this.#scheduled;
  }

  write(message: Uint8Array): boolean {
    const parts = resultLine(this.#schema.output, message);
    this.#response.write({ parts, heldBytes: message.length, isOneChunk: message.length <= ONE_CHUNK_BYTES });
    return this.writable;
  }

  get writable(): boolean {
    return this.#response.writable;
  }

  onDrain(handle: () => void): void {
    this.#response.onDrain(handle);
  }

  end(error?: QuorateError): void {
    if (error === undefined) this.#response.end(200, "");
    else this.#response.end(HTTP_STATUS[error.status], this.#isStreaming ? streamErrorLine(error) : errorJson(error));
  }

  onMessage(handle: (message: Uint8Array) => void): void {
    this.#onMessage = handle;
  }

  onEnd(handle: () => void): void {
    this.#onEnd = handle;
  }

  pause(): void {
    this.#request.pause();
  }

  resume(): void {
    this.#request.resume();
  }

  #deliver(message: Uint8Array): void {
    const method = this.#method;
    if (method.kind === "unary") return method.handle(message, this, (error, bytes) => this.#respond(error, bytes));
    const isFirst = !this.#isStreaming;
    this.#isStreaming = true;
    if (method.kind === "serverStream") return method.handle(message, this);
    if (isFirst) method.handle(this);
    if (!this.cancelled) this.#onMessage?.(message);
  }

  #respond(error: QuorateError | null, bytes: Uint8Array): void {
    if (error !== null) return this.end(error);
    const document = this.#kvDocument ?? { parts: jsonParts(this.#schema.output, bytes), heldBytes: bytes.length };
    // Further large reads on this connection wait while the client has too many unread bytes.
    this.#flow.addUnreadBytes(document.heldBytes);
    this.#exchange.onClose(() => this.#flow.releaseUnreadBytes(document.heldBytes));
    this.#response.end(200, document);
  }
}

function* resultLine(schema: DescMessage, message: Uint8Array): Generator<string> {
  yield '{"result":';
  yield* jsonParts(schema, message);
  yield "}\n";
}

function encoded(schema: DescMessage, json: string): Uint8Array {
  try {
    return toBinary(schema, messageFromJson(schema, json));
  } catch (error) {
    const why = isError(error) ? error.message : String(error);
    const message = `the request is not a valid ${schema.typeName} in JSON: ${why}`;
    throw new QuorateError("MALFORMED_REQUEST", GrpcStatus.invalidArgument, message, { cause: error });
  }
}
