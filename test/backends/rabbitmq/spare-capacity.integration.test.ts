import { test } from "node:test";
import * as rabbitmq from "../../../src/backends/rabbitmq/index.ts";
import { missing } from "../../support/programs.ts";
import { openLink } from "../overload/conditioned-link.ts";
import { BODY, CONNECT, checkSpareCapacity } from "../overload/real-time-check.ts";
import { RABBITMQ, RabbitServer } from "./server.ts";

test("RabbitMQ's sends succeed over a slow link that has spare capacity", { skip: missing(RABBITMQ) }, async (t) => {
  const server = await RabbitServer.start();
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const client = await rabbitmq.connect(`amqp://127.0.0.1:${link.port}`, CONNECT);
  const queue = client.queue("jobs");
  await checkSpareCapacity(link, client, 1, (_, options) => queue.send(BODY, options));
});
