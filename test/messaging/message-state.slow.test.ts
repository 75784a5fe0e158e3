/** A message's state after events that do not come from the store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BrokerMessage } from "../../src/brokers/message.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../jobs/program.ts";

test("a message can be settled after a settlement with an incomplete raw request", async () => {
  const world = new MemoryWorld();
  const queue = addClient(world).q.queue("jobs");
  await world.runUntil(queue.send("a"));
  const [message] = await world.runUntil(queue.consumer().receive());
  await assert.rejects(world.runUntil(message.ack([{ type: "put", request: { key: "k" } }])));
  await world.runUntil(message.ack());
  assert.equal(message.held, false);
});

test("the signal is aborted as soon as a backend knows that its message is not held", () => {
  let isAssigned = true;
  class AssignedMessage extends BrokerMessage {
    description = "the message";
    override get held() {
      return super.held && isAssigned;
    }
  }
  const message = new AssignedMessage("a", 1);
  assert.equal(message.signal.aborted, false);
  isAssigned = false;
  assert.equal(message.signal.reason?.code, "FENCED");
});
