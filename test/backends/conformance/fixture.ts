/** The interfaces that a backend implements for the conformance suite and the contention harness. */
import type * as neutral from "../../../src/client/coordination/interfaces.ts";

/** A client with every primitive. Tests use only those that its capabilities list. */
export type Client = neutral.WithStatus<
  neutral.CoordinationClient &
    neutral.StatusProvider &
    neutral.ReadWriteLockProvider &
    neutral.WeightedSemaphoreProvider &
    neutral.CounterProvider &
    neutral.RateLimiterProvider
>;

/** The arguments of `connect`. They are passed to child processes, so they must be JSON-serializable. */
export interface Address {
  readonly url: string;
  readonly options?: Readonly<Record<string, unknown>>;
}

/** One running server that keeps its data on disk. */
export interface ServerFixture {
  /** The server's client port on 127.0.0.1. */
  readonly port: number;
  /** Returns the address for connecting through `port` of 127.0.0.1, which is the server's own port or a proxy's. */
  address(port: number): Address;
  /** Credentials that the server rejects, if it checks any. `secret` must not appear in the error. */
  readonly wrongCredentials?: Address & { readonly secret: string };
  /** For an embedded server, the client that reaches it without a socket. */
  embeddedClient?(): Client;
  /** Kills the server, starts it on the same port and data, and waits until it serves requests. */
  restart(): Promise<void>;
  /** Stops the server and removes its data. */
  stop(): Promise<void>;
}

export interface BackendFixture {
  readonly name: string;
  /** The reason to skip the suite, as returned by `missing(program)`, or false if the server is installed. */
  readonly skip?: string | false;
  /** The module that exports `connect`. */
  readonly module: URL;
  /**
   * The `sessionTtlMs` of clients that are meant to lose their locks. The suite's other clients ask for 120 s, of
   * which the server must grant at least 40 s.
   */
  readonly shortTtlMs: number;
  start(): Promise<ServerFixture>;
}

/** Calls the `connect` that `module` exports. */
export async function connectTo(module: URL | string, { url, options }: Address): Promise<Client> {
  const backend = (await import(String(module))) as { connect(url: string, options?: object): Promise<Client> };
  return await backend.connect(url, options);
}
