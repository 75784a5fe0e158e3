/** The RabbitMQ tests in this file share one node, because a node is slow to start. */
import { after, before, describe, test } from "node:test";
import { queueTelemetryTest } from "../../integrations/telemetry/messages.ts";
import { missing } from "../../support/programs.ts";
import { queueCommandTest } from "../cli/queue-scenario.ts";
import { queueConformance } from "../messages/suite.ts";
import { relayQueueTest } from "../relay.ts";
import { connectionTests } from "./connections.ts";
import { exchangeTests } from "./exchanges.ts";
import { foreignTests } from "./foreign.ts";
import { pikaTests } from "./pika.ts";
import { policyTests } from "./policies.ts";
import { queueTests } from "./queues.ts";
import { RABBITMQ } from "./server.ts";
import { LONG_TIMEOUTS, open, type Setup, setUp } from "./setup.ts";

describe("quorate/rabbitmq", { skip: missing(RABBITMQ) }, () => {
  let setup: Setup;
  before(async () => {
    setup = await setUp();
  });
  after(async () => {
    await setup?.server.stop();
    await setup?.authority[Symbol.asyncDispose]();
  });

  describe("AMQP connections", () => connectionTests(() => setup));
  describe("AMQP queues", () => queueTests(() => setup));
  describe("other programs and operators", { concurrency: true }, () => {
    foreignTests(() => setup);
    policyTests(() => setup);
    exchangeTests(() => setup);
  });
  describe("pika", () => pikaTests(() => setup));
  test("relays a queue from an embedded member", async (t) => relayQueueTest(await open(t, setup.server.url)));
  test("OpenTelemetry", async (t) =>
    queueTelemetryTest(t, (await open(t, setup.server.url)).queue("traced"), "rabbitmq"));
  test("the `quorate queue` command works with RabbitMQ", async (t) =>
    queueCommandTest(await open(t, setup.server.url), setup.server.url));

  queueConformance({
    name: "RabbitMQ",
    module: new URL("../../../src/backends/rabbitmq/index.ts", import.meta.url),
    policy: { shortSilence: { heartbeatMs: 1_000 } },
    start: async () => ({
      port: setup.server.port,
      address: (port) => ({ url: `amqp://127.0.0.1:${port}`, options: LONG_TIMEOUTS }),
      wrongCredentials: { url: `amqp://guest:hunter2@127.0.0.1:${setup.server.port}`, secret: "hunter2" },
      restart: () => setup.server.restart(),
      stop: async () => undefined,
    }),
  });
});
