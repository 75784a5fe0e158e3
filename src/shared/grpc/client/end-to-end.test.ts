/** Connects the client to our own server in memory, with the bytes between them split into arbitrary chunks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { GrpcStatus } from "../../../errors.ts";
import { FlushScheduler } from "../http2/flush-scheduler.ts";
import type { Limits } from "../http2/limits.ts";
import { Slab } from "../http2/slab.ts";
import { type PipeEnd, pipe } from "../testing/pipe.ts";
import { bytesOf, TestServer } from "../testing/test-server.ts";
import type { ClientCall } from "./client-call.ts";
import { GrpcClient } from "./grpc-client.ts";
import { CallRecorder } from "./testing/test-client.ts";

class Pair {
  readonly server: TestServer;
  readonly client: GrpcClient;
  readonly end: PipeEnd;
  readonly shutdownReasons: Error[] = [];

  constructor(limits: Partial<Limits>, nextChunkSize: () => number) {
    this.server = new TestServer(limits);
    const { clock } = this.server;
    const [end, served] = pipe({ clock, nextChunkSize });
    this.end = end;
    this.client = new GrpcClient(end, {
      clock,
      context: { slab: new Slab(), flushScheduler: new FlushScheduler(clock) },
      scheme: "http",
      authority: "test:1",
      maxMessageBytes: 1 << 20,
      keepaliveTimeMs: 10_000,
      keepaliveTimeoutMs: 5_000,
      onReady: () => undefined,
      onShutdown: (reason) => this.shutdownReasons.push(reason),
    });
    this.server.grpcServer.accept(served);
    clock.runImmediates();
  }

  call(name: string, request: string, timeoutMs = 60_000): { call: ClientCall; recorder: CallRecorder } {
    const recorder = new CallRecorder();
    return { recorder, call: this.client.call(`/t.T/${name}`, bytesOf(request), timeoutMs, {}, recorder) };
  }

  stream(name: string): { call: ClientCall; recorder: CallRecorder } {
    const recorder = new CallRecorder();
    return { recorder, call: this.client.stream(`/t.T/${name}`, {}, recorder) };
  }
}

type Action =
  | { readonly type: "echo" | "fail"; readonly text: string; readonly isCancelled: boolean }
  | { readonly type: "size"; readonly bytes: number }
  | { readonly type: "stream"; readonly texts: readonly string[]; readonly pauses: boolean }
  | { readonly type: "turn" };

const messageText = fc.oneof(
  fc.string({ maxLength: 20 }),
  fc.nat(40_000).map((length) => "x".repeat(length)),
);
const action: fc.Arbitrary<Action> = fc.oneof(
  fc.record({ type: fc.constantFrom("echo" as const, "fail" as const), text: messageText, isCancelled: fc.boolean() }),
  fc.record({ type: fc.constant("size" as const), bytes: fc.nat(300_000) }),
  fc.record({
    type: fc.constant("stream" as const),
    texts: fc.array(messageText, { maxLength: 5 }),
    pauses: fc.boolean(),
  }),
  fc.record({ type: fc.constant("turn" as const) }),
);

test("every call gets its expected response, or is cancelled and receives no events", async () => {
  await fc.assert(
    fc.property(
      fc.array(action, { maxLength: 25, size: "max" }),
      fc.iterator(fc.integer({ min: 300, max: 60_000 }), { minLength: Infinity }),
      fc.integer({ min: 1, max: 8 }),
      (actions, chunkSizes, maxConcurrentStreams) => {
        const pair = new Pair({ maxConcurrentStreams }, () => chunkSizes.next().value ?? 1);
        const checks: (() => void)[] = [];
        for (const step of actions) {
          if (step.type === "turn") {
            pair.server.clock.runImmediates();
          } else if (step.type === "size") {
            const { recorder } = pair.call("Size", String(step.bytes));
            checks.push(() => assert.equal(recorder.messages[0]?.length, step.bytes, recorder.outcome));
          } else if (step.type === "stream") {
            const { call, recorder } = pair.stream("EchoBidi");
            if (step.pauses) call.pause();
            for (const text of step.texts) call.send(bytesOf(text));
            checks.push(() => {
              call.resume();
              pair.server.clock.runImmediates();
              assert.deepEqual(recorder.messages, step.texts);
              call.cancel();
            });
          } else {
            const { call, recorder } = pair.call(step.type === "echo" ? "Echo" : "Fail", step.text);
            if (step.isCancelled) call.cancel();
            const done = step.type === "echo" ? "status 0" : `status ${GrpcStatus.notFound}`;
            checks.push(() => assert.equal(recorder.outcome, step.isCancelled ? "in flight" : done));
          }
        }
        // An open stream occupies a concurrency slot until its check cancels it.
        for (const check of checks) {
          pair.server.clock.runImmediates();
          check();
        }
        pair.server.clock.runImmediates();
        assert.deepEqual([pair.shutdownReasons, pair.server.grpcServer.calls], [[], 0]);
        pair.client.close(new Error("done"));
        pair.server.clock.runImmediates();
        assert.equal(pair.server.grpcServer.connections, 0);
      },
    ),
    { numRuns: 60 },
  );
});

test("a graceful server shutdown lets accepted calls finish, and the client then closes the connection", async () => {
  const pair = new Pair({}, () => 1_000);
  const { clock, grpcServer: server, held } = pair.server;
  const { recorder } = pair.call("Hold", "a");
  clock.runImmediates();
  const closed = server.close(5_000);
  clock.runImmediates();
  assert.equal(pair.shutdownReasons.length, 1);
  held[0]?.respond(null, bytesOf("b"));
  clock.runImmediates();
  assert.deepEqual(recorder.messages, ["b"]);
  assert.ok(pair.end.isClosed);
  await closed;
});

test('a call expires on client and server at its deadline, and an abrupt server shutdown fails other calls as "may have arrived"', () => {
  const pair = new Pair({}, () => 1_000);
  const { clock } = pair.server;
  const late = pair.call("Hold", "a", 1_000);
  const interrupted = pair.call("Hold", "b", 1_001);
  clock.advance(1_000);
  assert.equal(late.recorder.outcome, "overdue, may have arrived");
  assert.equal(pair.server.cancellations, 1, "the call also ended on the server");
  void pair.server.grpcServer.close(0);
  clock.runImmediates();
  assert.equal(interrupted.recorder.outcome, "lost, may have arrived");
});
