/** The main guarantees of topics on Kafka, for the gate. `kafka.extended.test.ts` has the whole suite. */
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/kafka/index.ts";
import { missing } from "../../support/programs.ts";
import { messageSmokeTests } from "../messages/smoke.ts";
import { LIMIT } from "../messages/steps.ts";
import { consuming } from "./consuming.ts";
import { type Context, LONG_TIMEOUTS, MODULE, startContext } from "./context.ts";
import { interoperability } from "./interoperability.ts";
import { ProtocolProxy } from "./protocol-proxy.ts";
import { KAFKA } from "./server.ts";

/** Reads the field `acks`, which follows the client ID and a null transactional ID. */
function acksOf(produceRequest: Buffer): number {
  const clientIdAt = 12;
  const transactionalIdAt = clientIdAt + 2 + produceRequest.readInt16BE(clientIdAt);
  return produceRequest.readInt16BE(transactionalIdAt + 2);
}

describe("Kafka", { skip: missing(KAFKA) }, () => {
  let context: Context;
  before(async () => {
    context = await startContext({ onDefaults: false });
  });
  after(async () => {
    await Promise.all([context?.client.close(), context?.admin.close()]);
    await context?.server.remove();
  });

  // One broker behaves the same with acks=1, so this reads the request that the proxy forwards.
  test("a publish asks for the acknowledgement of all in-sync replicas", async (t) => {
    using proxy = await ProtocolProxy.start(context.server.port);
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const { mock } = t.mock.method(Socket.prototype, "write");
    await client.topic("acks", { partitions: 1 }).publish("a replicated value", LIMIT);
    const writes = mock.calls.map((call) => Buffer.from(call.arguments[0]));
    const forwarded = writes.findLast((bytes) => bytes.includes("a replicated value"));
    assert.equal(forwarded && acksOf(forwarded), -1);
  });

  describe("consuming", { concurrency: true }, () => consuming(() => context));
  describe("interoperability", { concurrency: true }, () => interoperability(() => context));

  messageSmokeTests("topic", {
    name: "Kafka",
    module: MODULE,
    shortSession: { sessionTtlMs: 6_000 },
    start: async () => ({
      port: context.server.port,
      address: (port) => ({ url: `kafka://127.0.0.1:${port}`, options: LONG_TIMEOUTS }),
      proxiedListener: { port: context.ports.proxied, proxyPort: context.ports.proxy },
      restart: () => context.server.kill().then(() => context.server.start()),
      stop: async () => undefined,
    }),
  });
});
