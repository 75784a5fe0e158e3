import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "../client/testing/test-client.ts";
import type { Received } from "../testing/raw-client.ts";
import { TestDoor } from "../testing/test-server.ts";
import { FrameType, Setting, settingsFrame } from "./frames.ts";

/** First bytes of the header blocks that came. */
function firstBytes(frames: readonly Received[]): (number | undefined)[] {
  return frames.filter(({ type }) => type === FrameType.headers).map(({ payload }) => payload[0]);
}

const NO_TABLE = 0x20;
const STATUS_200 = 0x88;
const GRPC_STATUS = 0x00;
const METHOD_POST = 0x83;

test("a client that offers a smaller table of fields is told once that it is not used", () => {
  const client = new TestDoor().connect([[Setting.headerTableSize, 0]]);
  client.send(client.script.call(1, "/t.T/Echo", "x"));
  client.set(Setting.headerTableSize, 4_096);
  client.set(Setting.headerTableSize, 100);
  client.send(client.script.call(3, "/t.T/Echo", "y"));
  assert.deepEqual(firstBytes(client.frames), [NO_TABLE, GRPC_STATUS, STATUS_200, GRPC_STATUS]);
  assert.deepEqual(client.answer(3).texts, ["y"]);
});

test("also if the smaller table is offered later, or taken back at once", () => {
  const client = new TestDoor().connect([[Setting.headerTableSize, 8_192]]);
  client.send(client.script.call(1, "/t.T/Echo", "x"));
  client.send(
    settingsFrame([
      [Setting.headerTableSize, 0],
      [Setting.headerTableSize, 4_096],
    ]),
  );
  client.send(client.script.call(3, "/t.T/Echo", "y"));
  assert.deepEqual(firstBytes(client.frames), [STATUS_200, GRPC_STATUS, NO_TABLE, GRPC_STATUS]);
});

test("a server that offers a smaller table is told, too", () => {
  const t = new TestClient([[Setting.headerTableSize, 0]]);
  t.call("x");
  t.call("y");
  assert.deepEqual(firstBytes(t.server.frames), [NO_TABLE, METHOD_POST]);
});
