import assert from "node:assert/strict";
import { test } from "node:test";
import * as peer from "@platformatic/kafka";
import { hashOfKey } from "./partitioner.ts";
import { decodeBatch, encodeBatch, type Header } from "./records.ts";

test("a header name that is not UTF-8 keeps its bytes when its record is written again", () => {
  const headers: Header[] = [["\ufffd", null, Buffer.of(255)]];
  const record = { key: null, value: null, headers, timestamp: -1 };
  const batch = encodeBatch(peer, [record], { producerId: 1n, epoch: 0, next: 0 }, "none");
  assert.deepEqual([...decodeBatch(peer, batch, 0, "a topic")], [{ ...record, offset: 0 }]);
});

test("keys of any length and bytes have the same hash as in the peer library's Java-compatible partitioner", () => {
  for (let length = 0; length < 40; length++) {
    const key = Buffer.from(Array.from({ length }, (_, at) => 255 - ((at * length * 37) % 256)));
    assert.equal(hashOfKey(key), peer.compatibilityPartitioner({ topic: "t" }, key));
  }
});
