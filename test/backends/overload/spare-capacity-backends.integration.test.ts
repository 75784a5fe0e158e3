/** `spare-capacity.slow.test.ts` on each real backend: every kind of condition once, briefly and in real time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as consul from "../../../src/backends/consul/index.ts";
import * as kafka from "../../../src/backends/kafka/index.ts";
import * as kubernetes from "../../../src/backends/kubernetes/index.ts";
import * as postgres from "../../../src/backends/postgres/index.ts";
import * as rabbitmq from "../../../src/backends/rabbitmq/index.ts";
import * as redis from "../../../src/backends/redis/index.ts";
import * as zookeeper from "../../../src/backends/zookeeper/index.ts";
import { connect } from "../../../src/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { freePort } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { CONSUL, ConsulServer } from "../consul/server.ts";
import { KAFKA, KafkaServer } from "../kafka/server.ts";
import { through } from "../kubernetes/clients.ts";
import { ApiServer, missingApiServer } from "../kubernetes/server.ts";
import { RABBITMQ, RabbitServer } from "../rabbitmq/server.ts";
import { DURABLE, REDIS, RedisServer } from "../redis/server.ts";
import { ZOOKEEPER, ZooKeeperServer } from "../zookeeper/server.ts";
import { openLink } from "./conditioned-link.ts";
import { Conditions, KINDS, seeds } from "./conditions.ts";

const CONNECT = { connectTimeoutMs: 60_000 };
const BOUNDS = { kinds: KINDS, maxPhaseMs: 3_000, maxPerSecond: 40, maxBurst: 200, timeoutsMs: [5_000, 8_000] };
/** The time that the server and a loaded machine may add to a call. */
const OVERHEAD_MS = 3_000;
const BODY = "x".repeat(2_000);

/** @param requests the most round trips that a call needs, including those of a new connection */
async function check(link, client, requests: number, call, bounds = {}): Promise<void> {
  let index = 0;
  try {
    await Promise.all(Array.from({ length: 8 }, () => call(index++, { timeoutMs: 60_000 })));
    for (const seed of seeds(1)) {
      const conditions = new Conditions(seed, { ...BOUNDS, maxLatencyMs: 1_800 / requests, ...bounds });
      link.apply(conditions);
      for (const { at, ms } of conditions.stalls)
        setTimeout(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms), at);
      const start = performance.now();
      const [timely, lost] = [[], []];
      const calls = conditions.calls.map(async (planned) => {
        await sleep(planned.at);
        const { timeoutMs } = planned;
        const isTimely = conditions.plainMs(performance.now() - start, requests) + OVERHEAD_MS < timeoutMs;
        if (isTimely) timely.push(planned);
        await call(index++, { timeoutMs }).catch((error) => isTimely && lost.push({ ...planned, error }));
      });
      await Promise.all(calls);
      if (lost.length > 0) assert.fail(`${conditions.describeLoss(lost)}: ${lost[0].error}`);
      assert.ok(timely.length > 0, conditions.description);
    }
  } finally {
    link.apply(null);
    await client.close();
  }
}

const putOn = (q) => (index, options) => q.kv.put(`key/${index}`, BODY, options);
const lockOn = (q) => (index, options) => q.lock(`lock-${index}`).run(() => undefined, options);

test("a member's writes", async (t) => {
  const cluster = await ClusterUnderTest.start({ size: 1 });
  t.after(() => cluster.stop());
  await using link = await openLink(Number(cluster.members[0].endpoint.split(":")[1]));
  const q = await connect(`127.0.0.1:${link.port}`, CONNECT);
  await check(link, q, 1, putOn(q));
});

test("PostgreSQL's writes", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const q = await postgres.connect(server.connectionString.replace(`:${server.port}`, `:${link.port}`), CONNECT);
  // Each of its four connections carries one statement at a time.
  await check(link, q, 6, putOn(q), { maxPerSecond: 8, maxBurst: 12 });
});

test("Redis's locks", { skip: missing(REDIS) }, async (t) => {
  const server = await RedisServer.start({ config: DURABLE });
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const q = await redis.connect(`redis://127.0.0.1:${link.port}`, CONNECT);
  await check(link, q, 1, lockOn(q));
});

test("ZooKeeper's locks", { skip: missing(ZOOKEEPER) }, async (t) => {
  const server = await ZooKeeperServer.standalone();
  t.after(() => server.remove());
  await using link = await openLink(server.port);
  const q = await zookeeper.connect(`zookeeper://127.0.0.1:${link.port}`, CONNECT);
  await check(link, q, 4, lockOn(q), { maxBurst: 80 });
});

test("Consul's counter", { skip: missing(CONSUL) }, async (t) => {
  const server = await ConsulServer.start();
  t.after(() => server.remove());
  await using link = await openLink(server.port);
  const q = await consul.connect(`consul://127.0.0.1:${link.port}`, CONNECT);
  await check(link, q, 4, (_, options) => q.counter("a").add(1, options), { maxBurst: 1_000 });
});

test("Kubernetes's locks", { skip: missingApiServer() }, async (t) => {
  const server = await ApiServer.start();
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const q = await kubernetes.connect("kubernetes://default", { kubeconfig: server.kubeconfig(through(link)) });
  await check(link, q, 6, lockOn(q), { maxPerSecond: 8, maxBurst: 12 });
});

test("RabbitMQ's sends", { skip: missing(RABBITMQ) }, async (t) => {
  const server = await RabbitServer.start();
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const client = await rabbitmq.connect(`amqp://127.0.0.1:${link.port}`, CONNECT);
  const queue = client.queue("jobs");
  await check(link, client, 1, (_, options) => queue.send(BODY, options));
});

test("Kafka's publishes", { skip: missing(KAFKA) }, async (t) => {
  const port = await freePort();
  await using link = await openLink(port);
  const server = await KafkaServer.standalone({
    listeners: [{ name: "SLOW", protocol: "PLAINTEXT", port, advertisedPort: link.port }],
  });
  t.after(() => server.remove());
  const client = await kafka.connect(`kafka://127.0.0.1:${link.port}`, CONNECT);
  const topic = client.topic("events");
  await check(link, client, 2, (_, options) => topic.publish(BODY, options));
});
