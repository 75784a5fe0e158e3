import assert from "node:assert/strict";
import { test } from "node:test";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { ManualClock } from "../../../shared/grpc/testing/manual-clock.ts";
import { Transfers } from "./transfers.ts";

function fixture() {
  const clock = new ManualClock();
  const transfers = new Transfers(clock);
  const request = (admission = new OperationContext(clock).callOptions()) =>
    Object.assign(
      OperationContext.forRequest(clock, { timeoutMs: 5_000 }, () => undefined),
      { admission },
    );
  /** Receives data for `receivingS` seconds, and ends after `endS` or at the timeout. Returns the seconds that it took. */
  const send = (ctx, { bytes = 0, receivingS = 0, endS = 1_000 }) => {
    let receive;
    const onData = (listener) => {
      receive = listener;
      return () => undefined;
    };
    const end = transfers.follow({ onData }, [Buffer.alloc(bytes)], ctx);
    let seconds = 0;
    while (seconds < endS && !ctx.isDone) {
      clock.advance(1_000);
      if (++seconds <= receivingS) receive(10_000);
    }
    end();
    return seconds;
  };
  return { transfers, request, send };
}

test("an internal timeout counts from the last data, and a caller's from the start", () => {
  const { transfers, request, send } = fixture();
  for (const options of [{}, { timeoutMs: 5_000 }]) assert.equal(send(request(options), { receivingS: 100 }), 5);
  assert.deepEqual([send(request(), {}), transfers.hasLongResponses], [5, false]);
  assert.deepEqual([send(request(), { receivingS: 100 }), transfers.hasLongResponses], [105, true]);
});

test("a request whose response keeps breaking off times out", () => {
  const { request, send } = fixture();
  const ctx = request();
  assert.deepEqual(
    [1, 2, 3].map(() => send(ctx, { receivingS: 20, endS: 20 })),
    [20, 20, 5],
  );
});

test("uploads get more time after each timeout, until one is quick", () => {
  const { request, send } = fixture();
  const bytes = 1 << 20;
  assert.deepEqual(
    [1, 2, 3].map(() => send(request(), { bytes })),
    [5, 15, 35],
  );
  assert.deepEqual([send(request(), { bytes: 100 }), send(request({}), { bytes })], [5, 5]);
  send(request(), { bytes, endS: 0 });
  assert.equal(send(request(), { bytes }), 5);
});
