import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBlock } from "./hpack/encoder.ts";
import { ErrorCode, Flag, FrameType, frame, Setting } from "./http2/frames.ts";
import { type Pairs, prefixed, type RawResponse, requestFields } from "./testing/raw-client.ts";
import { bytesOf, TestServer } from "./testing/test-server.ts";

function sendRequest(server: TestServer, fields: Pairs, body: Uint8Array | null = prefixed("x")): RawResponse {
  const client = server.connect();
  if (body === null) client.send(client.script.headers(1, fields, { endStream: true }));
  else client.send(client.script.headers(1, fields), client.script.data(1, body, true));
  server.clock.runImmediates();
  assert.equal(client.goAways.length, 0);
  assert.equal(server.grpcServer.calls, server.held.length);
  return client.response(1);
}

/** Sends a request that must fail with a trailers-only response, and returns its gRPC status and message. */
function expectFailure(server: TestServer, fields: Pairs, body?: Uint8Array | null): [number | null, string] {
  const response = sendRequest(server, fields, body);
  assert.equal(response.headers.length, 1, "an error without messages has one header block");
  assert.equal(response.isEnded, true);
  return [response.status, response.message];
}

const ECHO = "/t.T/Echo";

test("a unary response consists of headers, one message and trailers", () => {
  const response = sendRequest(new TestServer(), requestFields(ECHO), prefixed("hello"));
  assert.deepEqual(
    response.headers.map((headers) => Object.fromEntries(headers)),
    [{ ":status": "200", "content-type": "application/grpc" }, { "grpc-status": "0" }],
  );
  assert.deepEqual(response.texts, ["hello"]);
  assert.deepEqual([response.isEnded, response.reset], [true, null]);
});

test("a service sees the path, peer address and metadata of a call", () => {
  const server = new TestServer();
  sendRequest(
    server,
    requestFields("/t.T/Hold", [
      ["user-agent", "hand/1"],
      ["key", "first"],
      ["key", "second"],
    ]),
  );
  const call = server.held[0]?.call;
  assert.deepEqual(
    [call?.path, call?.peer?.address, call?.metadata("user-agent"), call?.metadata("key"), call?.metadata("none")],
    ["/t.T/Hold", "client:1", "hand/1", "first", null],
  );
});

test("a status message keeps percent signs, newlines and non-ASCII text, and is truncated to 4096 bytes", () => {
  const server = new TestServer();
  for (const text of ["no such key", "100 % wrong\n", "schlüssel 鍵 🔑", ""]) {
    assert.deepEqual(expectFailure(server, requestFields("/t.T/Fail"), prefixed(text)), [5, text]);
  }
  const [status, text] = expectFailure(server, requestFields("/t.T/Fail"), prefixed("long ".repeat(2_000)));
  assert.equal(status, 5);
  assert.equal(text.length, 4_096);
});

test("an unknown method, unknown service or malformed path fails with UNIMPLEMENTED, and the error names it", () => {
  const server = new TestServer();
  for (const [path, text] of [
    ["/t.T/NoSuch", "unknown method NoSuch for service t.T"],
    ["/no.Service/Method", "unknown service no.Service"],
    ["/", 'malformed method name: "/"'],
    ["none", 'malformed method name: "none"'],
  ] as const) {
    assert.deepEqual(expectFailure(server, requestFields(path)), [12, text]);
  }
});

test("a request that is not a gRPC call gets both an HTTP error status and a gRPC status", () => {
  const server = new TestServer();
  const replaced = (name: string, value: string | null): Pairs =>
    requestFields(ECHO).flatMap(([n, v]) =>
      n !== name ? [[n, v] as const] : value === null ? [] : [[n, value] as const],
    );
  const get = sendRequest(server, replaced(":method", "GET"), null);
  assert.deepEqual([get.headers[0]?.get(":status"), get.headers[0]?.get("allow"), get.status], ["405", "POST", 13]);
  for (const type of ["text/plain", "application/grpcx", "application/grpc-web", null]) {
    const response = sendRequest(server, replaced("content-type", type));
    assert.deepEqual([response.headers[0]?.get(":status"), response.status], ["415", 3], String(type));
    assert.match(response.message, /content-type application\/grpc, got/);
  }
  for (const type of ["application/grpc", "application/grpc+proto", "application/grpc;x=y", "Application/GRPC"]) {
    assert.deepEqual(sendRequest(server, replaced("content-type", type)).texts, ["x"], type);
  }
  const connect: Pairs = [
    [":method", "CONNECT"],
    [":authority", "x:1"],
  ];
  assert.equal(sendRequest(server, connect).headers[0]?.get(":status"), "405");
});

test("a call fails with DEADLINE_EXCEEDED and is cancelled when its grpc-timeout elapses, for every unit", () => {
  for (const [timeout, ms] of [
    ["1H", 3_600_000],
    ["2M", 120_000],
    ["3S", 3_000],
    ["40m", 40],
    ["50000u", 50],
    ["60000000n", 60],
  ] as const) {
    const server = new TestServer();
    const response = sendRequest(server, requestFields("/t.T/Hold", [["grpc-timeout", timeout]]));
    server.clock.advance(ms - 1);
    assert.equal(response.status, null, timeout);
    assert.equal(server.cancellations, 0);
    server.clock.advance(1);
    assert.deepEqual([response.status, response.message], [4, "context deadline exceeded"], timeout);
    assert.equal(server.cancellations, 1);
    assert.equal(server.held[0]?.call.cancelled, true);
    server.held[0]?.respond(null, bytesOf("late"));
    server.clock.runImmediates();
    assert.equal(server.grpcServer.calls, 0);
  }
});

test("a zero grpc-timeout expires immediately, a huge one is accepted, and a malformed one is rejected", () => {
  const server = new TestServer();
  assert.deepEqual(expectFailure(server, requestFields(ECHO, [["grpc-timeout", "0m"]])), [
    4,
    "context deadline exceeded",
  ]);
  assert.deepEqual(sendRequest(server, requestFields(ECHO, [["grpc-timeout", "99999999H"]])).texts, ["x"]);
  for (const malformed of ["1", "m", "1s", "123456789m", "-1m", "1.5S", " 1m".trim().padStart(3, "+")]) {
    const [status, text] = expectFailure(server, requestFields(ECHO, [["grpc-timeout", malformed]]));
    assert.equal(status, 13);
    assert.ok(text.startsWith(`malformed grpc-timeout "${malformed}"`), text);
  }
});

test("a deadline ends a stream with a status, or with RST_STREAM if a message is partly sent", () => {
  const server = new TestServer();
  const client = server.connect([[Setting.initialWindowSize, 10]]);
  const fields = requestFields("/t.T/Stream", [["grpc-timeout", "1S"]]);
  for (const id of [1, 3]) {
    client.send(client.script.headers(id, fields), client.script.data(id, prefixed(""), true));
  }
  server.streams[0]?.call.write(bytesOf("whole"));
  server.streams[0]?.call.write(bytesOf("never"));
  server.streams[1]?.call.write(bytesOf("half of it"));
  server.clock.advance(1_000);
  assert.deepEqual([client.response(1).texts, client.response(1).status], [["whole"], 4]);
  assert.deepEqual([client.response(3).status, client.response(3).reset], [null, ErrorCode.cancel]);
  assert.equal(server.cancellations, 2);
  assert.equal(server.grpcServer.calls, 0);
});

test("without gzip support, a compressed message is rejected and the response lists the accepted encodings", () => {
  const server = new TestServer();
  const gzip = sendRequest(server, requestFields(ECHO, [["grpc-encoding", "gzip"]]), prefixed("x", 1));
  assert.equal(gzip.status, 12);
  assert.equal(gzip.headers[0]?.get("grpc-accept-encoding"), "identity");
  assert.match(gzip.message, /"gzip" compression is not supported/);
  assert.deepEqual(sendRequest(server, requestFields(ECHO, [["grpc-encoding", "gzip"]]), prefixed("x")).texts, ["x"]);
  assert.equal(expectFailure(server, requestFields(ECHO), prefixed("x", 1))[0], 13);
  assert.equal(expectFailure(server, requestFields(ECHO), prefixed("x", 2))[0], 13);
});

test("an oversized message is rejected with etcd's error as soon as its length prefix arrives", () => {
  const server = new TestServer({}, 100);
  const refused = [8, "grpc: received message larger than max (101 vs. 100)"];
  assert.deepEqual(sendRequest(server, requestFields(ECHO), prefixed("x".repeat(100))).texts, ["x".repeat(100)]);
  assert.deepEqual(expectFailure(server, requestFields(ECHO), prefixed("x".repeat(101))), refused);
  const client = server.connect();
  client.send(client.script.headers(1, requestFields(ECHO)), client.script.data(1, Uint8Array.of(0, 0, 0, 0)));
  assert.equal(client.response(1).status, null);
  client.send(client.script.data(1, Uint8Array.of(101)));
  assert.deepEqual([client.response(1).status, client.response(1).message], refused);
  assert.equal(client.response(1).reset, ErrorCode.noError);
  client.send(client.script.data(1, new Uint8Array(101), true), client.script.call(3, ECHO, "next"));
  assert.deepEqual(client.response(3).texts, ["next"]);
});

test("unary and server-streaming calls require exactly one complete request message", () => {
  const server = new TestServer();
  const one = [...prefixed("x")];
  for (const path of [ECHO, "/t.T/Stream"]) {
    assert.deepEqual(expectFailure(server, requestFields(path), null), [
      12,
      `${path} expects one request message, but received none`,
    ]);
    const two = Uint8Array.from([...one, ...one]);
    assert.deepEqual(expectFailure(server, requestFields(path), two), [
      12,
      `${path} expects one request message, but received more`,
    ]);
    const truncated = Uint8Array.from(one.slice(0, -1));
    assert.deepEqual(expectFailure(server, requestFields(path), truncated), [
      13,
      "the request ended in the middle of a message",
    ]);
  }
  assert.equal(server.streams.length, 0);
});

test("a request is accepted with padding, priorities, CONTINUATION frames, trailers and interleaved unknown frames", () => {
  const server = new TestServer();
  const client = server.connect();
  const { script } = client;
  client.send(
    script.headers(1, requestFields(ECHO), { padding: 200, priority: true, pieces: 5 }),
    frame(FrameType.priority, 0, 1, Uint8Array.of(0x80, 0, 0, 1, 255)),
    frame(77, 255, 1, new Uint8Array(30)),
    script.data(1, prefixed("padded").subarray(0, 3), false, 0),
    frame(FrameType.settings, 0, 0, Uint8Array.of(0xab, 0xcd, 1, 2, 3, 4)),
    script.data(1, prefixed("padded").subarray(3), false, 255),
    script.headers(1, [["trailer", "value"]], { endStream: true, padding: 1 }),
  );
  assert.deepEqual([client.response(1).texts, client.response(1).status], [["padded"], 0]);
});

test("a bidirectional stream delivers messages that span many frames, and messages that share one frame", () => {
  const server = new TestServer();
  const client = server.connect();
  const { script } = client;
  const messages = ["", "a", "b".repeat(300), "c".repeat(40_000), "", "d"];
  const bytes = Uint8Array.from(messages.flatMap((message) => [...prefixed(message)]));
  client.send(script.headers(1, requestFields("/t.T/EchoBidi")));
  // First many frames per message, then many messages per frame.
  for (let at = 0; at < bytes.length; at += 7) client.send(script.data(1, bytes.subarray(at, at + 7)));
  const few = Uint8Array.from(["x", "y", "z"].flatMap((message) => [...prefixed(message)]));
  client.send(script.data(1, few, true));
  client.allow(1, 1 << 20);
  client.allow(0, 1 << 20);
  assert.deepEqual(client.response(1).texts, [...messages, "x", "y", "z"]);
  assert.equal(client.response(1).status, 0);
});

test("the server can respond after the client half-closes, and can end the call before the client does", () => {
  const server = new TestServer();
  const client = server.connect();
  const { script } = client;
  client.send(script.headers(1, requestFields("/t.T/Bidi")), script.data(1, prefixed("m"), true));
  const bidi = server.bidis[0];
  assert.deepEqual([bidi?.messages, bidi?.isEnded], [["m"], true]);
  bidi?.call.write(bytesOf("one"));
  bidi?.call.write(bytesOf("two"));
  server.clock.runImmediates();
  assert.deepEqual(client.response(1).texts, ["one", "two"]);
  bidi?.call.end();
  assert.equal(bidi?.call.write(bytesOf("dropped")), false);
  server.clock.runImmediates();
  assert.deepEqual([client.response(1).status, client.response(1).reset], [0, null]);

  client.send(script.headers(3, requestFields("/t.T/Bidi")), script.data(3, prefixed("m")));
  server.bidis[1]?.call.end();
  server.clock.runImmediates();
  assert.deepEqual([client.response(3).status, client.response(3).reset], [0, ErrorCode.noError]);
  assert.equal(server.cancellations, 2);
  client.send(script.data(3, prefixed("late")), script.headers(3, [["x", "y"]], { endStream: true }));
  assert.deepEqual(server.bidis[1]?.messages, ["m"]);
  assert.equal(client.goAways.length, 0);
});

test("an exception in a service fails only that call, with INTERNAL", () => {
  const server = new TestServer();
  assert.deepEqual(expectFailure(server, requestFields("/t.T/Throw")), [13, "internal error: thrown"]);
  const client = server.connect();
  client.send(
    client.script.headers(1, requestFields("/t.T/EchoBidi")),
    client.script.data(1, prefixed("throw")),
    client.script.call(3, ECHO, "x"),
  );
  assert.deepEqual([client.response(1).status, client.response(1).message], [13, "internal error: thrown"]);
  assert.deepEqual(client.response(3).texts, ["x"]);
});

test("a cached header block is decoded again after the dynamic table changes", () => {
  const server = new TestServer();
  const client = server.connect();
  const index = (n: number): Uint8Array => Uint8Array.of(0x83, 0x86, 0x80 | n, 0x80 | 62);
  // The newest entry of the dynamic table has index 62, and the previous one has index 63.
  const add = (name: string, value: string): Uint8Array =>
    Uint8Array.from([0x40, name.length, ...bytesOf(name), value.length, ...bytesOf(value)]);
  const sendCall = (id: number, block: Uint8Array): void =>
    client.send(client.script.block(id, block), client.script.data(id, prefixed(String(id)), true));
  const type = add("content-type", "application/grpc");
  sendCall(1, Uint8Array.from([0x83, 0x86, ...add(":path", ECHO), ...type]));
  for (const id of [3, 5, 7]) sendCall(id, index(63));
  sendCall(9, Uint8Array.from([0x83, 0x86, ...add(":path", "/t.T/Fail"), ...type]));
  for (const id of [11, 13]) sendCall(id, index(63));
  for (const id of [1, 3, 5, 7]) assert.deepEqual(client.response(id).texts, [String(id)]);
  for (const id of [9, 11, 13])
    assert.deepEqual([client.response(id).status, client.response(id).message], [5, String(id)]);
});

test("response headers do not use the client's dynamic table", () => {
  const client = new TestServer().connect();
  client.send(client.script.call(1, ECHO, "x"));
  const blocks = client.frames.filter(({ type }) => type === FrameType.headers);
  for (const { payload, flags } of blocks) {
    assert.ok((flags & Flag.endHeaders) !== 0);
    assert.equal([0x40, 0x20].includes((payload[0] ?? 0) & 0xe0), false);
  }
  assert.deepEqual(blocks[1]?.payload, encodeBlock([["grpc-status", "0"]]));
});
