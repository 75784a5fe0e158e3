/** Each stage of encryption reads what its neighbours have sent through a broker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as kafka from "../../../src/backends/kafka/index.ts";
import * as rabbitmq from "../../../src/backends/rabbitmq/index.ts";
import { text } from "../../../src/client/kv/codec.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { KAFKA, KafkaServer, KCAT } from "../../backends/kafka/server.ts";
import { RABBITMQ, RabbitServer } from "../../backends/rabbitmq/server.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { OLD } from "./sample-keys.ts";

const STAGES = [{ decryptOnly: true }, { allowPlaintext: true }, {}] as const;
const OPTIONS = [{}, ...STAGES.map((stage) => ({ codec: encrypted({ keys: [OLD], codec: text, ...stage }) }))];

async function scenario(open) {
  assert.throws(() => open({ codec: encrypted({ keys: [OLD], decryptOnly: true }) }), /text or JSON/);
  const [sent, seen] = [[], []];
  for (const stage of [3, 2, 1, 0]) {
    for (const options of OPTIONS.slice(Math.max(0, stage - 1), stage + 2).toReversed()) {
      sent.push(String(sent.length));
      await open(options).send(sent.at(-1));
    }
    const processor = open(OPTIONS[stage]).source.process(async ({ value }) => seen.push(value));
    await eventually(`stage ${stage} has read all`, () => assert.deepEqual(seen, sent), { withinMs: 60_000 });
    await processor.drain();
  }
}

test("adjacent stages share a RabbitMQ queue", { skip: missing(RABBITMQ) }, async () => {
  await using server = await RabbitServer.start();
  await using client = await rabbitmq.connect(server.url, { connectTimeoutMs: 60_000, requestTimeoutMs: 120_000 });
  await scenario((options) => {
    const source = client.queue("codes", options);
    return { source, send: (value) => source.send(value) };
  });
});

test("adjacent stages share a Kafka topic", { skip: missing(KAFKA) || missing(KCAT) }, async (t) => {
  const server = await KafkaServer.standalone();
  t.after(() => server.remove());
  await using client = await kafka.connect(`kafka://127.0.0.1:${server.port}`, { connectTimeoutMs: 60_000 });
  await scenario((options) => {
    const topic = client.topic("codes", { ...options, partitions: 1 });
    return { source: topic.group("g"), send: (value) => topic.publish(value, { key: "k" }) };
  });
});
