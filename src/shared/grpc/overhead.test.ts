/** Tests the number of frames and timers that a call needs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrpcStatus } from "../../errors.ts";
import { Flag, FrameType, frame } from "./http2/frames.ts";
import { prefixed, RawClient, requestFields } from "./testing/raw-client.ts";
import { bytesOf, TestServer } from "./testing/test-server.ts";

const BDP_PING = frame(FrameType.ping, Flag.none, 0, Uint8Array.of(2, 4, 16, 16, 9, 14, 7, 7));

test("grpc-go's bandwidth-probe PING is acknowledged after a delay while responses are small, but other PINGs are acknowledged at once", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Echo", "x"));
  client.send(BDP_PING, client.script.call(3, "/t.T/Echo", "y"));
  assert.deepEqual([client.count(FrameType.ping), client.response(3).texts], [0, ["y"]]);
  client.send(frame(FrameType.ping, Flag.none, 0, new Uint8Array(8)));
  assert.equal(client.count(FrameType.ping), 1);
  server.clock.advance(100);
  assert.equal(client.count(FrameType.ping), 2);
  assert.deepEqual(client.frames.at(-1)?.payload, BDP_PING.subarray(9));
});

test("a large response flushes the delayed acknowledgement of a bandwidth-probe PING, and probes during that response are acknowledged at once", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(BDP_PING);
  const before = client.frames.length;
  client.send(client.script.call(1, "/t.T/Size", "1000000"));
  assert.equal(client.frames[before]?.type, FrameType.ping);
  client.send(BDP_PING);
  client.send(BDP_PING);
  assert.equal(client.count(FrameType.ping), 3);
  server.clock.advance(100);
  assert.equal(client.count(FrameType.ping), 3);
});

for (const halfCloses of [false, true]) {
  test(`cancelling ${halfCloses ? "completed" : "open"} streams after their response keeps the connection open, but repeated resets of one stream cause GOAWAY`, () => {
    const budget = { burst: 5, perSecond: 1 };
    const client = new TestServer({ resets: budget, idleFrames: budget }).connect();
    const { script } = client;
    for (let id = 1; id < 100; id += 2) {
      client.send(script.headers(id, requestFields("/t.T/EchoBidi")), script.data(id, prefixed("x"), halfCloses));
      client.send(script.reset(id));
    }
    assert.deepEqual([client.goAways.length, client.response(99).texts], [0, ["x"]]);
    for (let n = 0; n < 6; n++) client.send(script.reset(99));
    assert.equal(client.goAways.length, 1);
  });
}

test("queued messages share a DATA frame", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Stream", ""));
  const texts = Array.from({ length: 100 }, (_, n) => "x".repeat(n));
  for (const text of texts) server.streams[0]?.call.write(bytesOf(text));
  server.clock.runImmediates();
  assert.deepEqual([client.count(FrameType.data), client.response(1).texts], [1, texts]);
});

test("new calls share one deadline timer, and a call that outlives the shared timer still expires on time", () => {
  const { clock, held, grpcServer } = new TestServer();
  const client = new RawClient(grpcServer);
  const timers = clock.pending;
  for (let id = 1; id < 100; id += 2) client.send(client.script.call(id, "/t.T/Hold", "", [["grpc-timeout", "750m"]]));
  assert.equal(clock.pending, timers + 1);
  for (const { respond } of held.slice(1)) respond(null, bytesOf(""));
  clock.advance(749);
  assert.deepEqual([clock.pending, client.response(1).status], [timers + 1, null]);
  clock.advance(1);
  assert.equal(client.response(1).status, GrpcStatus.deadlineExceeded);
});
