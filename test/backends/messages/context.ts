/** The server and client that the groups of a message suite share. */
import { randomUUID } from "node:crypto";
import { after, before, test } from "node:test";
import { text } from "../../../src/client/kv/codec.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import type { Address } from "../conformance/fixture.ts";
import { type Channel, type ChannelOptions, openChannel } from "./channel.ts";
import { type BrokerFixture, connectTo, type Kind, type MessageClient, type MessageFixture } from "./fixture.ts";
import { LIMIT } from "./steps.ts";

/**
 * The shared state of a message suite. Create it inside `describe`, because it registers the hooks that start and stop
 * the server.
 */
export class MessageSuite {
  readonly kind: Kind;
  readonly fixture: MessageFixture;
  server!: BrokerFixture;
  client!: MessageClient;

  constructor(kind: Kind, fixture: MessageFixture) {
    this.kind = kind;
    this.fixture = fixture;
    const resources = new AsyncDisposableStack();
    before(async () => {
      this.server = resources.adopt(await fixture.start(), (server) => server.stop());
      this.client = resources.use(await this.connect());
    });
    after(() => resources.disposeAsync());
  }

  address(options: Address["options"] = {}, port: number = this.server.port): Address {
    const address = this.server.address(port);
    return { url: address.url, options: { ...address.options, connectTimeoutMs: LIMIT.timeoutMs, ...options } };
  }

  connect(options?: Address["options"], port?: number): Promise<MessageClient> {
    return connectTo(this.fixture.module, this.address(options, port));
  }

  /**
   * Starts a proxy to the server's main port. If the server redirects a client, only the client's first connection goes
   * through the proxy.
   */
  proxy(): Promise<FaultProxy> {
    return FaultProxy.start(this.server.port);
  }

  /** Starts a proxy that carries all of a client's connections, even after a redirect. Only one can exist at a time. */
  fullProxy(): Promise<FaultProxy> {
    const listener = this.server.proxiedListener;
    return listener === undefined ? this.proxy() : FaultProxy.start(listener.port, listener.proxyPort);
  }

  /** Opens a channel of strings. */
  open(
    name: string,
    options: Partial<ChannelOptions<string>> = {},
    client: MessageClient = this.client,
  ): Channel<string> {
    return openChannel(client, this.kind, name, { codec: text, ...options });
  }

  /** Registers a test and passes it a unique queue or topic name. */
  test(title: string, body: (name: string) => Promise<void>): void {
    test(title, { timeout: 4 * LIMIT.timeoutMs }, () => body(randomUUID()));
  }
}
