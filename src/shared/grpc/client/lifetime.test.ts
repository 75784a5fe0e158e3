import assert from "node:assert/strict";
import { test } from "node:test";
import { FlushScheduler } from "../http2/flush-scheduler.ts";
import { ErrorCode, Flag, FrameType, frame, MAX_STREAM_ID } from "../http2/frames.ts";
import { Slab } from "../http2/slab.ts";
import { ManualClock } from "../testing/manual-clock.ts";
import { bytesOf } from "../testing/test-server.ts";
import { ClientConnection } from "./client-connection.ts";
import type { ResponseConsumer } from "./client-stream.ts";
import { RawServer } from "./testing/raw-server.ts";
import { TestClient } from "./testing/test-client.ts";

test("the client becomes ready once, on the server's first SETTINGS", () => {
  const t = new TestClient(null);
  assert.equal(t.readyCount, 0);
  t.server.sendPreface();
  t.server.sendPreface();
  assert.deepEqual([t.readyCount, t.client.reason], [1, null]);
});

test("after GOAWAY, accepted calls finish, the others fail as not arrived, and no new stream is opened", () => {
  const t = new TestClient();
  const [accepted, late] = [t.call("a"), t.call("b")];
  const unsent = t.begin("c");
  t.server.goAway(1);
  assert.equal(t.shutdownReasons.length, 1);
  assert.match(t.client.reason?.message ?? "", /the server is closing the connection$/);
  assert.deepEqual(
    [accepted, late, unsent].map(({ recorder }) => recorder.outcome),
    ["in flight", "lost, not arrived", "lost, not arrived"],
  );
  t.clock.runImmediates();
  assert.deepEqual(t.server.streamIds, [1, 3]);
  assert.equal(t.server.wire.isClosed, false);
  t.server.respond(1, "done");
  assert.deepEqual(accepted.recorder.messages, ["done"]);
  assert.ok(t.server.wire.isClosed);
  assert.deepEqual([t.shutdownReasons.length, t.clock.pending, t.busy.at(-1)], [1, 0, false]);
});

test("in a two-phase GOAWAY, the second frame sets the last accepted stream", () => {
  const t = new TestClient();
  const calls = [t.call("a"), t.call("b"), t.call("c")];
  t.server.goAway(MAX_STREAM_ID);
  assert.deepEqual(
    calls.map(({ recorder }) => recorder.isEnded),
    [false, false, false],
  );
  t.server.goAway(3);
  // A later GOAWAY cannot increase the last stream ID.
  t.server.goAway(5);
  assert.deepEqual(
    calls.map(({ recorder }) => recorder.outcome),
    ["in flight", "in flight", "lost, not arrived"],
  );
  t.server.respond(3, "b!");
  t.server.wire.destroy();
  assert.deepEqual(
    calls.map(({ recorder }) => recorder.outcome),
    ["lost, may have arrived", "status 0", "lost, not arrived"],
  );
  assert.equal(t.shutdownReasons.length, 1);
});

test("GOAWAY on an idle connection closes it immediately and reports the reason", () => {
  const t = new TestClient();
  t.server.goAway(0, ErrorCode.enhanceYourCalm, "too_many_pings");
  assert.match(t.shutdownReasons[0]?.message ?? "", /ENHANCE_YOUR_CALM too_many_pings/);
  assert.ok(t.server.wire.isClosed);
});

test("an accepted stream can still send after GOAWAY", () => {
  const t = new TestClient();
  const { call, recorder } = t.stream();
  t.server.goAway(1);
  t.send(call, "a");
  assert.deepEqual(t.server.request(1).texts, ["a"]);
  t.server.sendTrailersOnly(1, 14, "bye");
  assert.equal(recorder.outcome, "status 14");
  assert.ok(t.server.wire.isClosed);
});

test("closing the client from onShutdown still reports calls that the server did not accept as not arrived", () => {
  const t = new TestClient();
  t.onShutdown = () => t.client.close(new Error("closed"));
  const [accepted, late] = [t.call("a"), t.call("b")];
  t.server.goAway(1);
  assert.deepEqual([accepted.recorder.outcome, late.recorder.outcome], ["lost, may have arrived", "lost, not arrived"]);
});

test("when the connection is lost, the client calls onShutdown first and then fails all calls with the cause", () => {
  const t = new TestClient();
  const sent = t.call("a");
  const { recorder } = t.stream();
  const unsent = t.begin("b");
  const seen: boolean[] = [];
  t.onShutdown = () => seen.push(sent.recorder.isEnded);
  t.server.wire.destroy(new Error("read ECONNRESET"));
  assert.deepEqual(seen, [false]);
  assert.match(sent.recorder.fault?.text ?? "", /^the connection was lost: read ECONNRESET$/);
  assert.deepEqual(
    [sent.recorder.outcome, recorder.outcome, unsent.recorder.outcome],
    ["lost, may have arrived", "lost, not arrived", "lost, not arrived"],
  );
  assert.deepEqual([t.shutdownReasons.length, t.clock.pending], [1, 0]);
});

test("when the connection closes, the failure handler of one call can cancel another call", () => {
  const t = new TestClient();
  const one = t.call("a");
  const other = t.call("b");
  const failed = one.recorder.failed.bind(one.recorder);
  one.recorder.failed = (fault) => {
    failed(fault);
    other.call.cancel();
  };
  t.server.wire.destroy();
  assert.deepEqual([one.recorder.outcome, other.recorder.outcome], ["lost, may have arrived", "in flight"]);
});

test("close() fails all calls immediately, and a second close() has no effect", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.client.close(new Error("closed"));
  assert.deepEqual([recorder.outcome, t.server.wire.isClosed, t.clock.pending], ["lost, may have arrived", true, 0]);
  t.client.close(new Error("again"));
  assert.deepEqual([t.shutdownReasons.length, t.client.reason?.message], [1, "closed"]);
});

test("a retired client finishes its calls in flight, then closes", () => {
  const t = new TestClient();
  const { recorder } = t.call("a");
  t.client.retire(new Error("enough"));
  t.server.respond(1, "b");
  assert.deepEqual([recorder.messages, t.server.wire.isClosed], [["b"], true]);
});

test("a call without a response expires at its deadline and resets its stream", () => {
  const t = new TestClient();
  const { recorder } = t.call("a", 1_000);
  t.clock.advance(999);
  assert.equal(recorder.outcome, "in flight");
  t.clock.advance(2);
  assert.equal(recorder.outcome, "overdue, may have arrived");
  t.clock.runImmediates();
  assert.equal(t.server.request(1).reset, ErrorCode.cancel);
});

test("each call expires at its own deadline regardless of start order, and a stream does not expire", () => {
  const t = new TestClient();
  const stream = t.stream();
  const times = [3_000, 500, 2_000, 500, 1_000];
  const calls = times.map((ms) => ({ ms, ...t.call("a", ms) }));
  for (let now = 0; now <= 3_100; now += 100) {
    for (const { ms, recorder } of calls) {
      if (now < ms) assert.equal(recorder.isEnded, false);
      if (now > ms) assert.equal(recorder.outcome, "overdue, may have arrived");
    }
    t.clock.advance(100);
  }
  assert.equal(stream.recorder.isEnded, false);
});

test("a response or PING acknowledgement that arrived during an event-loop stall does not count as a timeout", () => {
  const t = new TestClient();
  const { recorder } = t.call("a", 30_000);
  // Timers run before pending input is read, but work that a timer defers to the end of the iteration runs after the
  // input is read.
  t.clock.advance(10_000);
  assert.equal(t.server.count(FrameType.ping), 1);
  t.clock.stall(40_000, () => {
    t.server.send(frame(FrameType.ping, Flag.ack, 0, new Uint8Array(8)));
    t.server.respond(1, "b");
  });
  assert.deepEqual([recorder.messages, t.shutdownReasons.length], [["b"], 0]);
});

test("with calls in flight, the client pings a silent server and disconnects if it does not respond", () => {
  const t = new TestClient();
  const { recorder } = t.stream();
  t.clock.advance(9_999);
  assert.equal(t.server.count(FrameType.ping), 0);
  t.clock.advance(1);
  assert.equal(t.server.count(FrameType.ping), 1);
  t.clock.advance(4_999);
  // Any frame shows that the server is alive.
  t.server.head(1);
  t.clock.advance(1);
  t.clock.advance(14_998);
  assert.equal(t.server.count(FrameType.ping), 2);
  assert.equal(t.shutdownReasons.length, 0);
  t.clock.advance(1);
  assert.match(t.shutdownReasons[0]?.message ?? "", /no response to a ping within 5000 ms/);
  assert.equal(recorder.outcome, "lost, not arrived");
  assert.equal(t.clock.pending, 0);
});

test("a server that acknowledges pings stays connected, and is pinged again after each silent interval", () => {
  const t = new TestClient();
  const { recorder } = t.stream();
  for (let n = 1; n <= 10; n++) {
    t.clock.advance(10_000);
    assert.equal(t.server.count(FrameType.ping), n);
    t.server.send(frame(FrameType.ping, Flag.ack, 0, new Uint8Array(8)));
  }
  assert.deepEqual([t.shutdownReasons.length, recorder.isEnded], [0, false]);
});

test("an idle client sends no pings and has no pending timers, and idle time does not count towards the next ping", () => {
  const t = new TestClient();
  const { call } = t.stream();
  call.cancel();
  t.clock.advance(60_000);
  assert.deepEqual([t.server.count(FrameType.ping), t.clock.pending], [0, 0]);
  // The silence while the client was idle does not count.
  t.call("a", 20_000);
  t.clock.advance(9_999);
  assert.equal(t.server.count(FrameType.ping), 0);
  t.clock.advance(1);
  assert.equal(t.server.count(FrameType.ping), 1);
});

test("when stream IDs run out, streams that have an ID finish and the rest fail as not arrived", () => {
  const clock = new ManualClock();
  const server = new RawServer();
  const shutdownReasons: Error[] = [];
  const events = { onReady: () => undefined, onActivity: () => undefined, onClosed: () => undefined };
  const connection = new ClientConnection(
    server.wire,
    { slab: new Slab(), flushScheduler: new FlushScheduler(clock) },
    { ...events, onShutdown: (reason) => shutdownReasons.push(reason) },
    MAX_STREAM_ID - 2,
  );
  clock.runImmediates();
  server.sendPreface();
  const outcomes: string[] = [];
  const consumer = (name: string): ResponseConsumer => ({
    head: () => undefined,
    received: () => undefined,
    ended: () => outcomes.push(`${name} ended`),
    failed: ({ mayHaveArrived }) => outcomes.push(`${name} failed, ${mayHaveArrived ? "may have" : "not"} arrived`),
  });
  for (const name of ["a", "b", "c"]) connection.open(Uint8Array.of(0x82), bytesOf(name), consumer(name));
  clock.runImmediates();
  assert.deepEqual(server.streamIds, [MAX_STREAM_ID - 2, MAX_STREAM_ID]);
  assert.deepEqual(outcomes, ["c failed, not arrived"]);
  assert.match(shutdownReasons[0]?.message ?? "", /ran out of stream IDs/);
  server.respond(MAX_STREAM_ID, "x");
  server.respond(MAX_STREAM_ID - 2, "x");
  assert.deepEqual(outcomes, ["c failed, not arrived", "b ended", "a ended"]);
  assert.ok(server.wire.isClosed);
});
