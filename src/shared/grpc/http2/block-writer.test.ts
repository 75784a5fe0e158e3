import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "../client/testing/test-client.ts";
import type { ReceivedFrame } from "../testing/raw-client.ts";
import { TestServer } from "../testing/test-server.ts";
import { FrameType, Setting, settingsFrame } from "./frames.ts";

/** Returns the first byte of each received header block. */
function firstBytes(frames: readonly ReceivedFrame[]): (number | undefined)[] {
  return frames.filter(({ type }) => type === FrameType.headers).map(({ payload }) => payload[0]);
}

const ZERO_TABLE_SIZE_UPDATE = 0x20;
const STATUS_200 = 0x88;
const GRPC_STATUS = 0x00;
const METHOD_POST = 0x83;

test("the server sends one dynamic table size update to a client that reduces the table size", () => {
  const client = new TestServer().connect([[Setting.headerTableSize, 0]]);
  client.send(client.script.call(1, "/t.T/Echo", "x"));
  client.set(Setting.headerTableSize, 4_096);
  client.set(Setting.headerTableSize, 100);
  client.send(client.script.call(3, "/t.T/Echo", "y"));
  assert.deepEqual(firstBytes(client.frames), [ZERO_TABLE_SIZE_UPDATE, GRPC_STATUS, STATUS_200, GRPC_STATUS]);
  assert.deepEqual(client.response(3).texts, ["y"]);
});

test("the server sends a dynamic table size update even if the client reduces the size mid-connection and restores it immediately", () => {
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

test("the client sends one dynamic table size update to a server that reduces the table size", () => {
  const t = new TestClient([[Setting.headerTableSize, 0]]);
  t.call("x");
  t.call("y");
  assert.deepEqual(firstBytes(t.server.frames), [ZERO_TABLE_SIZE_UPDATE, METHOD_POST]);
});
