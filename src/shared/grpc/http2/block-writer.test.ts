import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "../client/testing/test-client.ts";
import type { ReceivedFrame } from "../testing/raw-client.ts";
import { TestServer } from "../testing/test-server.ts";
import { FrameType, Setting, settingsFrame } from "./frames.ts";

/** First bytes of the header blocks that came. */
function firstBytes(frames: readonly ReceivedFrame[]): (number | undefined)[] {
  return frames.filter(({ type }) => type === FrameType.headers).map(({ payload }) => payload[0]);
}

const ZERO_TABLE_SIZE_UPDATE = 0x20;
const STATUS_200 = 0x88;
const GRPC_STATUS = 0x00;
const METHOD_POST = 0x83;

test("a client that offers a smaller table of fields is told once that it is not used", () => {
  const client = new TestServer().connect([[Setting.headerTableSize, 0]]);
  client.send(client.script.call(1, "/t.T/Echo", "x"));
  client.set(Setting.headerTableSize, 4_096);
  client.set(Setting.headerTableSize, 100);
  client.send(client.script.call(3, "/t.T/Echo", "y"));
  assert.deepEqual(firstBytes(client.frames), [ZERO_TABLE_SIZE_UPDATE, GRPC_STATUS, STATUS_200, GRPC_STATUS]);
  assert.deepEqual(client.response(3).texts, ["y"]);
});

test("also if the smaller table is offered later, or taken back at once", () => {
  const client = new TestServer().connect([[Setting.headerTableSize, 8_192]]);
  client.send(client.script.call(1, "/t.T/Echo", "x"));
  client.send(
    settingsFrame([
      [Setting.headerTableSize, 0],
      [Setting.headerTableSize, 4_096],
    ]),
  );
  client.send(client.script.call(3, "/t.T/Echo", "y"));
  assert.deepEqual(firstBytes(client.frames), [STATUS_200, GRPC_STATUS, ZERO_TABLE_SIZE_UPDATE, GRPC_STATUS]);
});

test("a server that offers a smaller table is told, too", () => {
  const t = new TestClient([[Setting.headerTableSize, 0]]);
  t.call("x");
  t.call("y");
  assert.deepEqual(firstBytes(t.server.frames), [ZERO_TABLE_SIZE_UPDATE, METHOD_POST]);
});
