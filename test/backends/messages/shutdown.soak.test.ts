/** Tests `onShutdown` on real brokers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as kafka from "../../../src/backends/kafka/index.ts";
import * as rabbitmq from "../../../src/backends/rabbitmq/index.ts";
import { missing } from "../../support/programs.ts";
import { LONG_TIMEOUTS as KAFKA_TIMEOUTS, startContext } from "../kafka/context.ts";
import { KAFKA } from "../kafka/server.ts";
import { RABBITMQ, RabbitServer } from "../rabbitmq/server.ts";
import { LONG_TIMEOUTS } from "../rabbitmq/setup.ts";
import { becomes, LIMIT } from "./steps.ts";

const CASES = [
  ["requeue", "drain"],
  ["requeue", "close"],
  ["finish", "close"],
];

async function check(connect, send, open) {
  await using other = await connect();
  for (const [onShutdown, stop] of CASES) {
    const name = `${onShutdown}-${stop}`;
    await using client = await connect();
    await send(client, name);
    const [started, finish] = [Promise.withResolvers(), Promise.withResolvers()];
    const processor = open(client, name).process(({ signal }) => (started.resolve(signal), finish.promise), {
      onShutdown,
    });
    processor.on("failed", () => undefined).ended.catch(() => undefined);
    const signal = await started.promise;
    if (stop === "close") await client.close();
    else await assert.rejects(processor.drain({ timeoutMs: 50 }), { code: "TIMEOUT" });
    assert.equal(signal.aborted, true, name);
    finish.resolve();
    const attempts = [];
    await using _next = open(other, name).process(async ({ attempt }) => attempts.push(attempt));
    const seen = async () => [attempts, (await Array.fromAsync(open(other, name).deadLetters.list(LIMIT))).length];
    await becomes(name, seen, onShutdown === "requeue" ? [[1], 0] : [[], 1]);
  }
}

test("onShutdown requeues or fails a single attempt on RabbitMQ", { skip: missing(RABBITMQ) }, async (t) => {
  const server = await RabbitServer.start([]);
  t.after(() => server.stop());
  const open = (client, name) => client.queue(name, { attempts: 1 });
  await check(
    () => rabbitmq.connect(server.url, LONG_TIMEOUTS),
    (client, name) => open(client, name).send("order", LIMIT),
    open,
  );
});

test("onShutdown requeues or fails a single attempt on Kafka", { skip: missing(KAFKA) }, async (t) => {
  const { server, client: first, admin } = await startContext({ onDefaults: true });
  t.after(() => server.remove());
  await Promise.all([first.close(), admin.close()]);
  const topic = (client, name) => client.topic(name, { partitions: 1 });
  await check(
    () => kafka.connect(server.url, KAFKA_TIMEOUTS),
    (client, name) => topic(client, name).publish("order", LIMIT),
    (client, name) => topic(client, name).group(name, { attempts: 1 }),
  );
});
