import assert from "node:assert/strict";
import { test } from "node:test";
import * as kafka from "../../../src/backends/kafka/index.ts";
import * as rabbitmq from "../../../src/backends/rabbitmq/index.ts";
import { KAFKA, KafkaServer } from "../../backends/kafka/server.ts";
import { RABBITMQ, RabbitServer } from "../../backends/rabbitmq/server.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { oldCodec, rotatedCodec } from "./sample-keys.ts";

const TIMEOUTS = { connectTimeoutMs: 60_000, requestTimeoutMs: 120_000 };
const until = (description, check) => eventually(description, check, { withinMs: 60_000 });

async function scenario(open) {
  const [old, rotated, keyless] = [open({ codec: oldCodec }), open({ codec: rotatedCodec }), open({})];
  await assert.rejects(keyless.send("plain"), { code: "ENCRYPTION_KEY_MISSING" });
  await rotated.send("card");
  const [seen, warnings] = [[], []];
  process.on("warning", ({ code }) => warnings.push(code));
  const handle = async ({ value, attempt }) => {
    seen.push([value, attempt]);
    throw new Error(`${value} ${"ü".repeat(5_000)}`);
  };
  const outdated = old.source.process(handle);
  await until("the consumer warns", () => assert.ok(warnings.includes("QUORATE_ENCRYPTION_KEY_MISSING")));
  await outdated.drain();
  await keyless.send(String(rotatedCodec.encode("altered")).slice(0, -4));
  await using current = rotated.source.process(handle);
  current.on("failed", () => undefined);
  const lettersOf = ({ source }) => Array.fromAsync(source.deadLetters.list());
  await until("both are dead letters", async () => assert.equal((await lettersOf(rotated)).length, 2));
  assert.deepEqual(seen, [["card", 1]]);
  const letters = await lettersOf(rotated);
  assert.match(letters.find(({ value }) => value === "card").reason, /card üü/);
  assert.match(letters.find(({ value }) => value === null).reason, /altered or damaged/);
  for (const { value, reason } of await lettersOf(keyless)) {
    for (const stored of [value, reason]) assert.match(stored, /^quorate\.enc:1:new:\S+$/);
  }
}

test("RabbitMQ encrypts values and reasons, and waits for a key", { skip: missing(RABBITMQ) }, async () => {
  await using server = await RabbitServer.start();
  await using client = await rabbitmq.connect(server.url, TIMEOUTS);
  await scenario((options) => {
    const source = client.queue("cards", { ...options, attempts: 1 });
    return { source, send: (value) => source.send(value) };
  });
});

test("Kafka encrypts values and reasons, and waits for a key", { skip: missing(KAFKA) }, async (t) => {
  const server = await KafkaServer.standalone();
  t.after(() => server.remove());
  await using client = await kafka.connect(`kafka://127.0.0.1:${server.port}`, { connectTimeoutMs: 60_000 });
  await scenario((options) => {
    const topic = client.topic("cards", { ...options, partitions: 1 });
    return { source: topic.group("g", { attempts: 1 }), send: (value) => topic.publish(value, { key: "k" }) };
  });
});
