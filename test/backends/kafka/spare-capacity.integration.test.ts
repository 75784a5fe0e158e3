import { test } from "node:test";
import * as kafka from "../../../src/backends/kafka/index.ts";
import { freePort } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { openLink } from "../overload/conditioned-link.ts";
import { BODY, CONNECT, checkSpareCapacity } from "../overload/real-time-check.ts";
import { KAFKA, KafkaServer } from "./server.ts";

test("Kafka's publishes succeed over a slow link that has spare capacity", { skip: missing(KAFKA) }, async (t) => {
  const port = await freePort();
  await using link = await openLink(port);
  const server = await KafkaServer.standalone({
    listeners: [{ name: "SLOW", protocol: "PLAINTEXT", port, advertisedPort: link.port }],
  });
  t.after(() => server.remove());
  const client = await kafka.connect(`kafka://127.0.0.1:${link.port}`, CONNECT);
  const topic = client.topic("events");
  await checkSpareCapacity(link, client, 2, (_, options) => topic.publish(BODY, options));
});
