/** The interfaces that a backend implements for the queue and topic conformance suites. */
import type { StatusProvider } from "../../../src/client/coordination/interfaces.ts";
import type { QueueProvider, TopicProvider } from "../../../src/work/api/interfaces.ts";
import type { Address, ServerFixture } from "../conformance/fixture.ts";

export type Kind = "queue" | "topic";

/** A client with queues and topics. Tests use only the kind that the backend supports. */
export type MessageClient = QueueProvider &
  TopicProvider &
  StatusProvider &
  AsyncDisposable & { close(): Promise<void> };

export interface BrokerFixture extends Omit<ServerFixture, "embeddedClient"> {
  /**
   * Set for a server that redirects clients. It describes a listener on `port` that advertises `proxyPort`, which is
   * left free for a test's proxy.
   */
  readonly proxiedListener?: { readonly port: number; readonly proxyPort: number };
}

export interface MessageFixture {
  readonly name: string;
  /** The reason to skip the suite, as returned by `missing(program)`, or false if the server is installed. */
  readonly skip?: string | false;
  /** The module that exports `connect`. */
  readonly module: URL;
  /** Additional `connect` options of a consumer that will be killed, such as a short session timeout. */
  readonly shortSession?: Address["options"];
  /** Set if the lock suite already tests how `connect` fails. */
  readonly hasLocks?: boolean;
  /** Set for an outside broker, which must follow the failure policy. */
  readonly policy?: {
    /** Additional `connect` options with which a client soon notices that a connection is dead. */
    readonly shortSilence: Address["options"];
    /** Set if queues and topics need not be created, so that `connect` has no option `create`. */
    readonly needsNoCreation?: boolean;
  };
  start(): Promise<BrokerFixture>;
}

/** Calls the `connect` that `module` exports. */
export async function connectTo(module: URL | string, { url, options }: Address): Promise<MessageClient> {
  const backend = (await import(String(module))) as { connect(url: string, options?: object): Promise<MessageClient> };
  return await backend.connect(url, options);
}
