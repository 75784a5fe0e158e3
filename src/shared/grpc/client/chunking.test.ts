import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { ErrorCode, FrameType, frame, Setting, settingsFrame, windowUpdateFrame } from "../http2/frames.ts";
import { prefixed, Script } from "../testing/raw-client.ts";
import { HEAD } from "./testing/raw-server.ts";
import { type TestCall, TestClient } from "./testing/test-client.ts";

function concat(pieces: readonly Uint8Array[]): Uint8Array {
  return Uint8Array.from(pieces.flatMap((piece) => [...piece]));
}

/** Returns the server's bytes for a connection that uses most frame types and kinds of response. */
function conversation(): Uint8Array {
  const s = new Script();
  const end = { endStream: true };
  const ok = [["grpc-status", "0"]] as const;
  return concat([
    s.headers(1, [[":status", "103"]]),
    s.headers(1, HEAD, { padding: 9, pieces: 3 }),
    s.headers(3, HEAD),
    s.data(1, prefixed("hello").subarray(0, 3)),
    s.data(3, concat([prefixed("a"), prefixed("bc"), prefixed("def").subarray(0, 6)]), false, 3),
    frame(FrameType.ping, 0, 0, Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8)),
    s.data(1, prefixed("hello").subarray(3)),
    s.data(3, prefixed("def").subarray(6)),
    s.headers(5, [...HEAD, ["grpc-status", "5"], ["grpc-message", "not%20there"]], end),
    s.reset(7, ErrorCode.refusedStream),
    s.headers(1, ok, end),
    windowUpdateFrame(0, 50),
    settingsFrame([[Setting.initialWindowSize, 1_000]]),
    s.headers(9, HEAD),
    s.data(9, prefixed("x".repeat(300))),
    s.headers(9, ok, end),
    frame(99, 1, 2, Uint8Array.of(1)),
    s.headers(
      3,
      [
        ["grpc-status", "14"],
        ["grpc-message", "bye"],
      ],
      end,
    ),
  ]);
}

/** Returns a client that has started the calls that `conversation` responds to. */
function startCalls(): { t: TestClient; calls: TestCall[] } {
  const t = new TestClient();
  const calls = [t.call("1"), t.stream(), t.call("5"), t.call("7"), t.call("9"), t.call("11")];
  const [, stream] = calls;
  if (stream !== undefined) t.send(stream.call, "m");
  return { t, calls };
}

function play(chunks: readonly Uint8Array[]): unknown {
  const { t, calls } = startCalls();
  for (const chunk of chunks) t.server.wire.receive(chunk);
  t.clock.runImmediates();
  const framesSent = t.server.frames.filter(({ type }) => type !== FrameType.windowUpdate).length;
  return {
    calls: calls.map(({ recorder }) => [recorder.outcome, recorder.text, recorder.messages]),
    shutdownReasons: t.shutdownReasons,
    framesSent,
  };
}

const BYTES = conversation();
const EXPECTED = play([BYTES]) as { readonly calls: readonly (readonly unknown[])[] };

test("the scripted responses produce the expected outcomes", () => {
  assert.deepEqual(EXPECTED.calls, [
    ["status 0", "", ["hello"]],
    ["status 14", "bye", ["a", "bc", "def"]],
    ["status 5", "not there", []],
    ["lost, not arrived", "", []],
    ["status 0", "", ["x".repeat(300)]],
    ["in flight", "", []],
  ]);
});

test("the outcomes are the same wherever the input is split", () => {
  for (let at = 0; at <= BYTES.length; at++) {
    assert.deepEqual(play([BYTES.slice(0, at), BYTES.slice(at)]), EXPECTED, `input split at byte ${at}`);
  }
  assert.deepEqual(play(Array.from(BYTES, (byte) => Uint8Array.of(byte))), EXPECTED);
});

test("the outcomes are the same when the input arrives in random chunks", async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(BYTES.length), { maxLength: 30, size: "max" }), (cuts) => {
      const sorted = [0, ...cuts.sort((a, b) => a - b), BYTES.length];
      const chunks = sorted.slice(1).map((end, n) => BYTES.slice(sorted[n], end));
      assert.deepEqual(play(chunks), EXPECTED);
    }),
    { numRuns: 200 },
  );
});

/**
 * Asserts that after this input every call ends exactly once and no timer leaks, once the connection closes or all
 * timeouts have elapsed.
 */
function assertSurvives(chunks: readonly Uint8Array[], endsBy: "the wire" | "time"): void {
  const { t, calls } = startCalls();
  for (const chunk of chunks) t.server.wire.receive(chunk);
  t.clock.runImmediates();
  if (endsBy === "the wire") t.server.wire.destroy();
  else t.clock.advance(60_000);
  for (const { recorder } of calls) assert.ok(recorder.isEnded);
  t.clock.advance(60_000);
  assert.deepEqual([t.busy.at(-1), t.clock.pending], [false, 0]);
  // The connection may stay open if the server ended each call individually.
  assert.ok(t.shutdownReasons.length === 1 || (t.shutdownReasons.length === 0 && endsBy === "time"));
}

const endCause = fc.constantFrom("the wire" as const, "time" as const);

test("every call ends after the server sends random bytes", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.uint8Array({ maxLength: 100, size: "max" }), { maxLength: 10, size: "max" }),
      endCause,
      assertSurvives,
    ),
    { numRuns: 300 },
  );
});

test("every call ends after the server sends random frames", async () => {
  const anyFrame = fc
    .tuple(fc.nat(10), fc.nat(255), fc.constantFrom(0, 1, 3, 5, 2), fc.uint8Array({ maxLength: 40 }))
    .map(([type, flags, stream, payload]) => frame(type, flags, stream, payload));
  await fc.assert(fc.property(fc.array(anyFrame, { maxLength: 30, size: "max" }), endCause, assertSurvives), {
    numRuns: 500,
  });
});

test("every call ends after input with changed, dropped or duplicated bytes", async () => {
  const at = fc.nat(BYTES.length - 1);
  const mutation = fc.oneof(
    fc.tuple(fc.constant("change" as const), at, fc.nat(255)),
    fc.tuple(fc.constant("drop" as const), at, fc.nat(20)),
    fc.tuple(fc.constant("double" as const), at, fc.nat(60)),
  );
  await fc.assert(
    fc.property(fc.array(mutation, { minLength: 1, maxLength: 4 }), at, endCause, (mutations, cut, endsBy) => {
      let bytes = [...BYTES];
      for (const [kind, where, value] of mutations) {
        if (kind === "change") bytes[where % bytes.length] = value;
        else if (kind === "drop") bytes.splice(where % bytes.length, value);
        else bytes = [...bytes.slice(0, where + value), ...bytes.slice(where)];
      }
      const whole = Uint8Array.from(bytes);
      assertSurvives([whole.subarray(0, cut), whole.subarray(cut)], endsBy);
    }),
    { numRuns: 500 },
  );
});
