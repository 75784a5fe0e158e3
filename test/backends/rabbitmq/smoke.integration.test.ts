/** The main guarantees of queues on RabbitMQ, for the gate. `rabbitmq.extended.test.ts` has the whole suite. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { missing } from "../../support/programs.ts";
import { messageSmokeTests } from "../messages/smoke.ts";
import { LIMIT } from "../messages/steps.ts";
import { RABBITMQ, RabbitServer } from "./server.ts";
import { hasLength, LONG_TIMEOUTS, nativeChannel, open } from "./setup.ts";

describe("RabbitMQ", { skip: missing(RABBITMQ) }, () => {
  let server: RabbitServer;
  before(async () => {
    server = await RabbitServer.start();
  });
  after(() => server?.stop());

  messageSmokeTests("queue", {
    name: "RabbitMQ",
    module: new URL("../../../src/backends/rabbitmq/index.ts", import.meta.url),
    start: async () => ({
      port: server.port,
      address: (port) => ({ url: `amqp://127.0.0.1:${port}`, options: LONG_TIMEOUTS }),
      restart: () => server.restart(),
      stop: async () => undefined,
    }),
  });

  test("messages are persistent, so a classic queue also keeps them through a restart", async (t) => {
    const channel = await nativeChannel(t, server.url);
    await channel.assertQueue("classic", { durable: true, arguments: { "x-queue-type": "classic" } });
    await (await open(t, server.url)).queue("classic").send("a", LIMIT);
    const message = await channel.get("classic");
    assert.equal(message && message.properties.deliveryMode, 2);
  });

  test("a confirmed message is stored even if its queue had been deleted", async (t) => {
    const queue = (await open(t, server.url)).queue("deleted");
    await queue.send("before", LIMIT);
    await (await nativeChannel(t, server.url)).deleteQueue("deleted");
    await queue.send("after", LIMIT);
    await hasLength(queue, { ready: 1 });
  });
});
