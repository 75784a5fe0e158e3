import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus } from "../../../errors.ts";
import { ErrorCode, Flag, FrameType, frame } from "../http2/frames.ts";
import { prefixed } from "../testing/raw-client.ts";
import { HEAD } from "./testing/raw-server.ts";
import { TestClient } from "./testing/test-client.ts";

test("a unary call sends the gRPC request headers and its message, and delivers the response", () => {
  const t = new TestClient();
  const { recorder } = t.call("hello", 4_999, { authorization: "secret", hasleader: "true" });
  const { server } = t;
  const request = server.request(1);
  assert.deepEqual(Object.fromEntries(request.headers[0] ?? []), {
    ":method": "POST",
    ":scheme": "http",
    ":path": "/t.T/Unary",
    ":authority": "test:1",
    te: "trailers",
    "grpc-timeout": "5000m",
    "content-type": "application/grpc",
    "user-agent": "quorate",
    authorization: "secret",
    hasleader: "true",
  });
  assert.deepEqual([request.texts, request.isEnded], [["hello"], true]);
  server.respond(1, "world");
  assert.deepEqual([recorder.messages, recorder.outcome], [["world"], "status 0"]);
  server.wire.destroy();
  assert.equal(t.clock.pending, 0);
});

test("a unary response message is withheld until its status arrives, and dropped if the status is an error", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.server.head(1);
  t.server.message(1, "b");
  assert.deepEqual([recorder.messages, recorder.outcome], [[], "in flight"]);
  t.server.trailers(1, GrpcStatus.aborted, "no");
  assert.deepEqual([recorder.messages, recorder.outcome, recorder.text], [[], "status 10", "no"]);
});

test("calls and stream messages from one event are sent in one write", () => {
  const t = new TestClient();
  const { call } = t.stream();
  const { wire } = t.server;
  const before = wire.writes;
  t.begin("a");
  t.begin("b");
  call.send(new Uint8Array(3));
  assert.equal(wire.writes, before);
  t.clock.runImmediates();
  assert.equal(wire.writes, before + 1);
  assert.deepEqual(t.server.streamIds, [1, 3, 5]);
});

test("a PING acknowledgement is sent with the next request, or at the end of the event-loop iteration", () => {
  const t = new TestClient();
  const { wire } = t.server;
  const before = wire.writes;
  const ping = frame(FrameType.ping, Flag.none, 0, new Uint8Array(8));
  t.server.send(ping);
  t.begin("a");
  t.clock.runImmediates();
  assert.deepEqual([wire.writes - before, t.server.count(FrameType.ping)], [1, 1]);
  t.server.send(ping, ping);
  t.clock.runImmediates();
  assert.deepEqual([wire.writes - before, t.server.count(FrameType.ping)], [2, 3]);
});

test("a trailers-only response delivers the server's status and its percent-decoded message", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.server.sendTrailersOnly(1, GrpcStatus.outOfRange, "50%25 of%20it, na%C3%AFve; 100% %zz");
  assert.deepEqual([recorder.outcome, recorder.text], ["status 11", "50% of it, naïve; 100% %zz"]);
  const other = t.call("b");
  t.server.send(t.server.script.headers(3, [...HEAD, ["grpc-status", "x"]], { endStream: true }));
  assert.equal(other.recorder.outcome, "status 2");
});

test("a grpc-message with leading and trailing spaces is accepted", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.server.sendTrailersOnly(1, GrpcStatus.internal, " what? ");
  assert.deepEqual([recorder.outcome, recorder.text], ["status 13", " what? "]);
});

test("a stream carries messages both ways until the server ends it, and the client then resets it with NO_ERROR", () => {
  const t = new TestClient();
  const { call, recorder } = t.stream();
  assert.equal(t.server.request(1).headers.length, 1, "the headers are sent before the first message");
  t.server.head(1);
  t.send(call, "a");
  t.send(call, "b");
  t.server.message(1, "x");
  t.server.message(1, "");
  const request = t.server.request(1);
  assert.deepEqual([request.texts, request.isEnded], [["a", "b"], false]);
  assert.deepEqual(recorder.messages, ["x", ""]);
  t.server.trailers(1);
  t.clock.runImmediates();
  assert.deepEqual([recorder.outcome, request.reset], ["status 0", ErrorCode.noError]);
  t.send(call, "late");
  assert.deepEqual(request.texts, ["a", "b"]);
});

test("a stream without messages ends with the server's error", () => {
  const t = new TestClient();
  const { recorder } = t.stream();
  t.server.sendTrailersOnly(1, GrpcStatus.unauthenticated, "who are you");
  assert.deepEqual([recorder.messages, recorder.outcome], [[], "status 16"]);
});

test("a cancelled call is reset and receives no more events, and other calls continue", () => {
  const t = new TestClient();
  const [one, other] = [t.call("a"), t.call("b")];
  assert.equal(one.call.cancel(), true);
  assert.equal(one.call.cancel(), true);
  t.clock.runImmediates();
  assert.equal(t.server.request(1).reset, ErrorCode.cancel);
  t.server.respond(1, "late");
  t.server.respond(3, "b");
  assert.equal(one.recorder.outcome, "in flight");
  assert.deepEqual(other.recorder.messages, ["b"]);
});

test("a call that is cancelled before the flush is never sent", () => {
  const t = new TestClient();
  const [first, second] = [t.begin("a"), t.begin("b")];
  assert.equal(first.call.cancel(), false);
  t.clock.runImmediates();
  assert.deepEqual(t.server.streamIds, [3]);
  t.server.respond(3, "b");
  assert.deepEqual(second.recorder.messages, ["b"]);
});

test("a stream can be cancelled from its message handler", () => {
  const t = new TestClient();
  const { call, recorder } = t.stream();
  recorder.onMessage = () => void call.cancel();
  t.server.head(1);
  t.server.send(t.server.script.data(1, Uint8Array.from([...prefixed("a"), ...prefixed("b")])));
  t.server.message(1, "c");
  assert.deepEqual(recorder.messages, ["a"]);
});

test("a paused stream sends no WINDOW_UPDATE until it is resumed", () => {
  const t = new TestClient();
  const { call, recorder } = t.stream();
  t.server.head(1);
  call.pause();
  const piece = "x".repeat(16_000);
  for (let n = 0; n < 40; n++) t.server.message(1, piece);
  t.clock.runImmediates();
  assert.equal(t.server.granted(1), 0);
  call.resume();
  t.clock.runImmediates();
  assert.equal(t.server.granted(1), 40 * 16_005);
  assert.equal(recorder.messages.length, 40);
});

test("a non-gRPC response fails the call with an error based on its HTTP status or content type", () => {
  const html = [":status", "200"] as const;
  const cases = [
    {
      fields: [html, ["content-type", "text/html"]],
      outcome: "broken, may have arrived",
      errorPattern: /text\/html.*not a gRPC server/,
    },
    { fields: [[":status", "503"]], outcome: "status 14", errorPattern: /HTTP status 503/ },
    { fields: [[":status", "401"]], outcome: "status 16", errorPattern: /HTTP status 401/ },
    { fields: [[":status", "418"]], outcome: "status 2", errorPattern: /HTTP status 418/ },
  ] as const;
  for (const endStream of [false, true]) {
    for (const { fields, outcome, errorPattern } of cases) {
      const t = new TestClient();
      const { recorder } = t.call("a");
      t.server.send(t.server.script.headers(1, fields, { endStream }));
      t.clock.runImmediates();
      assert.equal(recorder.outcome, outcome);
      if (!endStream) assert.equal(t.server.request(1).reset, ErrorCode.cancel);
      if (!endStream || outcome !== "broken, may have arrived")
        assert.match(recorder.text + (recorder.fault?.text ?? ""), errorPattern);
      assert.equal(t.shutdownReasons.length, 0);
    }
  }
});

test("grpc-status takes precedence over the HTTP status", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  const fields = [
    [":status", "503"],
    ["grpc-status", "5"],
  ] as const;
  t.server.send(t.server.script.headers(1, fields, { endStream: true }));
  assert.equal(recorder.outcome, "status 5");
});

test("informational (1xx) responses are ignored", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.server.head(1, [
    [":status", "103"],
    ["link", "x"],
  ]);
  t.server.head(1, [[":status", "100"]]);
  t.server.respond(1, "b");
  assert.deepEqual(recorder.messages, ["b"]);
});

test("an invalid gRPC response fails only its call, with the reason", () => {
  const s = (t: TestClient) => t.server.script;
  const cases: readonly (readonly [name: string, play: (t: TestClient) => void, errorPattern: RegExp])[] = [
    ["no message", (t) => t.server.trailers(1), /status OK but no message/],
    [
      "two messages",
      (t) => {
        t.server.message(1, "a");
        t.server.message(1, "b");
      },
      /received more/,
    ],
    ["no trailers", (t) => t.server.send(s(t).data(1, prefixed("a"), true)), /without a status/],
    ["no status", (t) => t.server.send(s(t).headers(1, [["x", "y"]], { endStream: true })), /without a grpc-status/],
    [
      "half a message",
      (t) => {
        t.server.send(s(t).data(1, prefixed("abc").subarray(0, 6)));
        t.server.trailers(1);
      },
      /in the middle of a message/,
    ],
    [
      "a compressed message",
      (t) => t.server.send(s(t).data(1, prefixed("a", 1))),
      /flag 1 \(grpc-encoding: identity\)/,
    ],
  ];
  for (const [name, play, errorPattern] of cases) {
    const t = new TestClient();
    const { recorder } = t.call("a");
    t.server.head(1);
    play(t);
    t.clock.runImmediates();
    assert.equal(recorder.outcome, "broken, may have arrived", name);
    assert.match(recorder.fault?.text ?? "", errorPattern, name);
    assert.equal(t.shutdownReasons.length, 0, name);
    const other = t.call("b");
    t.server.respond(3, "b");
    assert.deepEqual(other.recorder.messages, ["b"], name);
  }
});

test("an oversized message is rejected by its length prefix, whether or not its body has arrived", () => {
  for (const sent of [5, 100]) {
    const t = new TestClient([], { maxMessageBytes: 50 });
    const { recorder } = t.call("a");
    t.server.head(1);
    t.server.send(t.server.script.data(1, prefixed(new Uint8Array(95)).subarray(0, sent)));
    assert.equal(recorder.outcome, "tooLarge, may have arrived");
    assert.match(recorder.fault?.text ?? "", /95 bytes is larger than 50/);
    t.clock.runImmediates();
    assert.equal(t.server.request(1).reset, ErrorCode.cancel);
  }
});

test("the error code of the server's RST_STREAM determines the outcome and status of the call", () => {
  const cases = [
    [ErrorCode.refusedStream, "lost, not arrived", GrpcStatus.unavailable],
    [ErrorCode.cancel, "broken, may have arrived", GrpcStatus.cancelled],
    [ErrorCode.enhanceYourCalm, "broken, may have arrived", GrpcStatus.resourceExhausted],
    [ErrorCode.internalError, "broken, may have arrived", GrpcStatus.internal],
    [ErrorCode.noError, "broken, may have arrived", GrpcStatus.internal],
    [99, "broken, may have arrived", GrpcStatus.internal],
  ] as const;
  for (const [code, outcome, status] of cases) {
    const t = new TestClient();
    const { recorder } = t.call("a");
    t.server.send(t.server.script.reset(1, code));
    assert.deepEqual([recorder.outcome, recorder.fault?.status], [outcome, status]);
    assert.equal(t.server.request(1).reset, null, "the client sends no RST_STREAM in response");
  }
});

test('a call that gets REFUSED_STREAM after its response headers fails with the outcome "may have arrived"', () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.server.head(1);
  t.server.send(t.server.script.reset(1, ErrorCode.refusedStream));
  assert.equal(recorder.outcome, "broken, may have arrived");
});

test("RST_STREAM after the end of the response is ignored", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.server.respond(1, "b");
  t.server.send(
    t.server.script.reset(1, ErrorCode.noError),
    frame(FrameType.priority, Flag.none, 1, new Uint8Array(5)),
  );
  assert.deepEqual([recorder.outcome, t.shutdownReasons.length], ["status 0", 0]);
});

test("invalid metadata throws INVALID_ARGUMENT with the reason, and nothing is sent", () => {
  const t = new TestClient();
  for (const [metadata, errorPattern] of [
    [{ authorization: "a\nb" }, /value of authorization contains CR, LF or NUL/],
    [{ authorization: "naïve" }, /authorization has a character that is not ASCII/],
    [{ Upper: "a" }, /"Upper" contains an invalid character/],
    [{ a: "x".repeat(9_000) }, /metadata of a call has \d+ bytes, at most 8156/],
  ] as const) {
    assert.throws(() => t.begin("a", 1_000, metadata), { code: "INVALID_ARGUMENT", message: errorPattern });
  }
  t.clock.runImmediates();
  assert.deepEqual([t.server.streamIds, t.busy], [[], []]);
});

test("the client reports itself as busy while calls are in flight", () => {
  const t = new TestClient();
  const [first, second] = [t.call("a"), t.call("b")];
  assert.deepEqual(t.busy, [true]);
  t.server.respond(3, "x");
  first.call.cancel();
  assert.deepEqual([t.busy, second.recorder.outcome], [[true, false], "status 0"]);
  t.call("c");
  t.server.wire.destroy();
  assert.deepEqual(t.busy, [true, false, true, false]);
});
