import assert from "node:assert/strict";
import { test } from "node:test";
import { BrokerConsumer } from "./consumer.ts";
import { InFlightList } from "./in-flight-list.ts";
import { BrokerMessage } from "./message.ts";

test("the list keeps insertion order, whichever entries are removed", () => {
  for (const order of ["abc", "acb", "bac", "bca", "cab", "cba"]) {
    const list = new InFlightList();
    const entries = new Map(["a", "b", "c"].map((value) => [value, list.add(value)]));
    for (const value of order) {
      list.remove(entries.get(value));
      entries.delete(value);
      assert.deepEqual([list.size, list.values()], [entries.size, [...entries.keys()]]);
    }
    list.add("d");
    assert.deepEqual(list.values(), ["d"]);
  }
});

test("a message that returns to the buffer is held once", () => {
  const consumer = new BrokerConsumer();
  const message = new BrokerMessage("a", 1);
  consumer.push(message);
  consumer.push(...consumer.takeBuffered());
  assert.deepEqual([consumer.held, consumer.buffered], [1, 1]);
  message.lose();
  assert.equal(consumer.held, 0);
});
