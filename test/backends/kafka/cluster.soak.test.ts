import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { connect } from "../../../src/backends/kafka/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { soak } from "../messages/soak.ts";
import { LONG_TIMEOUTS, MODULE } from "./context.ts";
import { ControllerNetwork } from "./controller-network.ts";
import { KAFKA, KafkaServer, KCAT } from "./server.ts";

const skip = missing(KAFKA) || missing(KCAT);
const network = new ControllerNetwork();
const LIMIT = { withinMs: 60_000, everyMs: 500 };
let servers: KafkaServer[] = [];

before(async () => {
  if (!skip) servers = await KafkaServer.cluster(network);
});
after(async () => {
  await Promise.all(servers.map((server) => server.remove()));
  network[Symbol.dispose]();
});

test("producers and idle consumers leave a broker that is cut off from the controllers", { skip }, async (t) => {
  const [victim, healthy] = servers;
  await using clients = new AsyncDisposableStack();
  const open = async () => clients.use(await connect(victim.url, LONG_TIMEOUTS)).topic("cut-off", { partitions: 3 });
  const topic = await open();
  const keys = Array.from({ length: 20 }, (_, index) => String(index));
  const publish = (to, phase) => Promise.all(keys.map((key) => to.publish(phase + key, { key, timeoutMs: 120_000 })));
  await publish(topic, "before");
  const handled = new Set<string>();
  // These names hash to the three partitions of the offsets topic, so each broker coordinates one group.
  const groups = [];
  for (const name of ["a", "b", "c"]) {
    const group = (await open()).group(name);
    group.process(async ({ value }) => void handled.add(name + value));
    groups.push(group);
  }
  const areHandled = (phases: number) =>
    eventually(
      "every group has every message",
      () => assert.equal(handled.size, phases * groups.length * keys.length),
      LIMIT,
    );
  await areHandled(1);

  t.after(async () => {
    network.isolate(null);
    await eventually("the broker has rejoined", () => assertReplicated(healthy), LIMIT);
  });
  network.isolate(0);
  const listedBy = async (server) => JSON.parse(await server.kcat(["-L", "-J"])).brokers.length;
  await eventually("the broker is fenced", async () => assert.equal(await listedBy(healthy), 2), LIMIT);
  assert.equal(await listedBy(victim), 3);
  await Promise.all([publish(topic, "during"), open().then((opened) => publish(opened, "new client"))]);
  await areHandled(3);
});

test("three Kafka brokers lose no confirmed message while brokers and consumers are killed", { skip }, async (t) => {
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
