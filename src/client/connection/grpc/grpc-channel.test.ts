import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "../../../shared/grpc/client/testing/test-client.ts";
import { ErrorCode } from "../../../shared/grpc/http2/frames.ts";
import type { Method } from "../../../shared/wire/methods.ts";
import { CallFailure, type OutboundStream } from "../channel.ts";
import { GrpcChannel } from "./grpc-channel.ts";

const utf8 = {
  encode: (text: string) => new TextEncoder().encode(text),
  decode: (bytes: Uint8Array) => new TextDecoder().decode(bytes),
};
const method: Method<string, string> = { path: "/t.T/Any", repeatable: true, ...utf8 };
const CALL_OPTIONS = { timeoutMs: 1_000 };

class RecordedStream {
  readonly stream: OutboundStream<string>;
  readonly replies: string[] = [];
  readonly ends: (CallFailure | null)[] = [];
  /** Called with each reply. */
  onReply: () => void = () => undefined;

  constructor(channel: GrpcChannel, decode = utf8.decode) {
    this.stream = channel.open(
      { ...method, decode },
      {
        reply: (text) => {
          this.replies.push(text);
          this.onReply();
        },
        ended: (error) => this.ends.push(error),
      },
    );
    assert.equal(this.ends.length, 0, "ended must not be called before open returns");
  }
}

function createChannel(): { t: TestClient; createChannel: GrpcChannel; lost: Error[] } {
  const lost: Error[] = [];
  const t = new TestClient();
  const grpcChannel = new GrpcChannel({ endpoint: "here:1", client: t.client, maxRequestBytes: 100, clock: t.clock });
  t.onShutdown = () => grpcChannel.lose(t.shutdownReasons[0] ?? new Error("no shutdown reason was recorded"));
  grpcChannel.onLost((reason) => lost.push(reason));
  return { t, createChannel: grpcChannel, lost };
}

function isFailure(mayHaveArrived: boolean, message: RegExp): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof CallFailure);
    assert.match(error.message, message);
    assert.equal(error.mayHaveArrived, mayHaveArrived, error.message);
    return true;
  };
}

test("GOAWAY reports the channel as lost immediately, but accepted calls get their responses even after close", async () => {
  const { t, createChannel: channel, lost } = createChannel();
  const [accepted, late] = [channel.call(method, "a", CALL_OPTIONS), channel.call(method, "b", CALL_OPTIONS)];
  const watch = new RecordedStream(channel);
  watch.stream.send("w");
  t.clock.runImmediates();
  // Close the channel when it is lost, as a store does.
  channel.onLost((reason) => {
    lost.push(reason);
    channel.close();
  });
  t.server.goAway(1);
  assert.equal(lost.length, 1);
  await assert.rejects(late, isFailure(false, /here:1: the server is closing the connection/));
  await assert.rejects(
    channel.call(method, "c", CALL_OPTIONS),
    isFailure(false, /the server is closing the connection/),
  );
  t.server.respond(1, "done");
  assert.equal(await accepted, "done");
  assert.deepEqual(
    watch.ends.map((end) => end?.mayHaveArrived),
    [false],
  );
  assert.ok(t.server.wire.isClosed);
});

test("after GOAWAY, close() ends a stream that the server had accepted, so that the stream does not keep the connection open", async () => {
  const { t, createChannel: channel } = createChannel();
  const watch = new RecordedStream(channel);
  watch.stream.send("w");
  t.clock.runImmediates();
  channel.onLost(() => channel.close());
  t.server.goAway(1);
  assert.deepEqual(
    watch.ends.map((end) => [end?.code, end?.mayHaveArrived]),
    [["UNAVAILABLE", true]],
  );
  t.clock.runImmediates();
  assert.ok(t.server.wire.isClosed);
});

test("close() fails all calls and streams of a connected channel without calling the onLost handler", async () => {
  const { t, createChannel: channel, lost } = createChannel();
  const sent = channel.call(method, "a", CALL_OPTIONS);
  t.clock.runImmediates();
  const unsent = channel.call(method, "b", CALL_OPTIONS);
  const watch = new RecordedStream(channel);
  channel.close();
  await assert.rejects(sent, isFailure(true, /closed/));
  await assert.rejects(unsent, isFailure(false, /closed/));
  assert.deepEqual([watch.ends.length, lost.length], [1, 0]);
  const late = new RecordedStream(channel);
  t.clock.runImmediates();
  assert.deepEqual(
    late.ends.map((end) => end?.mayHaveArrived),
    [false],
  );
});

test("an onLost handler registered after the connection was lost is still called", () => {
  const { t, createChannel: channel, lost } = createChannel();
  t.server.wire.destroy();
  assert.equal(lost.length, 1);
  channel.onLost((reason) => lost.push(reason));
  t.clock.runImmediates();
  assert.equal(lost.length, 2);
});

test("a paused stream buffers its responses and its end, and delivers them in order on resume", () => {
  const { t, createChannel: channel } = createChannel();
  const { stream, replies, ends } = new RecordedStream(channel);
  t.clock.runImmediates();
  t.server.head(1);
  t.server.message(1, "a");
  stream.pause();
  t.server.message(1, "b");
  t.server.message(1, "c");
  t.server.trailers(1);
  assert.deepEqual([replies, ends], [["a"], []]);
  stream.resume();
  assert.deepEqual([replies, ends], [["a", "b", "c"], [null]]);
});

test("the reply handler can pause or cancel its stream", () => {
  const { t, createChannel: channel } = createChannel();
  const opened = new RecordedStream(channel);
  t.clock.runImmediates();
  t.server.head(1);
  opened.stream.pause();
  for (const text of ["a", "b", "c"]) t.server.message(1, text);
  opened.onReply = () => opened.stream.pause();
  opened.stream.resume();
  assert.deepEqual(opened.replies, ["a"]);
  opened.onReply = () => opened.stream.cancel();
  opened.stream.resume();
  t.clock.runImmediates();
  assert.deepEqual([opened.replies, opened.ends], [["a", "b"], []]);
  assert.equal(t.server.request(1).reset, ErrorCode.cancel);
});

test("a malformed response ends the stream with MALFORMED_RESPONSE", () => {
  const { t, createChannel: channel } = createChannel();
  const { ends } = new RecordedStream(channel, () => assert.fail("a malformed response must not be delivered"));
  t.clock.runImmediates();
  t.server.head(1);
  t.server.message(1, "a");
  t.clock.runImmediates();
  assert.deepEqual(
    ends.map((end) => end?.code),
    ["MALFORMED_RESPONSE"],
  );
  assert.equal(t.server.request(1).reset, ErrorCode.cancel);
});

test("a request with invalid metadata or over the size limit fails without being sent", async () => {
  const { t, createChannel: channel } = createChannel();
  const metadata = { authorization: "a\nb" };
  await assert.rejects(channel.call(method, "a", { ...CALL_OPTIONS, metadata }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(channel.call(method, "x".repeat(101), CALL_OPTIONS), isFailure(false, /maxRequestBytes, 100/));
  const ends: (CallFailure | null)[] = [];
  channel.open(method, { reply: () => undefined, ended: (error) => ends.push(error) }, metadata);
  assert.equal(ends.length, 0);
  t.clock.runImmediates();
  assert.deepEqual(
    ends.map((end) => [end?.code, end?.mayHaveArrived]),
    [["INVALID_ARGUMENT", false]],
  );
  assert.deepEqual(t.server.streamIds, []);
});

test("aborting a signal cancels a pending call, but not a completed one", async () => {
  const { t, createChannel: channel } = createChannel();
  const controller = new AbortController();
  const call = channel.call(method, "a", { ...CALL_OPTIONS, signal: controller.signal });
  t.clock.runImmediates();
  const other = channel.call(method, "b", { ...CALL_OPTIONS, signal: controller.signal });
  t.clock.runImmediates();
  t.server.respond(3, "b!");
  assert.equal(await other, "b!");
  controller.abort();
  await assert.rejects(call, { code: "CANCELLED", mayHaveArrived: true });
  t.clock.runImmediates();
  assert.equal(t.server.request(1).reset, ErrorCode.cancel);
  assert.equal(t.server.request(3).reset, null);
});
