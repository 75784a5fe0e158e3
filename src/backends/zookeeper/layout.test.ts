import assert from "node:assert/strict";
import { test } from "node:test";
import { entriesOf, isValidPath, newNodeName, pathOf } from "./layout.ts";

test("names map to the documented paths", () => {
  const paths = {
    "invoice/42": "/invoice/42",
    "Café {1} 日本": "/Café {1} 日本",
    "/a": "/~/a",
    "a/../.": "/a/..~/.~",
    "~\0😀": "/~007e~0000~d83d~de00",
    "zookeeper/zookeeper": "/zookeeper~/zookeeper",
    "a/x-lock-0000000000": "/a/x-lock-0000000000~",
  };
  for (const [name, path] of Object.entries(paths)) {
    assert.equal(pathOf("", name), path);
    assert.ok(isValidPath(path), path);
  }
  assert.equal(pathOf("/app", "x".repeat(1_024)), `/app/${"x".repeat(1_024)}`);
  assert.match(pathOf("/app", "x".repeat(1_025)), /^\/app\/~sha256-[0-9a-f]{64}$/);
});

test("znode names have the native format and carry the role and semaphore size", () => {
  assert.match(newNodeName("curator", "lock", 0), /^_c_71756f72-0000-f1\w\w-\w{4}-\w{12}-lock-$/);
  assert.match(newNodeName("kazoo", "permit", 10), /^71756f72000af6[0-9a-f]{18}$/);
});

test("entriesOf() lists kazoo and Curator lock znodes in sequence order, and excludes znodes of other roles and nested names", () => {
  const queue = ["b__lock__0000000001", `${newNodeName("kazoo", "lock", 0)}0000000002`, "_c_a-lock-0000000010"];
  const others = ["42", "_c_a-latch-0000000003", `${newNodeName("kazoo", "candidate", 0)}0000000000`];
  const names = entriesOf([...others, ...queue.toReversed()], ["lock"]).map(({ name }) => name);
  assert.deepEqual(names, queue);
});
