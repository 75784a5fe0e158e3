/** A test client built on @grpc/grpc-js. It sends raw bytes or generated protobuf messages to the server under test. */
import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { Client, type ClientDuplexStream, credentials, Metadata, type ServiceError } from "@grpc/grpc-js";
import type { Address } from "../../../environment.ts";

/** The gRPC status code and message of a failed call. */
export interface Failure {
  readonly code: number;
  readonly details: string;
}

const asBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes);
const asIs = (bytes: Buffer): Buffer => bytes;

export class TestClient {
  readonly #client: Client;

  constructor({ host, port }: Address) {
    this.#client = new Client(`${host}:${port}`, credentials.createInsecure(), {
      "grpc.max_receive_message_length": -1,
      "grpc.use_local_subchannel_pool": 1,
    });
  }

  /** Makes a unary call, and resolves to the response bytes or the failure. */
  raw(path: string, request: Uint8Array, metadata: Record<string, string> = {}): Promise<Uint8Array | Failure> {
    return new Promise((resolve) => {
      this.#client.makeUnaryRequest(path, asBuffer, asIs, request, metadataOf(metadata), (error, response) => {
        if (error !== null) resolve({ code: error.code, details: error.details });
        else resolve(response ?? new Uint8Array(0));
      });
    });
  }

  /** @throws Error if the call fails */
  async call<I extends DescMessage, O extends DescMessage>(
    path: string,
    input: I,
    output: O,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>> {
    const response = await this.raw(path, toBinary(input, create(input, request)));
    if (!(response instanceof Uint8Array)) throw new Error(`${path}: ${response.code} ${response.details}`);
    return fromBinary(output, response);
  }

  /**
   * Makes a call that is expected to fail, and returns the failure.
   * @throws Error if the call succeeds
   */
  async failure<I extends DescMessage>(
    path: string,
    input: I,
    request: MessageInitShape<I>,
    metadata: Record<string, string> = {},
  ): Promise<Failure> {
    const response = await this.raw(path, toBinary(input, create(input, request)), metadata);
    if (response instanceof Uint8Array) throw new Error(`${path} was expected to fail, but succeeded`);
    return response;
  }

  /** Collects all messages of a server stream. `failure` is null if the stream ended normally. */
  stream(
    path: string,
    request: Uint8Array,
    metadata: Record<string, string> = {},
  ): Promise<{ messages: Uint8Array[]; failure: Failure | null }> {
    return new Promise((resolve) => {
      const messages: Uint8Array[] = [];
      const call = this.#client.makeServerStreamRequest(path, asBuffer, asIs, request, metadataOf(metadata));
      call.on("data", (message: Buffer) => messages.push(message));
      call.on("end", () => resolve({ messages, failure: null }));
      call.on("error", (error: ServiceError) => {
        resolve({ messages, failure: { code: error.code, details: error.details } });
      });
    });
  }

  open<I extends DescMessage, O extends DescMessage>(
    path: string,
    input: I,
    output: O,
    metadata: Record<string, string> = {},
  ): TestStream<I, O> {
    const call = this.#client.makeBidiStreamRequest(path, asBuffer, asIs, metadataOf(metadata));
    return new TestStream(call, input, output);
  }

  close(): void {
    this.#client.close();
  }
}

/** A bidirectional stream whose responses are read one at a time. */
export class TestStream<I extends DescMessage, O extends DescMessage> {
  readonly call: ClientDuplexStream<Uint8Array, Buffer>;
  readonly #input: I;
  readonly #output: O;
  readonly #received: MessageShape<O>[] = [];
  #failure: Failure | null = null;
  #ended = false;
  #wake: () => void = () => undefined;

  constructor(call: ClientDuplexStream<Uint8Array, Buffer>, input: I, output: O) {
    this.call = call;
    this.#input = input;
    this.#output = output;
    call.on("data", (bytes: Buffer) => {
      this.#received.push(fromBinary(output, bytes));
      this.#wake();
    });
    call.on("error", (error: ServiceError) => {
      this.#failure = { code: error.code, details: error.details };
      this.#wake();
    });
    call.on("end", () => {
      this.#ended = true;
      this.#wake();
    });
  }

  send(message: MessageInitShape<I>): void {
    this.call.write(toBinary(this.#input, create(this.#input, message)));
  }

  /**
   * Returns the next message.
   * @throws Error if the stream ends or fails first
   */
  async next(): Promise<MessageShape<O>> {
    for (;;) {
      const message = this.#received.shift();
      if (message !== undefined) return message;
      if (this.#failure !== null) throw new Error(`the stream failed: ${this.#failure.code} ${this.#failure.details}`);
      if (this.#ended) throw new Error("the stream ended");
      await this.#waitForChange();
    }
  }

  /** The number of received messages that have not been read. */
  get unread(): number {
    return this.#received.length;
  }

  /** Waits for the stream to fail, and returns the failure. */
  async failed(): Promise<Failure> {
    while (this.#failure === null) await this.#waitForChange();
    return this.#failure;
  }

  cancel(): void {
    this.call.cancel();
  }

  get output(): O {
    return this.#output;
  }

  #waitForChange(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

function metadataOf(values: Record<string, string>): Metadata {
  const metadata = new Metadata();
  for (const [name, value] of Object.entries(values)) metadata.set(name, value);
  return metadata;
}
