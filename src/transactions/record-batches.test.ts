import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { nodeClock } from "../shared/node/clock.ts";
import { RecordBatches } from "./record-batches.ts";

function setUp() {
  const writes: (PromiseWithResolvers<boolean[]> & { names: string[]; signal: AbortSignal | undefined })[] = [];
  const batches = new RecordBatches(nodeClock, 1, (batch, { signal }) => {
    const write = Promise.withResolvers<boolean[]>();
    writes.push({ ...write, names: batch.map(({ transaction }) => transaction), signal });
    return write.promise;
  });
  const replace = (transaction: string, signal = new AbortController().signal) =>
    batches.replace({ transaction, expected: null, next: "x" }, { signal, timeoutMs: Number.POSITIVE_INFINITY });
  return { writes, replace };
}

test("queued writes share a request, but two writes to the same record are sent in separate requests", async () => {
  const { writes, replace } = setUp();
  const results = ["a", "b", "b", "c"].map((name) => replace(name));
  for (const response of [[true], [false, true], [true]]) {
    writes.at(-1)?.resolve(response);
    await setImmediate();
  }
  assert.deepEqual(
    writes.map(({ names }) => names),
    [["a"], ["b", "c"], ["b"]],
  );
  assert.deepEqual(await Promise.all(results), [true, false, true, true]);
});

test("a batched request is aborted only if every write in the batch has been cancelled", async () => {
  const { writes, replace } = setUp();
  const [early, late] = [new AbortController(), new AbortController()];
  const cancelled = [replace("sent", early.signal), replace("queued", early.signal), replace("b", late.signal)].map(
    (result) => assert.rejects(result, { code: "ABORTED" }),
  );
  const notCancelled = replace("c");
  early.abort();
  await setImmediate();
  assert.equal(writes[0]?.signal?.aborted, true);
  writes[0]?.reject(new Error("cancelled"));
  await setImmediate();
  late.abort();
  await Promise.all(cancelled);
  assert.deepEqual(writes[1]?.names, ["b", "c"]);
  assert.equal(writes[1]?.signal?.aborted, false);
  writes[1]?.resolve([true, true]);
  assert.equal(await notCancelled, true);
});
