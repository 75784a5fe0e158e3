import { connect } from "../../../src/backends/kafka/index.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { KAFKA, KafkaServer } from "../kafka/server.ts";
import { MessageAudit } from "./message-audit.ts";
import { SlowLink } from "./slow-link.ts";
import { describeOverload } from "./suite.ts";

describeOverload("Kafka's publishes", {
  skip: missing(KAFKA),
  maxConnections: 8,
  async start() {
    const port = await freePort();
    const link = await SlowLink.open(port, { bytesPerSecond: 40_000, delayMs: 10 });
    const server = await KafkaServer.standalone({
      listeners: [{ name: "SLOW", protocol: "PLAINTEXT", port, advertisedPort: link.port }],
    });
    const client = await connect(`kafka://127.0.0.1:${link.port}`, { connectTimeoutMs: 60_000 });
    const topic = client.topic<string>("events", { partitions: 1 });
    const audit = new MessageAudit((value, timeoutMs) => topic.publish(value, { timeoutMs }));
    await audit.send(-1, 60_000);
    topic.group("audit").process(async ({ value }) => audit.received(value));
    await audit.check();
    return {
      links: [link],
      call: (index, timeoutMs) => audit.send(index, timeoutMs),
      crash: () => server.kill().then(() => server.start()),
      check: () => audit.check(),
      async close() {
        await client.close();
        await server.remove();
      },
    };
  },
});
