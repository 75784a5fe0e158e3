import assert from "node:assert/strict";
import { test } from "node:test";
import { requestFields, type Script } from "../testing/raw-client.ts";
import { TestServer } from "../testing/test-server.ts";
import { ErrorCode, Flag, FrameType, frame, settingsFrame, windowUpdateFrame } from "./frames.ts";

const EMPTY = new Uint8Array(0);
const ECHO = requestFields("/t.T/Echo");
const HOLD = requestFields("/t.T/Hold");
const body = Uint8Array.of(0, 0, 0, 0, 0);

/** Builds a sequence of frames that violates the protocol. The sequence opens any streams that it needs. */
type Violation = (script: Script) => readonly Uint8Array[];

const CONNECTION_ERRORS: readonly (readonly [string, number, Violation])[] = [
  ["DATA on stream 0", ErrorCode.protocolError, (s) => [s.data(0, body)]],
  ["DATA on an idle stream", ErrorCode.protocolError, (s) => [s.data(1, body)]],
  [
    "DATA with more padding than payload",
    ErrorCode.protocolError,
    (s) => [s.headers(1, HOLD), frame(FrameType.data, Flag.padded, 1, Uint8Array.of(3, 0, 0))],
  ],
  [
    "padded DATA without a padding length",
    ErrorCode.frameSizeError,
    (s) => [s.headers(1, HOLD), frame(FrameType.data, Flag.padded, 1, EMPTY)],
  ],
  ["HEADERS on stream 0", ErrorCode.protocolError, (s) => [s.headers(0, ECHO)]],
  ["HEADERS with an even stream ID", ErrorCode.protocolError, (s) => [s.headers(2, ECHO)]],
  [
    "HEADERS with a lower stream ID than the previous one",
    ErrorCode.protocolError,
    (s) => [s.headers(5, HOLD), s.headers(3, HOLD)],
  ],
  [
    "HEADERS on a closed stream",
    ErrorCode.streamClosed,
    (s) => [s.call(1, "/t.T/Echo", ""), s.headers(3, HOLD), s.headers(1, ECHO)],
  ],
  [
    "HEADERS with more padding than payload",
    ErrorCode.protocolError,
    () => [frame(FrameType.headers, Flag.padded | Flag.endHeaders, 1, Uint8Array.of(2, 0x82))],
  ],
  [
    "HEADERS too short for its priority fields",
    ErrorCode.frameSizeError,
    () => [frame(FrameType.headers, Flag.priority | Flag.endHeaders, 1, Uint8Array.of(0, 0))],
  ],
  ["a header block with invalid HPACK", ErrorCode.compressionError, (s) => [s.block(1, Uint8Array.of(0x80))]],
  [
    "trailers with invalid HPACK",
    ErrorCode.compressionError,
    (s) => [s.headers(1, HOLD), s.block(1, Uint8Array.of(0x80), { endStream: true })],
  ],
  ["PRIORITY on stream 0", ErrorCode.protocolError, () => [frame(FrameType.priority, 0, 0, new Uint8Array(5))]],
  ["RST_STREAM on stream 0", ErrorCode.protocolError, (s) => [s.reset(0)]],
  ["RST_STREAM on an idle stream", ErrorCode.protocolError, (s) => [s.reset(1)]],
  [
    "RST_STREAM on a stream that only a server could open",
    ErrorCode.protocolError,
    (s) => [s.headers(5, HOLD), s.reset(2)],
  ],
  [
    "RST_STREAM with an invalid length",
    ErrorCode.frameSizeError,
    (s) => [s.headers(1, HOLD), frame(FrameType.resetStream, 0, 1, new Uint8Array(3))],
  ],
  ["SETTINGS with a non-zero stream ID", ErrorCode.protocolError, () => [frame(FrameType.settings, 0, 1, EMPTY)]],
  [
    "SETTINGS with an invalid length",
    ErrorCode.frameSizeError,
    () => [frame(FrameType.settings, 0, 0, new Uint8Array(5))],
  ],
  [
    "a SETTINGS acknowledgement with a payload",
    ErrorCode.frameSizeError,
    () => [frame(FrameType.settings, Flag.ack, 0, new Uint8Array(6))],
  ],
  ["SETTINGS_ENABLE_PUSH of 2", ErrorCode.protocolError, () => [settingsFrame([[2, 2]])]],
  ["SETTINGS_INITIAL_WINDOW_SIZE of 2^31", ErrorCode.flowControlError, () => [settingsFrame([[4, 2 ** 31]])]],
  ["SETTINGS_MAX_FRAME_SIZE of 16383", ErrorCode.protocolError, () => [settingsFrame([[5, 16_383]])]],
  ["SETTINGS_MAX_FRAME_SIZE of 2^24", ErrorCode.protocolError, () => [settingsFrame([[5, 2 ** 24]])]],
  [
    "SETTINGS that make an open stream's window too large",
    ErrorCode.flowControlError,
    (s) => [s.headers(1, HOLD), windowUpdateFrame(1, 2 ** 31 - 1 - 65_535), settingsFrame([[4, 65_536]])],
  ],
  [
    "PUSH_PROMISE",
    ErrorCode.protocolError,
    () => [frame(FrameType.pushPromise, Flag.endHeaders, 1, new Uint8Array(4))],
  ],
  ["PING with a non-zero stream ID", ErrorCode.protocolError, () => [frame(FrameType.ping, 0, 1, new Uint8Array(8))]],
  ["PING with an invalid length", ErrorCode.frameSizeError, () => [frame(FrameType.ping, 0, 0, new Uint8Array(6))]],
  [
    "GOAWAY with a non-zero stream ID",
    ErrorCode.protocolError,
    () => [frame(FrameType.goAway, 0, 1, new Uint8Array(8))],
  ],
  ["GOAWAY with an invalid length", ErrorCode.frameSizeError, () => [frame(FrameType.goAway, 0, 0, new Uint8Array(7))]],
  [
    "WINDOW_UPDATE with an invalid length",
    ErrorCode.frameSizeError,
    () => [frame(FrameType.windowUpdate, 0, 0, new Uint8Array(3))],
  ],
  ["WINDOW_UPDATE with an increment of 0", ErrorCode.protocolError, () => [windowUpdateFrame(0, 0)]],
  ["a connection window above 2^31 - 1", ErrorCode.flowControlError, () => [windowUpdateFrame(0, 2 ** 31 - 1)]],
  ["WINDOW_UPDATE on an idle stream", ErrorCode.protocolError, () => [windowUpdateFrame(1, 1)]],
  [
    "CONTINUATION without HEADERS",
    ErrorCode.protocolError,
    () => [frame(FrameType.continuation, Flag.endHeaders, 1, EMPTY)],
  ],
  [
    "a PING in the middle of a header block",
    ErrorCode.protocolError,
    () => [frame(FrameType.headers, 0, 1, Uint8Array.of(0x83)), frame(FrameType.ping, 0, 0, new Uint8Array(8))],
  ],
  [
    "another stream's CONTINUATION within a header block",
    ErrorCode.protocolError,
    () => [
      frame(FrameType.headers, 0, 1, Uint8Array.of(0x83)),
      frame(FrameType.continuation, Flag.endHeaders, 3, EMPTY),
    ],
  ],
  [
    "a frame that is too large",
    ErrorCode.frameSizeError,
    (s) => [s.headers(1, HOLD), s.data(1, new Uint8Array(16_385))],
  ],
];

const MALFORMED: readonly (readonly [string, readonly (readonly [string, string])[]])[] = [
  ["no :method", ECHO.filter(([name]) => name !== ":method")],
  ["no :scheme", ECHO.filter(([name]) => name !== ":scheme")],
  ["no :path", ECHO.filter(([name]) => name !== ":path")],
  ["an empty :path", ECHO.map(([name, value]) => [name, name === ":path" ? "" : value])],
  ["duplicate :path headers", [[":path", "/"], ...ECHO]],
  ["a response pseudo-header", [[":status", "200"], ...ECHO]],
  ["a pseudo-header after regular headers", [...ECHO.slice(1), [":method", "POST"]]],
  ["an uppercase header name", [...ECHO, ["Name", "value"]]],
  ["a newline in a header value", [...ECHO, ["name", "a\nb"]]],
  ["a connection header", [...ECHO, ["connection", "keep-alive"]]],
  ["a transfer-encoding header", [...ECHO, ["transfer-encoding", "chunked"]]],
  ["a te header other than trailers", [...ECHO.filter(([name]) => name !== "te"), ["te", "gzip"]]],
  ["a negative content-length", [...ECHO, ["content-length", "-1"]]],
  ["conflicting content-length headers", [...ECHO, ["content-length", "5"], ["content-length", "6"]]],
  ["the CONNECT method and a :path", ECHO.map(([name, value]) => [name, name === ":method" ? "CONNECT" : value])],
];

/** Violations that affect only stream 1. */
const STREAM_ERRORS: readonly (readonly [string, number, Violation])[] = [
  ...MALFORMED.map(
    ([name, fields]) =>
      [`a request with ${name}`, ErrorCode.protocolError, (s: Script) => [s.headers(1, fields)]] as const,
  ),
  [
    "DATA after END_STREAM",
    ErrorCode.streamClosed,
    (s) => [s.headers(1, HOLD), s.data(1, body, true), s.data(1, body)],
  ],
  [
    "HEADERS after END_STREAM",
    ErrorCode.streamClosed,
    (s) => [s.headers(1, HOLD), s.data(1, body, true), s.headers(1, [["x", "y"]], { endStream: true })],
  ],
  ["DATA on a stream that was reset", ErrorCode.streamClosed, (s) => [s.headers(1, HOLD), s.reset(1), s.data(1, body)]],
  ["trailers without END_STREAM", ErrorCode.protocolError, (s) => [s.headers(1, HOLD), s.headers(1, [["x", "y"]])]],
  [
    "trailers with a pseudo-header field",
    ErrorCode.protocolError,
    (s) => [s.headers(1, HOLD), s.headers(1, [[":path", "/"]], { endStream: true })],
  ],
  [
    "PRIORITY with an invalid length",
    ErrorCode.frameSizeError,
    (s) => [s.headers(1, HOLD), frame(FrameType.priority, 0, 1, new Uint8Array(4))],
  ],
  [
    "WINDOW_UPDATE with an increment of 0",
    ErrorCode.protocolError,
    (s) => [s.headers(1, HOLD), windowUpdateFrame(1, 0)],
  ],
  [
    "a stream window above 2^31 - 1",
    ErrorCode.flowControlError,
    (s) => [s.headers(1, HOLD), windowUpdateFrame(1, 2 ** 31 - 1)],
  ],
  [
    "less DATA than content-length declares",
    ErrorCode.protocolError,
    (s) => [s.headers(1, [...HOLD, ["content-length", "6"]]), s.data(1, body, true)],
  ],
  [
    "more DATA than content-length declares",
    ErrorCode.protocolError,
    (s) => [s.headers(1, [...HOLD, ["content-length", "4"]]), s.data(1, body)],
  ],
  [
    "no DATA despite a non-zero content-length",
    ErrorCode.protocolError,
    (s) => [s.headers(1, [...HOLD, ["content-length", "4"]], { endStream: true })],
  ],
  [
    "trailers before the DATA that content-length declares",
    ErrorCode.protocolError,
    (s) => [s.headers(1, [...HOLD, ["content-length", "4"]]), s.headers(1, [["x", "y"]], { endStream: true })],
  ],
];

for (const [name, code, violation] of CONNECTION_ERRORS) {
  test(`${name}: closes the connection with a GOAWAY that gives the error code and a reason`, () => {
    const server = new TestServer();
    const { grpcServer, clock } = server;
    const client = server.connect();
    for (const piece of violation(client.script)) client.send(piece);
    clock.runImmediates();
    assert.equal(client.goAways.length, 1);
    assert.equal(client.goAways[0]?.code, code, client.goAways[0]?.text);
    assert.notEqual(client.goAways[0]?.text, "");
    assert.equal(grpcServer.calls, 0);
    client.send(client.script.call(101, "/t.T/Echo", "x"));
    assert.equal(client.response(101).headers.length, 0);
    clock.advance(1_000);
    assert.equal(client.wire.isClosed, true);
    assert.equal(grpcServer.connections, 0);
    assert.equal(clock.pending, 0);
  });
}

for (const [name, code, violation] of STREAM_ERRORS) {
  test(`${name}: resets the stream and keeps the connection usable`, () => {
    const server = new TestServer();
    const { grpcServer, clock } = server;
    const client = server.connect();
    for (const piece of violation(client.script)) client.send(piece);
    assert.equal(client.response(1).reset, code);
    assert.deepEqual(client.goAways, []);
    assert.equal(grpcServer.calls, 0);
    client.send(client.script.call(101, "/t.T/Echo", "x"));
    assert.deepEqual(client.response(101).texts, ["x"]);
    client.wire.destroy();
    assert.equal(clock.pending, 0);
  });
}
