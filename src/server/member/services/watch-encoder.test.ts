import assert from "node:assert/strict";
import { test } from "node:test";
import { writeMessage } from "../../../shared/grpc/call.ts";
import { Setting } from "../../../shared/grpc/http2/frames.ts";
import { SplitMessage } from "../../../shared/grpc/split-message.ts";
import { TestServer } from "../../../shared/grpc/testing/test-server.ts";
import type { WatchEvent, WatchResponse } from "../../../shared/wire/kv.ts";
import { decodeWatchResponse } from "../../../shared/wire/watch-codec.ts";
import { WatchEncoder } from "./watch-encoder.ts";

function event(modRevision: number): WatchEvent {
  return {
    type: "put",
    kv: { key: "k", createRevision: 2, modRevision, version: 1, value: "v", lease: 0n },
    prevKv: null,
  };
}

function response(watchId: number, events: WatchEvent[]): WatchResponse {
  const header = { clusterId: 1n, memberId: 2n, revision: 9 + watchId, raftTerm: 1 };
  return {
    header,
    watchId,
    created: false,
    canceled: false,
    compactRevision: 0,
    cancelReason: "",
    fragment: false,
    events,
  };
}

test("responses with the same events share one encoding, and arrive intact wherever flow control splits them", () => {
  const [a, b, c] = [event(2), event(3), event(4)];
  const responses = [response(0, [a, b]), response(1, [a, c]), response(300, [a, b]), response(2, [a])];
  const encoder = new WatchEncoder();
  const messages = responses.map((each) => encoder.encode(each));
  assert.deepEqual(
    messages.map((message) => message instanceof SplitMessage),
    [false, false, true, false],
  );
  for (const window of [1, 3, 7, 20, 1_000]) {
    const server = new TestServer();
    const client = server.connect([[Setting.initialWindowSize, 0]]);
    client.send(client.script.call(1, "/t.T/Stream", ""));
    for (const { call } of server.streams) for (const message of messages) writeMessage(call, message);
    for (let allowed = 0; allowed < 300; allowed += window) client.allow(1, window);
    assert.deepEqual(client.response(1).messages.map(decodeWatchResponse), responses);
  }
});
