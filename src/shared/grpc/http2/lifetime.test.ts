import assert from "node:assert/strict";
import { test } from "node:test";
import { requestFields } from "../testing/raw-client.ts";
import { bytesOf, TestServer } from "../testing/test-server.ts";
import { ErrorCode, Flag, FrameType, frame, MAX_STREAM_ID, settingsFrame } from "./frames.ts";

const GOAWAY = frame(FrameType.goAway, 0, 0, new Uint8Array(8));

test("a connection that does not start with the preface and SETTINGS fails with PROTOCOL_ERROR", () => {
  for (const first of [
    bytesOf("GET / HTTP/1.1\r\n\r\n"),
    bytesOf("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\t"),
    new Uint8Array([...bytesOf("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), ...frame(FrameType.ping, 0, 0, new Uint8Array(8))]),
    new Uint8Array([
      ...bytesOf("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
      ...frame(FrameType.settings, Flag.ack, 0, new Uint8Array(0)),
    ]),
  ]) {
    const client = new TestServer().connect(null);
    client.send(first);
    assert.equal(client.goAways[0]?.code, ErrorCode.protocolError);
  }
});

test("each SETTINGS frame is acknowledged once", () => {
  const client = new TestServer().connect();
  client.send(settingsFrame([[0x1234, 5]]));
  const acknowledged = client.frames.filter(({ type, flags }) => type === FrameType.settings && flags === Flag.ack);
  assert.equal(acknowledged.length, 2);
});

test("a connection that does not complete the handshake in time is closed", () => {
  const server = new TestServer({ handshakeMs: 10_000 });
  const silent = server.connect(null);
  const greeted = server.connect();
  silent.send(bytesOf("PRI * HTTP/2.0\r\n"));
  server.clock.advance(9_999);
  assert.equal(silent.wire.isClosed, false);
  server.clock.advance(1);
  assert.equal(silent.wire.isClosed, true);
  assert.equal(greeted.wire.isClosed, false);
});

test("a silent connection is pinged, and closed if the client does not respond", () => {
  const server = new TestServer({ keepaliveIntervalMs: 60_000, keepaliveTimeoutMs: 20_000 });
  const client = server.connect();
  const { script } = client;
  server.clock.advance(50_000);
  client.send(script.call(1, "/t.T/Hold", ""));
  server.clock.advance(59_000);
  assert.equal(client.count(FrameType.ping), 0);
  server.clock.advance(1_000);
  const ping = client.frames.at(-1);
  assert.equal(ping?.type, FrameType.ping);
  server.clock.advance(19_000);
  client.send(frame(FrameType.ping, Flag.ack, 0, ping?.payload ?? new Uint8Array(8)));
  server.clock.advance(60_000);
  assert.equal(client.count(FrameType.ping), 2);
  server.clock.advance(19_999);
  assert.equal(client.wire.isClosed, false);
  server.clock.advance(1);
  assert.equal(client.wire.isClosed, true);
  assert.equal(server.cancellations, 1);
  assert.equal(server.clock.pending, 0);
});

test("a closing server finishes open calls, and accepts new calls only until the client acknowledges the PING that follows the first GOAWAY", async () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Hold", "a"));
  const closed = server.grpcServer.close(60_000);
  server.clock.runImmediates();
  assert.deepEqual(client.goAways, [{ lastStream: MAX_STREAM_ID, code: 0, text: "" }]);
  client.send(client.script.call(3, "/t.T/Hold", "b"));
  const ping = client.frames.at(-1);
  assert.equal(ping?.type, FrameType.ping);
  client.send(frame(FrameType.ping, Flag.ack, 0, ping?.payload ?? new Uint8Array(8)));
  assert.deepEqual(client.goAways[1], { lastStream: 3, code: 0, text: "" });
  client.send(client.script.call(5, "/t.T/Hold", "c"));
  assert.deepEqual(
    server.held.map(({ request }) => request),
    ["a", "b"],
  );
  for (const { respond, request } of server.held) respond(null, bytesOf(request));
  server.clock.runImmediates();
  assert.deepEqual([client.response(1).texts, client.response(3).texts], [["a"], ["b"]]);
  assert.equal(client.responses.get(5), undefined);
  assert.equal(client.wire.isClosed, false, "the connection lingers so that the client can read the responses");
  client.wire.destroy();
  await closed;
  assert.equal(server.clock.pending, 0);
});

test("a draining server accepts an in-flight call that arrives after the last open call has ended", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Hold", "a"));
  void server.grpcServer.close(60_000);
  server.held[0]?.respond(null, bytesOf("a"));
  server.clock.runImmediates();
  assert.deepEqual(client.response(1).texts, ["a"]);
  client.send(client.script.call(3, "/t.T/Echo", "b"));
  assert.deepEqual(client.response(3).texts, ["b"]);
  client.wire.destroy();
});

test("a closing server disconnects idle clients after lingerMs, and busy or unresponsive ones after the drain timeout", async () => {
  const server = new TestServer({ lingerMs: 500 });
  const idle = server.connect();
  const busy = server.connect();
  const deaf = server.connect();
  busy.send(busy.script.headers(1, requestFields("/t.T/Bidi")));
  deaf.wire.isStalled = true;
  const closed = server.grpcServer.close(2_000);
  server.clock.runImmediates();
  for (const client of [idle, busy]) {
    const ping = client.frames.findLast(({ type }) => type === FrameType.ping);
    client.send(frame(FrameType.ping, Flag.ack, 0, ping?.payload ?? new Uint8Array(8)));
  }
  server.clock.advance(499);
  assert.equal(idle.wire.isClosed, false);
  server.clock.advance(1);
  assert.equal(idle.wire.isClosed, true);
  assert.equal(busy.wire.isClosed, false);
  server.clock.advance(1_500);
  await closed;
  assert.equal(busy.wire.isClosed, true);
  assert.equal(deaf.wire.isClosed, true);
  assert.equal(server.cancellations, 1);
  assert.equal(server.clock.pending, 0);
  const late = server.connect(null);
  assert.equal(late.wire.isClosed, true, "a closed server rejects new connections");
});

test("a closing server sends GOAWAY with the last accepted stream ID to an unresponsive client, and to one that is still in the handshake", async () => {
  const server = new TestServer();
  const connecting = server.connect(null);
  const blocked = server.connect();
  blocked.send(blocked.script.call(1, "/t.T/Hold", "a"));
  const closed = server.grpcServer.close(500);
  server.clock.advance(500);
  await closed;
  assert.deepEqual(connecting.goAways, [{ lastStream: 0, code: 0, text: "" }]);
  assert.deepEqual(blocked.goAways.at(-1), { lastStream: 1, code: 0, text: "" });
});

test("after a client's GOAWAY, the server finishes its open calls and then closes the connection", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Hold", "x"), GOAWAY);
  assert.equal(client.goAways.length, 0);
  server.held[0]?.respond(null, bytesOf("answer"));
  server.clock.advance(500);
  assert.deepEqual(client.response(1).texts, ["answer"]);
  assert.equal(client.wire.isClosed, true);
});

test("calls are cancelled when their connection closes, and later responses are dropped", () => {
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Hold", ""), client.script.headers(3, requestFields("/t.T/Bidi")));
  client.wire.destroy();
  assert.equal(server.cancellations, 2);
  assert.equal(server.held[0]?.call.cancelled, true);
  server.held[0]?.respond(null, bytesOf("late"));
  assert.equal(server.bidis[0]?.call.write(bytesOf("late")), false);
  server.bidis[0]?.call.end();
  server.bidis[0]?.call.pause();
  server.bidis[0]?.call.resume();
  server.clock.runImmediates();
  assert.equal(server.cancellations, 2);
  assert.equal(server.clock.pending, 0);
});
