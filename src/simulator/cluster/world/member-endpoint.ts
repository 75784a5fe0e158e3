/**
 * The simulated gRPC endpoint of one member. It calls the production methods through their interceptor, without HTTP/2.
 * Requests and responses use the wire encoding. Client processes connect over the simulated network (`call-server.ts`),
 * and key-value clients over direct links (`client-link.ts`).
 */
import type { QuorateError } from "../../../errors.ts";
import type { BidiCall, Method } from "../../../server/member/grpc-listener.ts";
import { createMethods } from "../../../server/member/methods.ts";
import type { RunningServer, StartOptions } from "../../../server/member/server.ts";
import { Coverage } from "../coverage.ts";
import type { Handle, Listener, Metadata } from "./call.ts";
import { serveCalls } from "./call-server.ts";
import { ObservedPacer } from "./observed-pacer.ts";

/** The port on which every member listens for client processes. */
export const CLIENT_PORT = 2379;

const NO_METADATA: Metadata = {};
/** The number of unread messages at which the service gets backpressure. */
const MAX_UNREAD_MESSAGES = 3;

export class MemberEndpoint {
  #methods: ReadonlyMap<string, Method> = new Map();
  readonly #calls = new Set<ServerCall>();
  readonly #paceMsPerWatcher: number | null;
  readonly #coverage: Coverage;

  /** @param paceMsPerWatcher see `WatchPacer`. If null, it is chosen at random at each start. */
  constructor(paceMsPerWatcher: number | null = null, coverage: Coverage = new Coverage()) {
    this.#paceMsPerWatcher = paceMsPerWatcher;
    this.#coverage = coverage;
  }

  /** Starts serving. Passed to `assemble` as `openServer`. */
  readonly open = async ({ replica, environment, options }: StartOptions): Promise<RunningServer> => {
    const { counters } = replica;
    const coverage = this.#coverage;
    coverage.track("commit delay expired", () => counters.commitDelaysExpired);
    coverage.track("lease renewal endorsed", () => counters.endorsedRenewalBatches);
    // In a quarter of member starts, pace watch responses even for a single watcher. A real member paces them only when
    // it has hundreds of watchers.
    const drawnPace = environment.random.uint32() % 4 === 0 ? 10 : undefined;
    const watchPacer = new ObservedPacer(environment.clock, this.#paceMsPerWatcher ?? drawnPace, coverage);
    const table = createMethods(replica, environment, { ...options, watchPacer });
    this.#methods = new Map(table.methods.map((method) => [method.path, method]));
    const listener = await environment.network.listen({ host: "0.0.0.0", port: CLIENT_PORT }, (connection) =>
      serveCalls(connection, this),
    );
    return {
      addresses: [],
      metricsAddresses: [],
      close: async () => {
        table.refuse();
        this.#methods = new Map();
        for (const call of this.#calls) call.cancel();
        void table.close();
        await listener.close();
      },
    };
  };

  /**
   * Starts a call. Returns null if the method is not currently served, for example while the member is starting or
   * stopping.
   */
  call(path: string, request: Uint8Array | null, listener: Listener, metadata: Metadata = NO_METADATA): Handle | null {
    const method = this.#methods.get(path);
    if (method === undefined) return null;
    const call = new ServerCall(path, metadata, listener, () => this.#calls.delete(call));
    this.#calls.add(call);
    if (method.kind === "unary") {
      method.handle(request ?? new Uint8Array(0), call, (error, response) => {
        if (error === null) call.respond(response);
        else call.end(error);
      });
    } else if (method.kind === "serverStream") {
      method.handle(request ?? new Uint8Array(0), call);
    } else {
      method.handle(call);
      if (request !== null) call.send(request);
    }
    return call;
  }
}

class ServerCall implements BidiCall, Handle {
  readonly path: string;
  cancelled = false;
  readonly #metadata: Metadata;
  readonly #listener: Listener;
  readonly #unregister: () => void;
  #onCancel: (() => void)[] = [];
  #onMessage: ((message: Uint8Array) => void) | null = null;
  #onDrain: (() => void) | null = null;
  #unread = 0;
  #paused = false;
  #waiting: Uint8Array[] = [];

  constructor(path: string, metadata: Metadata, listener: Listener, unregister: () => void) {
    this.path = path;
    this.#metadata = metadata;
    this.#listener = listener;
    this.#unregister = unregister;
  }

  metadata(name: string): string | null {
    return this.#metadata[name] ?? null;
  }

  onCancel(handle: () => void): void {
    if (this.cancelled) handle();
    else this.#onCancel.push(handle);
  }

  scheduleWork(run: () => void): void {
    run();
  }

  write(message: Uint8Array): boolean {
    if (this.cancelled) return true;
    this.#unread++;
    this.#listener.message(message);
    return this.writable;
  }

  respond(response: Uint8Array): void {
    if (this.cancelled) return;
    this.#finish();
    this.#listener.response(response);
  }

  get writable(): boolean {
    return this.#unread < MAX_UNREAD_MESSAGES;
  }

  read(): void {
    const wasFull = !this.writable;
    this.#unread--;
    if (wasFull && this.writable && !this.cancelled) this.#onDrain?.();
  }

  onDrain(handle: () => void): void {
    this.#onDrain = handle;
  }

  end(error?: QuorateError): void {
    if (this.cancelled) return;
    this.#finish();
    this.#listener.end(error ?? null);
  }

  onMessage(handle: (message: Uint8Array) => void): void {
    this.#onMessage = handle;
  }

  onEnd(): void {}

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    while (!this.#paused && !this.cancelled) {
      const message = this.#waiting.shift();
      if (message === undefined) return;
      this.#onMessage?.(message);
    }
  }

  send(bytes: Uint8Array): void {
    if (this.cancelled) return;
    this.#waiting.push(bytes);
    if (!this.#paused) this.resume();
  }

  cancel(): void {
    if (!this.cancelled) this.#finish();
  }

  #finish(): void {
    this.cancelled = true;
    this.#unregister();
    const handlers = this.#onCancel;
    this.#onCancel = [];
    for (const handle of handlers) handle();
  }
}
