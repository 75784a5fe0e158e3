import assert from "node:assert/strict";
import { test } from "node:test";
import {
  DEFAULT_WINDOW,
  ErrorCode,
  Flag,
  FrameType,
  frame,
  resetStreamFrame,
  Setting,
  settingsFrame,
  windowUpdateFrame,
} from "../http2/frames.ts";
import { type Pairs, prefixed } from "../testing/raw-client.ts";
import { bytesOf } from "../testing/test-server.ts";
import { HEAD } from "./testing/raw-server.ts";
import { TestClient } from "./testing/test-client.ts";

const EMPTY = new Uint8Array(0);

type Play = (t: TestClient) => void;

/** Each case runs with a call in flight on stream 1, and a call on stream 3 that the server has ended. */
const CONNECTION_ERRORS: readonly (readonly [name: string, play: Play, code: ErrorCode, errorPattern: RegExp])[] = [
  ["DATA on stream 0", (t) => t.server.send(frame(FrameType.data, 0, 0, EMPTY)), 1, /DATA must belong/],
  ["HEADERS on stream 0", (t) => t.server.send(frame(FrameType.headers, 4, 0, EMPTY)), 1, /HEADERS must/],
  ["RST_STREAM on stream 0", (t) => t.server.send(resetStreamFrame(0, 0)), 1, /RST_STREAM must/],
  ["PRIORITY on stream 0", (t) => t.server.send(frame(FrameType.priority, 0, 0, EMPTY)), 1, /PRIORITY must/],
  ["SETTINGS with a stream ID", (t) => t.server.send(frame(FrameType.settings, 0, 1, EMPTY)), 1, /SETTINGS must not/],
  ["PING with a stream ID", (t) => t.server.send(frame(FrameType.ping, 0, 1, new Uint8Array(8))), 1, /PING must not/],
  ["GOAWAY with a stream ID", (t) => t.server.send(frame(FrameType.goAway, 0, 1, new Uint8Array(8))), 1, /GOAWAY must/],
  [
    "a short PING",
    (t) => t.server.send(frame(FrameType.ping, 0, 0, new Uint8Array(7))),
    6,
    /8 bytes of payload, not 7/,
  ],
  ["a short GOAWAY", (t) => t.server.send(frame(FrameType.goAway, 0, 0, new Uint8Array(7))), 6, /at least 8 bytes/],
  ["a short RST_STREAM", (t) => t.server.send(frame(FrameType.resetStream, 0, 1, EMPTY)), 6, /4 bytes/],
  ["a short WINDOW_UPDATE", (t) => t.server.send(frame(FrameType.windowUpdate, 0, 1, EMPTY)), 6, /4 bytes/],
  [
    "SETTINGS with an invalid length",
    (t) => t.server.send(frame(FrameType.settings, 0, 0, new Uint8Array(5))),
    6,
    /multiple of six/,
  ],
  [
    "a SETTINGS acknowledgement with a payload",
    (t) => t.server.send(frame(FrameType.settings, 1, 0, new Uint8Array(6))),
    6,
    /0 bytes/,
  ],
  ["SETTINGS_ENABLE_PUSH", (t) => t.server.sendSettings([[Setting.enablePush, 1]]), 1, /SETTINGS_ENABLE_PUSH to 1/],
  [
    "an invalid SETTINGS_MAX_FRAME_SIZE",
    (t) => t.server.sendSettings([[Setting.maxFrameSize, 100]]),
    1,
    /SETTINGS_MAX_FRAME_SIZE is 100/,
  ],
  [
    "an invalid SETTINGS_INITIAL_WINDOW_SIZE",
    (t) => t.server.sendSettings([[Setting.initialWindowSize, 2 ** 31]]),
    3,
    /largest window/,
  ],
  ["PUSH_PROMISE", (t) => t.server.send(frame(FrameType.pushPromise, 4, 1, new Uint8Array(4))), 1, /PUSH_PROMISE/],
  [
    "DATA for a stream that was not opened",
    (t) => t.server.send(frame(FrameType.data, 0, 9, EMPTY)),
    1,
    /stream 9, which was not/,
  ],
  ["HEADERS for a server-initiated stream", (t) => t.server.head(2), 1, /stream 2, which was not/],
  [
    "RST_STREAM for a stream that was not opened",
    (t) => t.server.send(resetStreamFrame(9, 8)),
    1,
    /stream 9, which was not/,
  ],
  [
    "WINDOW_UPDATE for a stream that was not opened",
    (t) => t.server.send(windowUpdateFrame(9, 8)),
    1,
    /stream 9, which/,
  ],
  ["DATA after END_STREAM", (t) => t.server.message(3, "x"), 5, /stream 3, which the server had ended/],
  ["HEADERS after END_STREAM", (t) => t.server.trailers(3), 5, /stream 3, which the server had ended/],
  ["WINDOW_UPDATE with an increment of 0", (t) => t.server.send(windowUpdateFrame(0, 0)), 1, /increment of 0/],
  ["a window beyond 2^31 - 1", (t) => t.server.send(windowUpdateFrame(0, 2 ** 31 - 1)), 3, /grew beyond/],
  [
    "CONTINUATION without HEADERS",
    (t) => t.server.send(frame(FrameType.continuation, 4, 1, EMPTY)),
    1,
    /CONTINUATION without/,
  ],
  [
    "another frame inside a header block",
    (t) => t.server.send(frame(FrameType.headers, 0, 1, EMPTY), frame(FrameType.ping, 0, 0, new Uint8Array(8))),
    1,
    /expected CONTINUATION/,
  ],
  [
    "too many CONTINUATION frames",
    (t) => {
      t.server.send(frame(FrameType.headers, 0, 1, EMPTY));
      for (let n = 0; n < 17; n++) t.server.send(frame(FrameType.continuation, 0, 1, EMPTY));
    },
    ErrorCode.enhanceYourCalm,
    /more than 16 CONTINUATION/,
  ],
  [
    "a header block that cannot be decoded",
    (t) => t.server.send(frame(FrameType.headers, 4, 1, Uint8Array.of(0xff))),
    9,
    /cannot be read/,
  ],
  [
    "more padding than payload",
    (t) => t.server.send(frame(FrameType.data, Flag.padded, 1, Uint8Array.of(1))),
    1,
    /padding/,
  ],
  [
    "a frame that is too large",
    (t) => t.server.send(frame(FrameType.data, 0, 1, new Uint8Array(16_385))),
    6,
    /16385 bytes/,
  ],
];

for (const [name, play, code, errorPattern] of CONNECTION_ERRORS) {
  test(`${name}: the connection closes with a descriptive error, and the call may have arrived`, () => {
    const t = new TestClient();
    const { recorder } = t.call("a");
    t.call("b");
    t.server.respond(3, "b");
    play(t);
    assert.equal(t.server.receivedGoAway?.code, code);
    assert.match(t.server.receivedGoAway?.text ?? "", errorPattern);
    assert.equal(t.shutdownReasons.length, 1);
    assert.match(t.shutdownReasons[0]?.message ?? "", /^HTTP\/2 protocol error from the server: /);
    assert.match(recorder.fault?.text ?? "", errorPattern);
    assert.equal(recorder.outcome, "lost, may have arrived");
    assert.ok(t.server.wire.isClosed);
    assert.equal(t.clock.pending, 0);
  });
}

const MALFORMED: readonly (readonly [name: string, play: Play, code: ErrorCode, errorPattern: RegExp])[] = [
  ["DATA before HEADERS", (t) => t.server.message(1, "a"), 1, /received DATA before/],
  ["no :status", (t) => t.server.head(1, [["a", "b"]]), 1, /:status is missing/],
  ["a non-numeric :status", (t) => t.server.head(1, [[":status", "abc"]]), 1, /invalid :status "abc"/],
  ["two :status fields", (t) => t.server.head(1, [...HEAD.slice(0, 1), ...HEAD]), 1, /duplicate :status/],
  [":status after a regular field", (t) => t.server.head(1, HEAD.toReversed()), 1, /follows a regular/],
  [
    "a request pseudo-header field",
    (t) => t.server.head(1, [[":path", "/"]] as Pairs),
    1,
    /:path is not a valid response header/,
  ],
  ["an upper-case name", (t) => t.server.head(1, [...HEAD, ["Upper", "x"]]), 1, /"Upper"/],
  ["a connection-specific field", (t) => t.server.head(1, [...HEAD, ["connection", "x"]]), 1, /not allowed in HTTP\/2/],
  [
    "a header list above the size limit",
    (t) => t.server.send(t.server.script.headers(1, [...HEAD, ["x", "y".repeat(70_000)]], { pieces: 6 })),
    1,
    /more than 65536 bytes/,
  ],
  [
    "END_STREAM on an informational status",
    (t) => t.server.send(t.server.script.headers(1, [[":status", "100"]], { endStream: true })),
    1,
    /ends with :status 100/,
  ],
  [
    "trailers without END_STREAM",
    (t) => {
      t.server.head(1);
      t.server.head(1, [["grpc-status", "0"]]);
    },
    1,
    /trailers without END_STREAM/,
  ],
  [
    "a second :status",
    (t) => {
      t.server.head(1);
      t.server.sendTrailersOnly(1, 0);
    },
    1,
    /received a second :status/,
  ],
  ["a stream WINDOW_UPDATE with an increment of 0", (t) => t.server.send(windowUpdateFrame(1, 0)), 1, /increment of 0/],
  ["a stream window beyond 2^31 - 1", (t) => t.server.send(windowUpdateFrame(1, 2 ** 31 - 1)), 3, /grew beyond/],
  [
    "more DATA than the window allows",
    (t) => {
      t.server.head(1);
      // The test pauses the stream, so its window is not replenished. Send empty messages until they exceed the window.
      const many = new Uint8Array(16_000).fill(0);
      for (let n = 0; n < 3_300; n++) many[n * 5 + 4] = 0;
      for (let n = 0; n < 70 && t.server.request(1).reset === null; n++) t.server.send(t.server.script.data(1, many));
    },
    3,
    /DATA exceeds the flow-control window/,
  ],
];

for (const [name, play, code, errorPattern] of MALFORMED) {
  test(`a response with ${name}: its stream is reset, and other calls still succeed`, () => {
    const t = new TestClient();
    const { recorder, call } = name.startsWith("more DATA") ? t.stream() : t.call("a");
    call.pause();
    if (name.startsWith("more DATA")) t.send(call, "a");
    play(t);
    t.clock.runImmediates();
    assert.equal(recorder.outcome, "broken, may have arrived");
    assert.match(recorder.fault?.text ?? "", errorPattern);
    assert.equal(t.server.request(1).reset, code);
    const other = t.call("b");
    t.server.respond(3, "c");
    assert.deepEqual([other.recorder.messages, t.shutdownReasons.length], [["c"], 0]);
  });
}

test("late frames for streams that the client has reset are ignored, and the HPACK tables stay in sync", () => {
  const t = new TestClient();
  const calls = Array.from({ length: 200 }, () => t.begin("a"));
  t.clock.runImmediates();
  for (const { call } of calls) call.cancel();
  t.clock.runImmediates();
  for (const id of t.server.streamIds) {
    t.server.head(id, [...HEAD, [`x-${id}`, "y"]]);
    t.server.message(id, "late");
    t.server.send(windowUpdateFrame(id, 1));
    t.server.trailers(id);
  }
  const { recorder } = t.call("b");
  t.server.respond(401, "c");
  assert.deepEqual([recorder.messages, t.shutdownReasons.length], [["c"], 0]);
});

test("unknown frame types, unknown settings and unsolicited PING acknowledgements are ignored", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.server.send(
    frame(99, 255, 4, bytesOf("x")),
    settingsFrame([[77, 5]]),
    frame(FrameType.ping, Flag.ack, 0, new Uint8Array(8)),
  );
  t.server.respond(1, "b");
  assert.deepEqual(recorder.messages, ["b"]);
});

test("padded frames and header blocks with CONTINUATION frames are accepted", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  const { script } = t.server;
  t.server.send(script.headers(1, HEAD, { padding: 9, pieces: 3, priority: true }));
  t.server.send(script.data(1, prefixed("b"), false, 7));
  t.server.trailers(1);
  assert.deepEqual(recorder.messages, ["b"]);
});

test("pings and settings are acknowledged", () => {
  const t = new TestClient();
  t.server.send(frame(FrameType.ping, Flag.none, 0, Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8)));
  t.server.sendSettings([[Setting.initialWindowSize, DEFAULT_WINDOW]]);
  t.clock.runImmediates();
  const acks = t.server.frames.filter(({ flags }) => flags === Flag.ack);
  assert.deepEqual(
    acks.map(({ type, payload }) => [type, payload.length]),
    [
      [FrameType.settings, 0],
      [FrameType.ping, 8],
      [FrameType.settings, 0],
    ],
  );
});

test("the client disconnects from a server that floods it with PINGs without reading", () => {
  const t = new TestClient();
  t.server.wire.isStalled = true;
  for (let n = 0; n < 11_000; n++) t.server.send(frame(FrameType.ping, Flag.none, 0, new Uint8Array(8)));
  assert.equal(t.shutdownReasons.length, 1);
  assert.match(t.shutdownReasons[0]?.message ?? "", /without reading the replies/);
});

test("a peer that does not speak HTTP/2 is detected from its first bytes", () => {
  for (const banner of [
    "HTTP/1.1 400 Bad Request\r\n\r\n",
    "\x15\x03\x01\x00\x02\x02\x46",
    "220 mail.example ESMTP\r\n",
  ]) {
    const t = new TestClient(null);
    t.server.send(bytesOf(banner));
    // Nothing can be rejected before a full frame header has arrived, so pad shorter input.
    if (banner.length < 9) t.server.send(bytesOf("\x00\x00\x00"));
    assert.deepEqual([t.readyCount, t.shutdownReasons.length], [0, 1]);
    assert.match(t.shutdownReasons[0]?.message ?? "", /the endpoint does not speak HTTP\/2/);
  }
  for (const first of [frame(FrameType.ping, 0, 0, new Uint8Array(8)), frame(FrameType.settings, Flag.ack, 0, EMPTY)]) {
    const t = new TestClient(null);
    t.server.send(first);
    assert.deepEqual([t.readyCount, t.shutdownReasons.length], [0, 1]);
  }
});
