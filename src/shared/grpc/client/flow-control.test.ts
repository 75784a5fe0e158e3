import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_WINDOW, ErrorCode, FrameType, Setting } from "../http2/frames.ts";
import { prefixed } from "../testing/raw-client.ts";
import { TestClient } from "./testing/test-client.ts";

test('a request is sent only as far as the stream window allows, and is reported as "may have arrived" only once it is fully sent', () => {
  const t = new TestClient([[Setting.initialWindowSize, 0]]);
  const { recorder } = t.call("hello");
  const request = t.server.request(1);
  assert.equal(request.headers.length, 1, "headers need no window");
  for (let n = 0; n < 10; n++) {
    assert.deepEqual([request.body.length, request.isEnded], [n, false]);
    t.server.sendWindowUpdate(1, 1);
  }
  assert.deepEqual([request.texts, request.isEnded], [["hello"], true]);
  t.server.wire.destroy();
  assert.equal(recorder.outcome, "lost, may have arrived");
  const other = new TestClient([[Setting.initialWindowSize, 0]]);
  const unsent = other.call("hello");
  other.server.sendWindowUpdate(1, 9);
  other.server.wire.destroy();
  assert.equal(unsent.recorder.outcome, "lost, not arrived");
});

test("requests share the connection window round-robin", () => {
  const t = new TestClient([[Setting.initialWindowSize, 1 << 20]]);
  t.begin("x".repeat(100_000));
  t.begin("y".repeat(100_000));
  t.clock.runImmediates();
  const [one, other] = [t.server.request(1), t.server.request(3)];
  assert.equal(one.body.length + other.body.length, DEFAULT_WINDOW);
  assert.ok(
    Math.abs(one.body.length - other.body.length) <= 16_384,
    "both requests get about the same share of the window",
  );
  t.server.sendWindowUpdate(0, 200_000);
  assert.deepEqual(
    [one, other].map(({ isEnded, messages }) => [isEnded, messages[0]?.length]),
    [
      [true, 100_000],
      [true, 100_000],
    ],
  );
});

test("a changed SETTINGS_INITIAL_WINDOW_SIZE changes the windows of open streams, also below zero", () => {
  const t = new TestClient([[Setting.initialWindowSize, 1_000]]);
  t.call("x".repeat(3_000));
  const request = t.server.request(1);
  assert.equal(request.body.length, 1_000);
  t.server.sendSettings([[Setting.initialWindowSize, 100]]);
  t.server.sendWindowUpdate(1, 900);
  assert.equal(request.body.length, 1_000);
  t.server.sendWindowUpdate(1, 5);
  assert.equal(request.body.length, 1_005);
  t.server.sendSettings([[Setting.initialWindowSize, 5_000]]);
  assert.equal(request.isEnded, true);
});

test("DATA frames are as large as the server's SETTINGS_MAX_FRAME_SIZE allows", () => {
  for (const [settings, frames] of [
    [[], 4],
    [[[Setting.maxFrameSize, 20_000]], 3],
  ] as const) {
    const t = new TestClient([[Setting.initialWindowSize, 1 << 20], ...settings]);
    t.server.sendWindowUpdate(0, 1 << 20);
    t.call("x".repeat(50_000));
    assert.equal(t.server.count(FrameType.data, 1), frames);
  }
});

test("a large response is granted its whole stream window once its length is known, and the connection window is replenished", () => {
  const t = new TestClient([], { maxMessageBytes: 64 << 20 });
  const { recorder } = t.call("a");
  const size = 40 << 20;
  t.server.head(1);
  const bytes = prefixed(new Uint8Array(size).fill(65));
  t.server.send(t.server.script.data(1, bytes.subarray(0, 10)));
  t.clock.runImmediates();
  assert.equal(t.server.granted(1) + (1 << 20), size + 5);
  for (let at = 10; at < bytes.length; at += 16_000) {
    t.server.send(t.server.script.data(1, bytes.subarray(at, at + 16_000)));
  }
  t.server.trailers(1);
  t.clock.runImmediates();
  assert.deepEqual([recorder.outcome, recorder.messages[0]?.length], ["status 0", size]);
  const granted = t.server.granted(0) + DEFAULT_WINDOW - bytes.length;
  assert.ok(granted >= 8 << 20, `${granted} bytes are left of the connection's window`);
});

test("the stream window is replenished as messages arrive", () => {
  const t = new TestClient();
  const { recorder } = t.stream();
  t.server.head(1);
  for (let n = 0; n < 200; n++) t.server.message(1, "x".repeat(16_000));
  t.clock.runImmediates();
  assert.equal(recorder.messages.length, 200);
  assert.ok(t.server.granted(1) >= 199 * 16_005 - (1 << 20));
});

test("calls above SETTINGS_MAX_CONCURRENT_STREAMS wait in order instead of failing", () => {
  const t = new TestClient([[Setting.maxConcurrentStreams, 2]]);
  const calls = ["a", "b", "c", "d", "e"].map((text) => t.begin(text));
  t.clock.runImmediates();
  assert.deepEqual(t.server.streamIds, [1, 3]);
  t.server.respond(3, "b!");
  assert.deepEqual(t.server.streamIds, [1, 3, 5]);
  assert.deepEqual(t.server.request(5).texts, ["c"]);
  // Both a cancellation and a reset free a slot.
  calls[0]?.call.cancel();
  t.clock.runImmediates();
  assert.deepEqual(t.server.request(7).texts, ["d"]);
  t.server.send(t.server.script.reset(7, ErrorCode.internalError));
  assert.deepEqual(t.server.request(9).texts, ["e"]);
  t.server.respond(5, "c!");
  t.server.respond(9, "e!");
  assert.deepEqual(
    calls.map(({ recorder }) => recorder.messages[0] ?? recorder.outcome),
    ["in flight", "b!", "c!", "broken, may have arrived", "e!"],
  );
});

test("calls wait while SETTINGS_MAX_CONCURRENT_STREAMS is 0, and start when it is raised", () => {
  const t = new TestClient([[Setting.maxConcurrentStreams, 0]]);
  const [one, other] = [t.call("a"), t.call("b")];
  assert.deepEqual(t.server.streamIds, []);
  assert.equal(one.call.cancel(), false);
  t.server.sendSettings([[Setting.maxConcurrentStreams, 5]]);
  t.server.respond(1, "b!");
  assert.deepEqual([t.server.streamIds, other.recorder.messages], [[1], ["b!"]]);
});

test("a call that is waiting for a stream slot expires at its deadline, and is reported as not arrived", () => {
  const t = new TestClient([[Setting.maxConcurrentStreams, 1]]);
  const stream = t.stream();
  const { recorder } = t.call("a", 100);
  t.clock.advance(101);
  assert.equal(recorder.outcome, "overdue, not arrived");
  stream.call.cancel();
  t.clock.runImmediates();
  assert.deepEqual(t.server.streamIds, [1]);
});

test("calls are held back until a blocked socket drains, and a call that was never written is reported as not arrived", () => {
  const t = new TestClient();
  const { wire } = t.server;
  wire.isStalled = true;
  const first = t.call("a");
  const { writes } = wire;
  const others = [t.call("b"), t.call("c")];
  assert.equal(wire.writes, writes);
  assert.equal(others[0]?.call.cancel(), false);
  wire.release();
  assert.deepEqual(t.server.streamIds, [1, 5]);
  wire.isStalled = true;
  t.call("d");
  const last = t.call("e");
  wire.destroy();
  assert.deepEqual(
    [first.recorder.outcome, others[1]?.recorder.outcome, last.recorder.outcome],
    ["lost, may have arrived", "lost, may have arrived", "lost, not arrived"],
  );
});
