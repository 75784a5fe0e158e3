/** The server and clients that the groups of the conformance suite share. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, type TestContext, test } from "node:test";
import type { PrimitiveName } from "../../../src/client/coordination/interfaces.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { type Address, type BackendFixture, type Client, connectTo, type ServerFixture } from "./fixture.ts";
import { LIMIT } from "./steps.ts";

const LONG_TTL_MS = 120_000;

type Options = Address["options"];

/**
 * The shared state of a conformance suite. Create it inside `describe`, because it registers the hooks that start and
 * stop the server.
 */
export class SuiteContext {
  readonly fixture: BackendFixture;
  server!: ServerFixture;
  /** Two clients with direct connections and long TTLs. */
  a!: Client;
  b!: Client;

  constructor(fixture: BackendFixture) {
    this.fixture = fixture;
    const resources = new AsyncDisposableStack();
    before(async () => {
      this.server = resources.adopt(await fixture.start(), (server) => server.stop());
      this.a = this.server.embeddedClient?.() ?? resources.use(await this.connect());
      this.b = resources.use(await this.connect());
    });
    after(() => resources.disposeAsync());
  }

  address(options: Options = {}, port: number = this.server.port): Address {
    const address = this.server.address(port);
    const defaults = { sessionTtlMs: LONG_TTL_MS, connectTimeoutMs: LIMIT.timeoutMs };
    return { url: address.url, options: { ...address.options, ...defaults, ...options } };
  }

  connect(options?: Options, port?: number): Promise<Client> {
    return connectTo(this.fixture.module, this.address(options, port));
  }

  proxy(): Promise<FaultProxy> {
    return FaultProxy.start(this.server.port);
  }

  has(primitive: PrimitiveName): boolean {
    return this.b.capabilities.primitives.includes(primitive);
  }

  /**
   * Registers a test and passes it a unique resource name. If the backend lacks `primitive`, the test only asserts that
   * the client has no such method.
   */
  test(primitive: PrimitiveName, title: string, body: (name: string, t: TestContext) => Promise<void>): void {
    test(`${primitive}: ${title}`, { timeout: 3 * LIMIT.timeoutMs }, async (t) => {
      if (this.has(primitive)) return await body(randomUUID(), t);
      assert.equal(primitive in this.b, false);
      t.diagnostic(`not applicable: ${this.fixture.name} has no ${primitive}`);
    });
  }
}
