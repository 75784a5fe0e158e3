import { connect } from "../../../src/backends/rabbitmq/index.ts";
import { missing } from "../../support/programs.ts";
import { RABBITMQ, RabbitServer } from "../rabbitmq/server.ts";
import { MessageAudit } from "./message-audit.ts";
import { SlowLink } from "./slow-link.ts";
import { describeOverload } from "./suite.ts";

describeOverload("RabbitMQ's sends", {
  skip: missing(RABBITMQ),
  maxConnections: 4,
  async start() {
    const server = await RabbitServer.start();
    const link = await SlowLink.open(server.port, { bytesPerSecond: 40_000, delayMs: 10 });
    const client = await connect(`amqp://127.0.0.1:${link.port}`, { connectTimeoutMs: 60_000 });
    const queue = client.queue<string>("jobs");
    const audit = new MessageAudit((value, timeoutMs) => queue.send(value, { timeoutMs }));
    await audit.send(-1, 60_000);
    queue.process(async ({ value }) => audit.received(value));
    return {
      links: [link],
      call: (index, timeoutMs) => audit.send(index, timeoutMs),
      crash: () => server.restart(),
      check: () => audit.check(),
      async close() {
        await client.close();
        await server.stop();
      },
    };
  },
});
