import assert from "node:assert/strict";
import { test } from "node:test";
import { prefixed, requestFields } from "../testing/raw-client.ts";
import { bytesOf, TestServer, text } from "../testing/test-server.ts";
import { DEFAULT_WINDOW, ErrorCode, FrameType, Setting } from "./frames.ts";

const BIDI = requestFields("/t.T/Bidi");

test("a response, including its length prefix, is sent only as far as the stream window allows", () => {
  const client = new TestServer().connect([[Setting.initialWindowSize, 0]]);
  client.send(client.script.call(1, "/t.T/Echo", "hello"));
  const response = client.response(1);
  assert.equal(response.headers.length, 1, "headers need no window");
  for (let n = 0; n < 10; n++) {
    assert.equal(response.body.length, n);
    assert.equal(response.isEnded, false);
    client.allow(1, 1);
  }
  assert.deepEqual(response.texts, ["hello"]);
  assert.equal(response.isEnded, true);
});

test("responses share the connection window round-robin, and error responses do not wait for it", () => {
  const client = new TestServer().connect([[Setting.initialWindowSize, 1 << 20]]);
  const size = 100_000;
  client.send(client.script.call(1, "/t.T/Size", String(size)), client.script.call(3, "/t.T/Size", String(size)));
  const [first, second] = [client.response(1), client.response(3)];
  assert.equal(first.body.length + second.body.length, DEFAULT_WINDOW);
  assert.ok(
    Math.abs(first.body.length - second.body.length) <= 16_384,
    "both responses get about the same share of the window",
  );
  client.send(client.script.call(5, "/t.T/Fail", "no"));
  assert.equal(client.response(5).status, 5);
  client.allow(0, 2 * size);
  assert.deepEqual(
    [first, second].map((response) => [response.messages[0]?.length, response.status]),
    [
      [size, 0],
      [size, 0],
    ],
  );
});

test("resetting a stream that is blocked by flow control does not stall other streams", () => {
  const server = new TestServer();
  const client = server.connect([[Setting.initialWindowSize, 1 << 20]]);
  const streams = [1, 3, 5, 7, 9];
  for (const id of streams) client.send(client.script.call(id, "/t.T/Size", "100000"));
  for (const id of [1, 5, 9]) client.send(client.script.reset(id));
  client.allow(0, 1 << 20);
  for (const id of [3, 7]) assert.equal(client.response(id).messages[0]?.length, 100_000);
  assert.equal(server.grpcServer.calls, 0);
});

test("a changed SETTINGS_INITIAL_WINDOW_SIZE changes the windows of open streams, also below zero", () => {
  const client = new TestServer().connect([[Setting.initialWindowSize, 1_000]]);
  client.send(client.script.call(1, "/t.T/Size", "5000"));
  const { body } = client.response(1);
  assert.equal(body.length, 1_000);
  client.set(Setting.initialWindowSize, 100);
  // The window is now -900.
  client.allow(1, 900);
  assert.equal(client.response(1).body.length, 1_000);
  client.allow(1, 1);
  assert.equal(client.response(1).body.length, 1_001);
  client.set(Setting.initialWindowSize, 10_000);
  assert.equal(client.response(1).messages[0]?.length, 5_000);
  assert.equal(
    client.count(FrameType.settings),
    4,
    "the server sent its own SETTINGS frame and three SETTINGS acknowledgements",
  );
});

test("a large response arrives intact when the client raises SETTINGS_MAX_FRAME_SIZE", () => {
  const client = new TestServer().connect([
    [Setting.initialWindowSize, 1 << 20],
    [Setting.maxFrameSize, 20_000],
  ]);
  client.allow(0, 1 << 20);
  client.send(client.script.call(1, "/t.T/Size", "300000"));
  assert.equal(client.response(1).messages[0]?.length, 300_000);
  assert.ok(client.frames.every(({ payload }) => payload.length <= 20_000));
});

test("a large request is granted enough window to finish within two round trips", () => {
  const server = new TestServer();
  const client = server.connect();
  const message = new Uint8Array(1 << 20).fill(0x61);
  const bytes = prefixed(message);
  client.send(client.script.headers(1, requestFields("/t.T/Hold")));
  let sent = 0;
  let rounds = 0;
  while (sent < bytes.length) {
    rounds += 1;
    const allowed = DEFAULT_WINDOW + client.granted(1);
    assert.ok(allowed > sent, "the server grants more window");
    while (sent < Math.min(allowed, bytes.length)) {
      const end = Math.min(sent + 16_384, allowed, bytes.length);
      client.send(client.script.data(1, bytes.subarray(sent, end), end === bytes.length));
      sent = end;
    }
  }
  assert.equal(server.held[0]?.request.length, message.length);
  assert.ok(rounds <= 2, `expected at most 2 round trips, but the request took ${rounds}`);
});

test("the connection window is replenished as DATA arrives, even for closed streams", () => {
  const server = new TestServer();
  const client = server.connect();
  const before = client.granted(0);
  client.send(client.script.headers(1, BIDI));
  server.bidis[0]?.call.end();
  server.clock.runImmediates();
  const data = client.script.data(1, new Uint8Array(16_000), false, 100);
  const frames = 300;
  for (let n = 0; n < frames; n++) client.send(data);
  const granted = client.granted(0) - before;
  assert.ok(granted > 4 << 20 && granted <= frames * 16_101, String(granted));
});

test("a call ends at its deadline even if the connection window blocks its response", () => {
  const server = new TestServer();
  const client = server.connect([[Setting.initialWindowSize, 1 << 20]]);
  client.send(client.script.call(1, "/t.T/Size", "100000"));
  client.send(client.script.call(3, "/t.T/Hold", "", [["grpc-timeout", "100m"]]));
  server.held[0]?.respond(null, new Uint8Array(10));
  server.clock.runImmediates();
  assert.equal(client.response(3).status, null);
  server.clock.advance(100);
  assert.equal(client.response(3).status, 4);
  assert.equal(server.grpcServer.calls, 1);
});

test("a paused call is granted no window until it is resumed", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.headers(1, BIDI));
  const bidi = server.bidis[0];
  assert.ok(bidi !== undefined);
  const chunk = prefixed("x".repeat(9_995));
  bidi.call.pause();
  for (let n = 0; n < 6; n++) client.send(client.script.data(1, chunk));
  assert.equal(client.granted(1), 0);
  assert.equal(bidi.messages.length, 6, "messages within the existing window still arrive");
  bidi.call.resume();
  server.clock.runImmediates();
  assert.equal(client.granted(1), 60_000);
  client.send(client.script.data(1, chunk));
  assert.equal(bidi.messages.length, 7);
  client.send(client.script.data(1, chunk), client.script.data(1, chunk), client.script.data(1, chunk));
  assert.equal(client.granted(1), 100_000, "the window is replenished again after resuming");
});

test("a stream that exceeds its window is reset with FLOW_CONTROL_ERROR", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.headers(1, BIDI));
  server.bidis[0]?.call.pause();
  for (let n = 0; n < 5; n++) client.send(client.script.data(1, new Uint8Array(16_384)));
  assert.equal(client.response(1).reset, ErrorCode.flowControlError);
  assert.equal(server.cancellations, 1);
});

test("padding counts against the flow-control window", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.headers(1, BIDI));
  server.bidis[0]?.call.pause();
  const frames = Math.floor(DEFAULT_WINDOW / 257);
  for (let n = 0; n < frames; n++) client.send(client.script.data(1, Uint8Array.of(0), false, 255));
  assert.equal(client.response(1).reset, null);
  client.send(client.script.data(1, Uint8Array.of(0), false, 255));
  assert.equal(client.response(1).reset, ErrorCode.flowControlError);
});

test("write() returns false when the send buffer is full, and onDrain fires when the buffer has space again", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Stream", ""));
  const call = server.streams[0]?.call;
  assert.ok(call !== undefined);
  let drains = 0;
  call.onDrain(() => {
    drains += 1;
  });
  const message = new Uint8Array(100_000);
  let written = 1;
  while (call.write(message)) written += 1;
  assert.equal(written, 11, "the send buffer is full after about 1 MiB");
  assert.equal(call.writable, false);
  server.clock.runImmediates();
  assert.equal(drains, 0);
  client.allow(1, 500_000);
  client.allow(0, 500_000);
  assert.equal(drains, 0);
  client.allow(1, 500_000);
  client.allow(0, 500_000);
  assert.equal(drains, 1);
  assert.equal(call.writable, true);
  assert.equal(call.write(bytesOf("last")), true);
  call.end();
  client.allow(1, 1 << 20);
  client.allow(0, 1 << 20);
  assert.equal(client.response(1).messages.length, 12);
  assert.equal(text(client.response(1).messages.at(-1) ?? new Uint8Array(0)), "last");
  assert.equal(client.response(1).status, 0);
});

test("thousands of queued messages are sent in order", () => {
  const server = new TestServer();
  const client = server.connect([[Setting.initialWindowSize, 0]]);
  client.send(client.script.call(1, "/t.T/Stream", ""));
  const sent = Array.from({ length: 5_000 }, (_, n) => String(n));
  for (const message of sent) server.streams[0]?.call.write(bytesOf(message));
  server.clock.runImmediates();
  for (let n = 0; n < 6; n++) {
    client.allow(1, 10_000);
    server.clock.runImmediates();
  }
  assert.deepEqual(client.response(1).texts, sent);
});

test("nothing is written while the socket is blocked, and pending bytes are not overwritten", () => {
  const server = new TestServer();
  const client = server.connect();
  const others = server.connect();
  client.wire.isStalled = true;
  client.send(client.script.call(1, "/t.T/Echo", "first"));
  const { writes } = client.wire;
  for (let n = 0; n < 50; n++) {
    client.send(client.script.call(3 + 2 * n, "/t.T/Echo", `answer ${n}`));
    others.send(others.script.call(1 + 2 * n, "/t.T/Echo", `other ${n}`));
  }
  assert.equal(client.wire.writes, writes);
  client.wire.release();
  assert.deepEqual(client.response(1).texts, ["first"]);
  for (let n = 0; n < 50; n++) assert.deepEqual(client.response(3 + 2 * n).texts, [`answer ${n}`]);
});

test("clients that do not read do not delay others, and receive their responses intact once they read", () => {
  const server = new TestServer();
  const slow = Array.from({ length: 400 }, () => server.connect());
  const quick = server.connect();
  slow.forEach((client, n) => {
    client.wire.isStalled = true;
    client.send(client.script.call(1, "/t.T/Echo", `${n} `.repeat(200)));
    quick.send(quick.script.call(1 + 2 * n, "/t.T/Echo", `quick ${n}`));
    assert.deepEqual(quick.response(1 + 2 * n).texts, [`quick ${n}`]);
  });
  slow.forEach((client, n) => {
    client.wire.release();
    assert.deepEqual(client.response(1).texts, [`${n} `.repeat(200)]);
  });
});

test("all responses from one event are sent in one write", () => {
  const server = new TestServer();
  const client = server.connect();
  for (let n = 0; n < 100; n++) client.send(client.script.call(1 + 2 * n, "/t.T/Hold", String(n)));
  const { writes } = client.wire;
  for (const { respond, request } of server.held) respond(null, bytesOf(request));
  assert.equal(client.wire.writes, writes);
  server.clock.runImmediates();
  assert.equal(client.wire.writes, writes + 1);
  for (let n = 0; n < 100; n++) assert.deepEqual(client.response(1 + 2 * n).texts, [String(n)]);
  client.send(...Array.from({ length: 100 }, (_, n) => client.script.call(201 + 2 * n, "/t.T/Echo", "x")));
  assert.equal(client.wire.writes, writes + 2);
});
