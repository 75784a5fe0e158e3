/**
 * Checks that the tables in docs/backends/overview.md match the declared capabilities, which the conformance suites verify on
 * real servers.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { consulCapabilities } from "../../src/backends/consul/capabilities.ts";
import { sessionTerms } from "../../src/backends/consul/session-terms.ts";
import { KAFKA_CAPABILITIES } from "../../src/backends/kafka/capabilities.ts";
import { kubernetesCapabilities } from "../../src/backends/kubernetes/capabilities.ts";
import { RABBITMQ_CAPABILITIES } from "../../src/backends/rabbitmq/capabilities.ts";
import { redisCapabilities } from "../../src/backends/redis/capabilities.ts";
import { zooKeeperCapabilities } from "../../src/backends/zookeeper/capabilities.ts";
import { storeCapabilities } from "../../src/client/coordination/capabilities.ts";
import { DEFAULT_TTL_MS } from "../../src/client/drivers/connect.ts";
import { STORE_QUEUE, STORE_TOPIC } from "../../src/work/api/capabilities.ts";
import { read } from "./page.ts";

const COLUMNS = {
  "Quorate, etcd, PostgreSQL": storeCapabilities(DEFAULT_TTL_MS),
  Redis: redisCapabilities(DEFAULT_TTL_MS),
  ZooKeeper: zooKeeperCapabilities(DEFAULT_TTL_MS),
  Consul: consulCapabilities(sessionTerms()),
  Kubernetes: kubernetesCapabilities(DEFAULT_TTL_MS),
};
const MESSAGE_COLUMNS = {
  "Built-in queue": STORE_QUEUE,
  RabbitMQ: RABBITMQ_CAPABILITIES,
  "Built-in topic": STORE_TOPIC,
  Kafka: KAFKA_CAPABILITIES,
};
const ALL_PRIMITIVES = Object.values(COLUMNS).flatMap(({ primitives }) => primitives);
const FOOTNOTE = / \(\d\)/g;

/**
 * Reads the table in docs/backends/overview.md whose first heading is `corner`. Returns the cells of its `title` column, keyed
 * by capability name.
 */
function documented(corner: string, title: string): Map<string | undefined, string | undefined> {
  const table =
    read("docs/backends/overview.md")
      .split("\n\n")
      .find((block) => block.startsWith(`| ${corner} |`)) ?? "";
  const [header = [], , ...rows] = table
    .split("\n")
    .map((line) => line.slice(2, -2).replace(FOOTNOTE, "").split(" | "));
  return new Map(rows.map((cells) => [cells[0]?.split("`")[1], cells[header.indexOf(title)]]));
}

const yesOrNo = (value: boolean): string => (value ? "yes" : "no");

for (const [title, { backend, primitives, takeoverMs, ...flags }] of Object.entries(COLUMNS)) {
  test(`the documented capability table matches the actual capabilities of ${backend}`, () => {
    const actual = new Map([["takeoverMs", `${takeoverMs / 1_000} s`]]);
    for (const primitive of ALL_PRIMITIVES) actual.set(primitive, yesOrNo(primitives.includes(primitive)));
    for (const [flag, value] of Object.entries(flags)) actual.set(flag, yesOrNo(value));
    assert.deepEqual(documented("Capability", title), actual);
  });
}

for (const [title, { backend: _, ...flags }] of Object.entries(MESSAGE_COLUMNS)) {
  test(`the documented message capability table matches the actual capabilities of ${title}`, () => {
    const actual = new Map(Object.entries(flags).map(([flag, value]) => [flag, yesOrNo(value)]));
    assert.deepEqual(documented("Message capability", title), actual);
  });
}
