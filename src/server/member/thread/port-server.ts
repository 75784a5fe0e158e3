/**
 * Serves the application that embeds the member. It offers the same methods as the gRPC server, over a message port
 * between threads. The client cannot be dead or hostile, but it may be slow: if the application's event loop is
 * blocked, its streams are paused, and each buffers only its flow-control window.
 */
import { availableParallelism } from "node:os";
import type { MessagePort } from "node:worker_threads";
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { PendingMap } from "../../../shared/collections/pending-map.ts";
import { FairQueue, Flow } from "../../../shared/grpc/fair-queue.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { Method } from "../grpc-listener.ts";
import type { CallTable, ExtraListener } from "../server.ts";
import { type MessageBatch, MessageBatcher, unpack } from "./message-batch.ts";
import { PortCall, type PortCallContext } from "./port-call.ts";
import type { FromApplication, FromMember, Metadata } from "./protocol.ts";
import { Spinner } from "./spinner.ts";

const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";

export interface PortServerOptions extends CallTable {
  readonly port: MessagePort;
  readonly clock: Clock;
}

export class PortServer implements ExtraListener {
  readonly #port: MessagePort;
  readonly #clock: Clock;
  readonly #maxReceiveBytes: number;
  readonly #methods: ReadonlyMap<string, Method>;
  readonly #batcher: MessageBatcher<FromMember>;
  readonly #calls = new PendingMap<PortCall>();
  /** The number of open calls, apart from lease keep-alive streams. */
  #activeCalls = 0;
  #lastOpened: { readonly path: string; readonly metadata: Metadata } = { path: "", metadata: {} };
  readonly #context: PortCallContext;
  #isClosed = false;
  /** Called whenever a call ends while the server is closing. */
  #onCallClosed: (() => void) | null = null;

  constructor({ port, clock, methods, maxReceiveBytes }: PortServerOptions) {
    this.#port = port;
    this.#clock = clock;
    this.#maxReceiveBytes = maxReceiveBytes;
    this.#methods = new Map(methods.map((method) => [method.path, method]));
    this.#batcher = new MessageBatcher(port, clock);
    // On one core, spinning would delay the application thread.
    const spinner = availableParallelism() > 1 ? new Spinner(clock) : null;
    this.#context = {
      clock,
      flow: new Flow(new FairQueue(clock), 1),
      sendEnd: (message, bytes) => this.#batcher.add(message, bytes),
      onClosed: (id) => {
        // If this call was the last one open, not counting keep-alive streams, flush immediately, because there is no
        // other response or event to batch with.
        if (this.#calls.get(id)?.path !== KEEP_ALIVE && --this.#activeCalls === 0) this.#batcher.flush();
        this.#calls.delete(id);
        spinner?.responded();
        this.#onCallClosed?.();
      },
    };
    port.on("message", (batch: MessageBatch) => {
      spinner?.received();
      unpack<FromApplication>(batch, (message, bytes) => this.#handleMessage(message, bytes));
    });
  }

  /** The number of calls in flight. */
  get calls(): number {
    return this.#calls.size;
  }

  async close(drainMs: number): Promise<void> {
    this.#isClosed = true;
    if (this.#calls.size > 0) {
      const drained = Promise.withResolvers<void>();
      const timer = this.#clock.after(drainMs, drained.resolve);
      this.#onCallClosed = () => {
        if (this.#calls.size === 0) drained.resolve();
      };
      await drained.promise;
      timer.cancel();
      for (const call of this.#calls.values()) call.cancel();
    }
    // Wait one event-loop iteration, so that the last batch is sent before the port closes.
    await new Promise<void>((resolve) => this.#clock.soon(resolve));
    this.#port.close();
  }

  #handleMessage(message: FromApplication, bytes: Uint8Array): void {
    if (message.is === "open") this.#lastOpened = message;
    if (message.is === "open" || message.is === "reopen") return this.#open(message.id);
    const call = this.#calls.get(message.id);
    // The call ended on this side while the message was in flight.
    if (call === undefined) return;
    switch (message.is) {
      case "request":
        if (bytes.length > this.#maxReceiveBytes) return call.end(etcdErrors.requestTooLarge());
        return call.request(bytes);
      case "taken":
        return call.onConsumed(message.bytes);
      case "cancel":
        return call.cancel();
    }
  }

  #open(id: number): void {
    const { path, metadata } = this.#lastOpened;
    if (path !== KEEP_ALIVE) this.#activeCalls++;
    const method = this.#methods.get(path);
    const call = new PortCall(id, method ?? unknownMethod(path), metadata, this.#context);
    this.#calls.set(id, call);
    if (this.#isClosed) call.end(etcdErrors.serverStopped());
    else call.begin();
  }
}

function unknownMethod(path: string): Method {
  const error = new QuorateError("UNIMPLEMENTED", GrpcStatus.unimplemented, `unknown method ${path}`);
  return { kind: "bidi", path, handle: (call) => call.end(error) };
}
