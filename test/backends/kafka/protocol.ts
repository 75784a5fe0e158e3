/** Tests version negotiation, and publishing over slow and dead connections. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { connect } from "../../../src/backends/kafka/index.ts";
import { eventually } from "../../support/eventually.ts";
import { numbered } from "../messages/steps.ts";
import { type Context, LONG_TIMEOUTS } from "./context.ts";
import { ProtocolProxy, type Ranges } from "./protocol-proxy.ts";
import { tour } from "./tour.ts";

/** The only version that the proxy offers of each API. */
const BROKERS: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  oldest: {
    Produce: 3,
    Fetch: 4,
    ListOffsets: 2,
    Metadata: 4,
    OffsetCommit: 2,
    OffsetFetch: 2,
    FindCoordinator: 0,
    JoinGroup: 2,
    SyncGroup: 0,
    LeaveGroup: 0,
    CreateTopics: 2,
    InitProducerId: 0,
    DescribeConfigs: 1,
  },
  "event-hubs": { Produce: 7, Fetch: 6, Metadata: 5, DescribeConfigs: 2 },
  redpanda: { Produce: 7, Fetch: 11, ListOffsets: 4, Metadata: 7, OffsetFetch: 7, FindCoordinator: 3 },
  newest: {
    Produce: 8,
    ListOffsets: 9,
    Metadata: 12,
    OffsetCommit: 9,
    OffsetFetch: 7,
    FindCoordinator: 6,
    JoinGroup: 9,
    SyncGroup: 4,
    LeaveGroup: 5,
    CreateTopics: 7,
    InitProducerId: 5,
    DescribeConfigs: 4,
  },
};

export function protocol(context: () => Context): void {
  const startProxy = async (ranges: Ranges = {}): Promise<ProtocolProxy> =>
    Object.assign(await ProtocolProxy.start(context().server.port), { ranges });
  const stored = async (topic: string): Promise<string[]> =>
    (await context().server.kcat(["-C", "-e", "-q", "-t", topic])).trimEnd().split("\n");

  for (const [name, versions] of Object.entries(BROKERS)) {
    test(`requests use the protocol versions that the broker offers: ${name}`, async () => {
      const offered = Object.entries(versions);
      using proxy = await startProxy(Object.fromEntries(offered.map(([api, one]) => [api, [one, one]])));
      await using client = await connect(proxy.url, LONG_TIMEOUTS);
      await tour(client, `versions-${name}`);
      const sent = proxy.requests.filter((request) => Object.hasOwn(versions, request.split(" ")[0] ?? ""));
      assert.deepEqual(new Set(sent), new Set(offered.map((entry) => entry.join(" "))));
    });
  }

  test("a broker without a needed protocol version fails the call, and the error names the versions", async () => {
    using old = await startProxy({ Metadata: [0, 2] });
    const code = "FAILED_PRECONDITION";
    await assert.rejects(connect(old.url, LONG_TIMEOUTS), {
      code,
      message: /too old.*Metadata versions 0 to 2.*0\.11/,
    });
    const cases: [Ranges, RegExp][] = [
      [{ Produce: [0, 2] }, /too old.*Produce/],
      [{ Produce: [20, 21] }, /too new.*upgrade Quorate/],
      [{ Produce: [3, 6] }, /zstd.*2\.1/],
      [{ InitProducerId: null }, /does not support InitProducerId/],
    ];
    for (const [ranges, message] of cases) {
      using proxy = await startProxy(ranges);
      await using client = await connect(proxy.url, { ...LONG_TIMEOUTS, compression: "zstd" });
      await assert.rejects(client.topic("unsupported", { partitions: 1 }).publish("x"), { code, message });
    }
  });

  test("if the size limit cannot be read, the broker decides which messages are too large", async () => {
    await context().createTopic("undisclosed", { "max.message.bytes": "1500000" });
    using proxy = await startProxy({ DescribeConfigs: null });
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const topic = client.topic("undisclosed");
    await assert.rejects(topic.publish("x".repeat(1_600_000)), { code: "INVALID_ARGUMENT", message: /1600000 bytes/ });
    assert.equal((await topic.publish("x".repeat(1_400_000))).offset, "0:0");
  });

  test("publishing adapts to a service that closes the connection of a request above 1 MB", async () => {
    using proxy = Object.assign(await startProxy(), { maxRequestBytes: 1_046_528 });
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const topic = client.topic("small-requests");
    await topic.publishAll(numbered(100).map((value) => value.padEnd(20_000)));
    assert.equal((await topic.group("small-requests").lag()).messages, 100);
  });

  test("a publish on a dead connection is repeated on a new one, which later publishes use", async () => {
    using proxy = await startProxy();
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const topic = client.topic("dead-connection", { partitions: 1 });
    await topic.publish("a");
    proxy.silence();
    await topic.publish("b");
    await topic.publish("c");
    assert.deepEqual(await stored(topic.name), ["a", "b", "c"]);
  });

  test("a slow broker's late response confirms a publish", async () => {
    using proxy = await startProxy();
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const topic = client.topic("slow-broker", { partitions: 1 });
    await topic.publish("a");
    proxy.delayMs = 5_000;
    assert.equal((await topic.publish("b")).offset, "0:1");
    assert.deepEqual(await stored(topic.name), ["a", "b"]);
  });

  test("a publish that makes no progress for 10 s causes a warning, and so does its recovery", async (t) => {
    using proxy = await startProxy();
    const warnings: string[] = [];
    const listener = (warning: Error & { code?: string }): void => {
      if (warning.message.includes(`${new URL(proxy.url).host}:`)) warnings.push(`${warning.code} ${warning.message}`);
    };
    process.on("warning", listener);
    t.after(() => void process.off("warning", listener));
    await using client = await connect(proxy.url, LONG_TIMEOUTS);
    const topic = client.topic("stalled", { partitions: 1 });
    await topic.publish("a");
    // On a loaded machine, creating the topic can be a stall too.
    await setImmediate();
    warnings.length = 0;
    proxy.maxRequestBytes = 0;
    const published = topic.publish("b");
    const limit = { withinMs: 50_000 };
    await eventually("the stall", () => assert.match(warnings.join(), /^QUORATE_STALLED.*topic stalled/), limit);
    proxy.maxRequestBytes = Infinity;
    await published;
    await eventually("the recovery", () => assert.match(warnings[1] ?? "", /^QUORATE_RECOVERED/), limit);
  });
}
