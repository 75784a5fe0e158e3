import assert from "node:assert/strict";
import { test } from "node:test";
import type { Outbound } from "../consensus/engine.ts";
import { Outbox } from "./outbox.ts";

const message = (requiredWrite: number): Outbound => ({ to: 1n, pieces: [], requiredWrite, bulk: false });

function outbox(): { box: Outbox; sent: number[] } {
  const sent: number[] = [];
  return { box: new Outbox(({ requiredWrite }) => sent.push(requiredWrite)), sent };
}

test("a message is sent only after the write that it depends on is durable", () => {
  const { box, sent } = outbox();
  box.post([message(2), message(0), message(1)]);
  assert.deepEqual(sent, [0]);
  box.written(1);
  assert.deepEqual(sent, [0, 1]);
  box.written(2);
  assert.deepEqual(sent, [0, 1, 2]);
});

test("a message that depends on an already durable write is sent immediately", () => {
  const { box, sent } = outbox();
  box.written(5);
  box.post([message(5), message(6)]);
  assert.deepEqual(sent, [5]);
});

test("a durable write number that decreases is an invariant violation", () => {
  const { box } = outbox();
  box.written(5);
  assert.throws(() => box.written(4), /write 4 reported durable after write 5/);
});
