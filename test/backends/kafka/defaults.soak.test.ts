/** Tests that wait for a broker's default intervals, or for a stall. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { connect } from "../../../src/backends/kafka/index.ts";
import { within } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { becomes } from "../messages/steps.ts";
import { type Context, LONG_TIMEOUTS, MODULE, startContext } from "./context.ts";
import { KAFKA, KafkaServer, KCAT } from "./server.ts";
import { kafkaSuite } from "./suite.ts";
import { warned } from "./warnings.ts";

/** Blocks its thread for longer than the session until a stall is reported, then reports what it saw. */
const BLOCKING = `
  const { parentPort, workerData: { module, url } } = require("node:worker_threads");
  import(module).then(async ({ connect }) => {
    const codes = [];
    process.on("warning", ({ code }) => codes.push(code));
    const client = await connect(url, { sessionTtlMs: 6000, connectTimeoutMs: 60000 });
    const topic = client.topic("blocking", { partitions: 1 });
    await topic.publish("slow");
    const states = [];
    topic.group("blocking").process(async () => {
      if (states.length < 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6500);
    });
    for await (const { is, error } of client.status()) if (states.push(error?.message ?? is) === 3) break;
    await client.close();
    parentPort.postMessage({ codes, states });
  });`;

kafkaSuite("Kafka with default settings", { onDefaults: true });

describe("slow Kafka scenarios", { skip: missing(KAFKA) || missing(KCAT), concurrency: true }, () => {
  let context: Context;
  before(async () => {
    context = await startContext({ onDefaults: true });
  });
  after(async () => {
    await Promise.all([context.client.close(), context.admin.close()]);
    await context.server.remove();
  });

  test("a handler that keeps blocking the event loop is reported as one stall, although the member rejoins", async (t) => {
    const worker = new Worker(BLOCKING, { eval: true, workerData: { module: MODULE.href, url: context.server.url } });
    t.after(() => worker.terminate());
    const [{ codes, states }] = await within("the report", 60_000, once(worker, "message"));
    assert.deepEqual(codes, ["QUORATE_EVENT_LOOP_BLOCKED", "QUORATE_STALLED", "QUORATE_RECOVERED"]);
    assert.match(states.join("\n"), /^connected\n.*event loop was blocked.*sessionTtlMs.*\nconnected$/);
  });

  test("a processor reports that a single broker cannot create the offsets topic", async (t) => {
    const server = await KafkaServer.standalone({ properties: { "offsets.topic.replication.factor": 3 } });
    t.after(() => server.remove());
    await using client = await connect(server.url, LONG_TIMEOUTS);
    await using _ = client
      .topic("alone")
      .group("alone")
      .process(async () => undefined);
    await warned(/^QUORATE_STALLED.*COORDINATOR_NOT_AVAILABLE.*offsets\.topic\.replication\.factor/);
  });

  test("committed offsets advance past the gaps of a compacted topic", async () => {
    await context.createTopic("compact", {
      "cleanup.policy": "compact",
      "segment.ms": "1",
      "min.cleanable.dirty.ratio": "0",
    });
    const topic = context.client.topic("compact");
    await topic.publish("first", { key: "a" });
    await topic.publishAll(["old", "old", "new"], { key: "b" });
    const hasOld = async (): Promise<boolean> => {
      await topic.publish("roll", { key: "c" });
      return (await context.server.kcat(["-C", "-e", "-q", "-t", "compact"])).includes("old");
    };
    await becomes("the old values", hasOld, false);
    const group = topic.group("compact");
    const seen: string[] = [];
    await using _ = group.process(async ({ offset }) => seen.push(offset));
    await becomes("the lag", async () => (await group.lag()).messages, 0);
    assert.deepEqual(seen.slice(0, 2), ["0:0", "0:3"]);
  });
});
