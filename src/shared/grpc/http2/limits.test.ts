import assert from "node:assert/strict";
import { test } from "node:test";
import { type Pairs, prefixed, type RawClient, requestFields } from "../testing/raw-client.ts";
import { bytesOf, TestServer } from "../testing/test-server.ts";
import { ErrorCode, FrameType, frame, Setting, settingsFrame } from "./frames.ts";

const HOLD = requestFields("/t.T/Hold");
const EMPTY = new Uint8Array(0);
const PING = frame(FrameType.ping, 0, 0, new Uint8Array(8));

/** Sends frames until the server responds with GOAWAY, and returns the number sent. */
function sendUntilGoAway(client: RawClient, make: (n: number) => Uint8Array, maxFrames = 1_000): number {
  let n = 0;
  while (client.goAways.length === 0 && n < maxFrames) client.send(make(n++));
  return n;
}

function assertEnhanceYourCalm(client: RawClient, text: RegExp): void {
  assert.equal(client.goAways[0]?.code, ErrorCode.enhanceYourCalm);
  assert.match(client.goAways[0]?.text ?? "", text);
}

test("the server advertises its stream and header list limits in SETTINGS", () => {
  const client = new TestServer({ maxConcurrentStreams: 7, maxHeaderListBytes: 9_000 }).connect();
  assert.deepEqual(
    client.frames[0]?.payload,
    settingsFrame([
      [Setting.maxConcurrentStreams, 7],
      [Setting.maxHeaderListSize, 9_000],
    ]).subarray(9),
  );
});

test("a stream above the concurrency limit is refused, and a new one succeeds once a slot is free", () => {
  const server = new TestServer({ maxConcurrentStreams: 2 });
  const client = server.connect();
  for (const id of [1, 3, 5]) client.send(client.script.call(id, "/t.T/Hold", ""));
  assert.equal(client.response(5).reset, ErrorCode.refusedStream);
  assert.equal(server.held.length, 2);
  server.held[0]?.respond(null, EMPTY);
  server.clock.runImmediates();
  client.send(client.script.call(7, "/t.T/Echo", "x"));
  assert.deepEqual(client.response(7).texts, ["x"]);
});

test("too many CONTINUATION frames end the connection, even if they are empty", () => {
  for (const content of [EMPTY, Uint8Array.of(0x83)]) {
    const client = new TestServer({ maxContinuations: 10 }).connect();
    client.send(frame(FrameType.headers, 0, 1, EMPTY));
    assert.equal(
      sendUntilGoAway(client, () => frame(FrameType.continuation, 0, 1, content)),
      11,
    );
    assertEnhanceYourCalm(client, /more than 10 CONTINUATION frames/);
  }
});

test("an oversized header block ends the connection before it is decoded", () => {
  const client = new TestServer({ maxHeaderListBytes: 50_000 }).connect();
  client.send(frame(FrameType.headers, 0, 1, EMPTY));
  assert.equal(
    sendUntilGoAway(client, () => frame(FrameType.continuation, 0, 1, new Uint8Array(16_000))),
    4,
  );
  assertEnhanceYourCalm(client, /more than 50000 bytes/);
});

test("an oversized header list gets status 431, even if it is small when compressed", () => {
  const client = new TestServer({ maxHeaderListBytes: 5_000 }).connect();
  const large: Pairs = [["x", "y".repeat(2_000)]];
  client.send(client.script.headers(1, requestFields("/t.T/Echo", large)), client.script.data(1, prefixed("x"), true));
  assert.deepEqual(client.response(1).texts, ["x"]);
  client.send(client.script.headers(3, requestFields("/t.T/Echo", [...large, ...large, ...large])));
  assert.equal(client.response(3).headers[0]?.get(":status"), "431");
  assert.equal(client.response(3).status, 8);
  assert.match(client.response(3).message, /more than 5000 bytes of metadata/);
  client.send(client.script.call(5, "/t.T/Echo", "z"));
  assert.deepEqual(client.response(5).texts, ["z"], "the HPACK tables are still in sync");
});

test("stream resets are rate limited, whether the client sends them or causes the server to send them", () => {
  const resets = { burst: 20, perSecond: 10 };
  for (const end of [
    (client: RawClient, id: number) => client.script.reset(id),
    // Makes the server reset the stream.
    (_client: RawClient, id: number) => frame(FrameType.windowUpdate, 0, id, new Uint8Array(4)),
  ]) {
    const server = new TestServer({ resets });
    const client = server.connect();
    let id = 1;
    const openAndReset = (): Uint8Array => {
      client.send(client.script.headers(id, HOLD));
      id += 2;
      return end(client, id - 2);
    };
    for (let n = 0; n < 20; n++) client.send(openAndReset());
    assert.equal(client.goAways.length, 0);
    server.clock.advance(1_000);
    assert.equal(sendUntilGoAway(client, openAndReset), 11);
    assertEnhanceYourCalm(client, /too many streams were reset/);
    assert.equal(server.grpcServer.calls, 0);
  }
});

test("the default limits allow a client to cancel thousands of calls per second", () => {
  const server = new TestServer();
  const client = server.connect();
  let id = 1;
  for (let second = 0; second < 8; second++) {
    for (let n = 0; n < 2_000; n++, id += 4) {
      client.send(client.script.headers(id, HOLD), client.script.reset(id));
      // Simulates a deadline that passes on the client and the server at the same time.
      client.send(client.script.headers(id + 2, requestFields("/t.T/Hold", [["grpc-timeout", "0m"]])));
      client.send(client.script.reset(id + 2));
    }
    server.clock.advance(1_000);
    assert.deepEqual(client.goAways, [], `in second ${second}`);
  }
});

test("malformed requests and refused streams count against the reset limit", () => {
  const client = new TestServer({ resets: { burst: 5, perSecond: 0 }, maxConcurrentStreams: 0 }).connect();
  const sent = sendUntilGoAway(client, (n) => client.script.headers(1 + 2 * n, n % 2 === 0 ? HOLD : [["x", "y"]]));
  assert.equal(sent, 6);
  assertEnhanceYourCalm(client, /too many streams were reset/);
});

test("frames that do not advance any call, such as PRIORITY or empty DATA, are rate limited", () => {
  const idleFrames = { burst: 50, perSecond: 10 };
  for (const [name, bytes] of [
    ["GOAWAY", frame(FrameType.goAway, 0, 0, new Uint8Array(8))],
    ["acknowledgements of SETTINGS", frame(FrameType.settings, 1, 0, EMPTY)],
    ["acknowledgements of PING", frame(FrameType.ping, 1, 0, new Uint8Array(8))],
    ["PRIORITY", frame(FrameType.priority, 0, 1, new Uint8Array(5))],
    ["unknown frames", frame(99, 0, 0, EMPTY)],
    ["empty DATA", frame(FrameType.data, 0, 1, EMPTY)],
    ["DATA for a closed stream", frame(FrameType.data, 0, 3, Uint8Array.of(1))],
    ["RST_STREAM for a closed stream", frame(FrameType.resetStream, 0, 3, new Uint8Array(4))],
  ] as const) {
    const server = new TestServer({ idleFrames });
    const client = server.connect();
    client.send(
      client.script.headers(1, requestFields("/t.T/Bidi")),
      client.script.headers(3, requestFields("/no/one")),
    );
    for (let n = 0; n < 50; n++) client.send(bytes);
    assert.equal(client.goAways.length, 0, name);
    server.clock.advance(1_000);
    assert.equal(
      sendUntilGoAway(client, () => bytes),
      11,
      name,
    );
    assertEnhanceYourCalm(client, /frames that make no progress/);
  }
});

test("SETTINGS frames are rate limited, and the last value within a frame wins", () => {
  const server = new TestServer({ settings: { burst: 20, perSecond: 10 } });
  const client = server.connect();
  const flapping = settingsFrame(Array.from({ length: 1_000 }, (_, n) => [Setting.initialWindowSize, n] as const));
  for (let n = 0; n < 19; n++) client.send(flapping);
  assert.equal(client.goAways.length, 0);
  server.clock.advance(1_000);
  assert.equal(
    sendUntilGoAway(client, () => flapping),
    11,
  );
  assertEnhanceYourCalm(client, /too many SETTINGS/);
  const other = new TestServer().connect();
  other.send(
    settingsFrame([
      [Setting.initialWindowSize, 2 ** 31 - 1],
      [Setting.initialWindowSize, 8],
    ]),
    other.script.call(1, "/t.T/Echo", "hello"),
  );
  assert.equal(other.response(1).body.length, 8);
});

test("a client that sends PINGs and never reads the acknowledgements is disconnected", () => {
  const server = new TestServer({ maxQueuedControlFrames: 100, maxPingStrikes: 1e9 });
  const client = server.connect();
  client.wire.isStalled = true;
  let n = 0;
  for (; !client.wire.isClosed && n < 1_000; n++) client.send(PING);
  assert.equal(n, 102, "one acknowledgement was written to the socket");
  assert.equal(server.grpcServer.connections, 0);
});

test("a client that does not read its responses gets UNAVAILABLE, and is eventually disconnected", () => {
  for (const path of ["/t.T/Size", "/t.T/Stream"]) {
    const server = new TestServer({ maxUnreadBytes: 1 << 20, maxQueuedControlFrames: 10 });
    const client = server.connect();
    let id = 1;
    for (; !client.wire.isClosed && id < 100; id += 2) {
      client.send(client.script.call(id, path, "200000"));
      server.streams.at(-1)?.call.write(new Uint8Array(200_000));
      server.clock.runImmediates();
    }
    assert.equal(client.response(9).status, null);
    assert.equal(client.response(11).status, 14);
    assert.match(client.response(11).message, /more than 1048576 bytes of responses are queued on this connection/);
    assert.equal(id, 33, "the client is disconnected after five responses and ten tolerated rejections");
    assert.equal(server.grpcServer.calls, 0);
  }
});

test("a client that exceeded maxUnreadBytes still receives the queued responses, and later calls succeed", () => {
  const server = new TestServer({ maxUnreadBytes: 1 << 20 });
  const client = server.connect([[Setting.initialWindowSize, 1 << 20]]);
  for (let id = 1; id < 20; id += 2) client.send(client.script.call(id, "/t.T/Size", "200000"));
  client.allow(0, 1 << 24);
  server.clock.runImmediates();
  assert.deepEqual(
    [1, 3, 5, 7, 9, 11, 13, 15, 17, 19].map((id) => client.response(id).status),
    [0, 0, 0, 0, 0, 14, 14, 14, 14, 14],
  );
  client.send(client.script.call(21, "/t.T/Size", "200000"));
  server.clock.runImmediates();
  assert.equal(client.response(21).messages[0]?.length, 200_000);
});

test("with a full send buffer, small unary responses are still queued, and a rejected stream write cancels its call immediately", () => {
  const server = new TestServer({ maxUnreadBytes: 1 << 20 });
  const client = server.connect([[Setting.initialWindowSize, 1 << 20]]);
  for (const id of [1, 3]) client.send(client.script.call(id, "/t.T/Stream", ""));
  const [full, refused] = server.streams;
  full?.call.write(new Uint8Array(1 << 20));
  assert.equal(server.cancellations, 0);
  refused?.call.write(bytesOf("news"));
  assert.equal(server.cancellations, 1);
  assert.equal(refused?.call.cancelled, true);
  client.send(client.script.call(5, "/t.T/Echo", "written"));
  client.allow(0, 1 << 24);
  client.allow(1, 1 << 20);
  server.clock.runImmediates();
  assert.deepEqual(
    [client.response(3).status, client.response(5).status, client.response(5).texts],
    [14, 0, ["written"]],
  );
});

test("large responses are built only as fast as the client reads them", () => {
  const server = new TestServer({ maxUnreadBytes: 1 << 20, maxResponsesAheadBytes: 300_000 });
  const client = server.connect([[Setting.initialWindowSize, 1 << 20]]);
  const ids = Array.from({ length: 50 }, (_, n) => 1 + 2 * n);
  for (const id of ids) client.send(client.script.call(id, "/t.T/LargeSize", "200000"));
  server.clock.runImmediates();
  assert.equal(server.fairQueueRuns, 2);
  // Cancelling a queued call runs its work immediately, but lets no other queued call run.
  client.send(client.script.reset(99), client.script.reset(97));
  assert.equal(server.fairQueueRuns, 4);
  assert.equal(server.grpcServer.calls, 48);
  client.allow(0, 1 << 24);
  server.clock.runImmediates();
  for (const id of ids.slice(0, -2)) assert.equal(client.response(id).messages[0]?.length, 200_000, `stream ${id}`);
  assert.equal(server.grpcServer.calls, 0);
  assert.equal(client.wire.isClosed, false);
});

test("a backlog of large responses from the fair queue does not cause other messages to be rejected", () => {
  const server = new TestServer({ maxUnreadBytes: 1 << 20, maxResponsesAheadBytes: 300_000 });
  const client = server.connect([[Setting.initialWindowSize, 1 << 21]]);
  for (const id of [1, 3]) client.send(client.script.call(id, "/t.T/LargeSize", String(1 << 20)));
  client.send(client.script.call(5, "/t.T/Stream", ""));
  server.streams[0]?.call.write(bytesOf("news"));
  server.clock.runImmediates();
  assert.equal(client.wire.isClosed, false);
  client.allow(0, 1 << 24);
  server.clock.runImmediates();
  assert.deepEqual(client.response(5).texts, ["news"]);
  assert.equal(client.response(3).messages[0]?.length, 1 << 20);
});

test("a response larger than maxUnreadBytes fails only its own call", () => {
  const server = new TestServer({ maxUnreadBytes: 1 << 20 });
  const client = server.connect();
  const refused = [8, `grpc: trying to send message larger than max (${(1 << 20) + 1} vs. ${1 << 20})`];
  client.send(client.script.call(1, "/t.T/Size", String((1 << 20) + 1)), client.script.call(3, "/t.T/Stream", ""));
  assert.deepEqual([client.response(1).status, client.response(1).message], refused);
  server.streams.at(-1)?.call.write(new Uint8Array((1 << 20) + 1));
  client.send(client.script.call(5, "/t.T/Echo", "next"));
  assert.deepEqual([client.response(3).status, client.response(3).message], refused);
  assert.deepEqual(client.response(5).texts, ["next"]);
});

test("a client that resets each stream without reading its large response is not disconnected", () => {
  const server = new TestServer({ maxUnreadBytes: 1 << 20 });
  const client = server.connect([[Setting.initialWindowSize, 0]]);
  for (let id = 1; id < 100; id += 2) {
    client.send(client.script.call(id, "/t.T/Size", "900000"));
    client.send(client.script.reset(id));
  }
  assert.equal(client.wire.isClosed, false);
});

test("partial requests are limited by the memory that they use, not by their announced length", () => {
  const server = new TestServer({ maxUnfinishedBytes: 1_000_000 });
  const client = server.connect();
  const begin = (id: number, bytes: number): void => {
    const message = prefixed(new Uint8Array(1 << 20)).subarray(0, bytes);
    client.send(client.script.headers(id, HOLD), client.script.data(id, message));
  };
  let id = 1;
  for (let n = 0; n < 200; n++, id += 2) begin(id, 6);
  assert.equal(server.grpcServer.calls, 200);
  for (; client.response(id - 2).status === null; id += 2) begin(id, 16_000);
  assert.equal(client.response(id - 2).status, 8);
  assert.match(client.response(id - 2).message, /too many large requests in flight/);
  assert.equal(server.grpcServer.calls, 200 + Math.floor((1_000_000 - 200 * 1_024) / (8 * 15_995)));
  // Resetting streams frees their memory.
  for (let n = 0; n < 150; n++) client.send(client.script.reset(1 + 2 * n));
  begin(id, 16_000);
  assert.equal(client.response(id).status, null);
});

test("memory for large requests is limited across all connections, and each connection keeps a guaranteed share", () => {
  const perRequest = 8 * 15_995;
  const server = new TestServer({ maxTotalUnfinishedBytes: 256 * perRequest });
  const beginning = prefixed(new Uint8Array(1 << 20)).subarray(0, 16_000);
  const open = [1, 2, 3].map(() => {
    const client = server.connect();
    for (let id = 1; id < 400; id += 2) client.send(client.script.headers(id, HOLD), client.script.data(id, beginning));
    client.send(client.script.call(401, "/t.T/Echo", "small"));
    assert.equal(client.response(401).status, 0);
    return server.grpcServer.calls;
  });
  assert.deepEqual(open, [200, 256, 258]);
});

test("both partial and complete requests count against the memory limit until they get a response", () => {
  const server = new TestServer({ maxUnfinishedBytes: 1_000_000 });
  const client = server.connect();
  const message = prefixed("x".repeat(10_000));
  const begin = (id: number): void => client.send(client.script.headers(id, HOLD), client.script.data(id, message));
  for (let n = 0; n < 101; n++) begin(1 + 2 * n);
  assert.equal(server.grpcServer.calls, 100);
  assert.equal(client.response(201).status, 8);
  // Completing a request does not free its memory: it still counts against the limit until it gets a response.
  for (let n = 0; n < 50; n++) client.send(client.script.data(1 + 2 * n, EMPTY, true));
  assert.equal(server.held.length, 50);
  client.send(client.script.call(203, "/t.T/Hold", "x".repeat(10_000)));
  assert.equal(client.response(203).status, 8);
  for (const { respond } of server.held) respond(null, EMPTY);
  server.clock.runImmediates();
  for (let n = 102; n < 153; n++) begin(1 + 2 * n);
  assert.equal(server.grpcServer.calls, 100);
  assert.equal(client.response(305).status, 8);
});

test("reassembled stream messages stop counting against the memory limit once delivered", () => {
  const server = new TestServer({ maxUnfinishedBytes: 100_000 });
  const client = server.connect();
  client.send(client.script.headers(1, requestFields("/t.T/Bidi")));
  const message = prefixed("x".repeat(10_000));
  for (let n = 0; n < 50; n++) {
    client.send(client.script.data(1, message.subarray(0, 5_000)), client.script.data(1, message.subarray(5_000)));
  }
  assert.equal(server.bidis[0]?.messages.length, 50);
});

test("pings are allowed every five seconds or after a response, and the third early ping causes GOAWAY", () => {
  const server = new TestServer();
  const polite = server.connect();
  for (let n = 0; n < 20; n++) {
    polite.send(PING);
    server.clock.advance(5_000);
  }
  for (let n = 0; n < 20; n++) polite.send(PING, polite.script.call(1 + 2 * n, "/t.T/Echo", ""));
  assert.equal(polite.goAways.length, 0);
  assert.equal(polite.count(FrameType.ping), 40, "every PING is acknowledged");

  const hasty = server.connect();
  hasty.send(PING, PING, PING);
  assert.equal(hasty.goAways.length, 0);
  hasty.send(PING);
  assert.deepEqual(hasty.goAways, [{ lastStream: 0, code: ErrorCode.enhanceYourCalm, text: "too_many_pings" }]);
});

test("a client may ping after every response, as bandwidth estimators do", () => {
  const server = new TestServer({ idleFrames: { burst: 10, perSecond: 0 } });
  const client = server.connect();
  for (let n = 0; n < 100; n++) {
    client.send(client.script.call(1 + 2 * n, "/t.T/Echo", ""));
    client.send(PING);
  }
  assert.deepEqual(client.goAways, []);
  assert.equal(client.count(FrameType.ping), 100);
});

test("enlarging a tiny flow-control window does not fragment the response into many small DATA frames", () => {
  const client = new TestServer().connect([[Setting.initialWindowSize, 0]]);
  client.send(client.script.call(1, "/t.T/Echo", "x".repeat(1_000)));
  const update = frame(FrameType.windowUpdate, 0, 1, Uint8Array.of(0, 0, 0, 1));
  client.set(Setting.initialWindowSize, 1);
  client.set(Setting.initialWindowSize, 1_000_000);
  client.send(update, update, update);
  assert.ok(client.count(FrameType.data) <= 2);
  assert.deepEqual(client.response(1).messages, [bytesOf("x".repeat(1_000))]);
});
