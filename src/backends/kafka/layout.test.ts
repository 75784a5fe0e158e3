import assert from "node:assert/strict";
import { test } from "node:test";
import { derivedName, groupId, topicName } from "./layout.ts";

test("ordinary topic and group names are used in Kafka unchanged", () => {
  assert.equal(topicName("orders.v1_eu-west"), "orders.v1_eu-west");
  assert.equal(groupId("search / 日本語"), "search / 日本語");
});

test("unusual topic names and derived names map to valid Kafka topic names without collisions", () => {
  const auxiliary = [
    derivedName("dead", "a.b", "c"),
    derivedName("dead", "a", "b.c"),
    derivedName("replay", "a", "b.c"),
  ];
  const odd = ["a/b", "a b", "..", "__consumer_offsets", "日本", "x".repeat(300), "x".repeat(301), topicName("a/b")];
  const topics = [...auxiliary, ...[...odd, ...auxiliary].map(topicName)];
  for (const topic of topics) assert.match(topic, /^(?!__)[\w.-]{3,249}$/);
  assert.equal(new Set(topics).size, topics.length);
});
