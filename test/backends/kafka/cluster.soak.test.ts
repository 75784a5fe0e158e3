import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/client/backends/kafka/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { soak } from "../messages/soak.ts";
import { LONG_TIMEOUTS, MODULE } from "./context.ts";
import { KAFKA, KafkaServer, KCAT } from "./server.ts";

const skip = missing(KAFKA) || missing(KCAT);

test("three Kafka brokers lose no confirmed message while brokers and consumers are killed", { skip }, async (t) => {
  const servers = await KafkaServer.cluster();
  t.after(() => Promise.all(servers.map((server) => server.remove())));
  const url = `kafka://${servers.map(({ address }) => address).join()}`;
  const faults = servers.flatMap((server) => [
    () => server.kill(),
    async () => {
      // A topic that is created during the outage must still get three replicas.
      await using client = await connect(url, LONG_TIMEOUTS);
      await client.topic(`outage-${server.port}`, { partitions: 1 }).publish("x", { timeoutMs: 300_000 });
      await server.start();
      await eventually("every partition has three in-sync replicas", () => assertReplicated(server), {
        withinMs: 60_000,
        everyMs: 500,
      });
    },
  ]);
  const options = { ...LONG_TIMEOUTS, sessionTtlMs: 6_000 };
  t.diagnostic(JSON.stringify(await soak({ kind: "topic", module: MODULE, url, options, faults })));
});

async function assertReplicated(server: KafkaServer): Promise<void> {
  const { topics } = JSON.parse(await server.kcat(["-L", "-J"])) as { topics: { partitions: { isrs: unknown[] }[] }[] };
  assert.deepEqual(
    new Set(topics.flatMap(({ partitions }) => partitions.map(({ isrs }) => isrs.length))),
    new Set([3]),
  );
}
