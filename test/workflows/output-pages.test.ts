/** Readers of outputs that span several chunks of an archive, or several pages of an open task. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { OperationContext } from "../../src/client/context/operation-context.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { CHUNK_BYTES } from "../../src/work/storage/chunks.ts";
import { ArchiveReader } from "../../src/work/tasks/store/steps/archive-reader.ts";
import { setUp } from "./fixture.ts";

const VALUES = Array.from({ length: 30 }, (_, n) => `${n} é`.padEnd(n % 10 < 8 ? 10 : 200_000));
const valuesOf = (entries) => Array.fromAsync(entries, ({ value }) => value);

async function taskThatIs(state) {
  const { q, run, world, store } = setUp();
  const handler = async (_, task) => {
    await task.step("large", () => "x".repeat(600_000));
    task.log("a line");
    for (const [n, value] of VALUES.entries()) await Promise.all([task.append("b", value), task.append("a", n)]);
    await task.publish("ready", true);
    if ((await task.receive("end")) === "failed") throw new Error("no paper");
  };
  const type = q.tasks.define("feed", handler, { attempts: 1 });
  type.start().on("failed", () => undefined);
  const handle = await run(type.submit(null));
  await run(handle.published("ready", { until: true }));
  await run(handle.send(["done", "failed"].includes(state) ? "end" : "other", state, { id: "m" }));
  if (state === "cancelled") await run(handle.cancel());
  await world.advance(2_000);
  assert.equal((await run(handle.status())).state, state);
  const compact = async () => {
    await run(q.kv.put("later", ""));
    world.server.compact();
  };
  return { handle, run, store, compact };
}

for (const state of ["waiting", "done", "failed", "cancelled"]) {
  test(`all outputs of a ${state} task can be read, across compactions`, async () => {
    const { handle, run, compact } = await taskThatIs(state);
    for (const after of [0, 9, 29]) {
      const stream = handle.stream("b", { after });
      for (const value of VALUES.slice(after)) {
        assert.equal((await run(stream.next())).value.value, value);
        await compact();
      }
      await stream.return();
    }
    assert.deepEqual(await run(Promise.all([handle.published("ready"), handle.published("no")])), [true, undefined]);
    assert.equal((await run(handle.logs())).lines[0].message, "a line");
    assert.deepEqual(await run(handle.send("end", 0, { id: "m" })), { duplicate: true });
  });
}

test("a reader outlasts the removal of its task until a compaction, and then gets an error", async () => {
  const { handle, run, compact } = await taskThatIs("done");
  const [fast, slow] = [handle.stream("b"), handle.stream("b")];
  await run(Promise.all([fast.next(), slow.next()]));
  await run(handle.remove());
  assert.deepEqual(await run(valuesOf(fast)), VALUES.slice(1));
  await compact();
  await assert.rejects(run(valuesOf(slow)), { code: "TASK_UNKNOWN" });
});

test("a reader of an archive outlasts an outage, and the reader whose reads it shares", async (t) => {
  const { handle, run, store } = await taskThatIs("done");
  const [leaving, range] = [new AbortController(), store.range.bind(store)];
  let failures = 0;
  t.mock.method(store, "range", async (request, options) => {
    if (failures-- > 0) throw new QuorateError("NO_LEADER", GrpcStatus.unavailable, "no leader");
    if (request.revision > 0 && request.key.endsWith("0002")) leaving.abort();
    return await range(request, options);
  });
  const left = assert.rejects(handle.stream("b", { signal: leaving.signal }).next(), { code: "ABORTED" });
  const stream = handle.stream("b");
  await run(Promise.all([left, stream.next()]));
  failures = 3;
  assert.deepEqual(await run(valuesOf(stream)), VALUES.slice(1));
});

test("an item is found wherever a chunk ends, and in any order", async () => {
  const { q, run, store } = setUp();
  using ctx = new OperationContext(store.clock);
  for (let short = 8; short < 40; short++) {
    const items = Object.entries({
      "p/z": "x".repeat(CHUNK_BYTES - short),
      "p/b": "p/c 1 abcdef",
      "p/a": "",
      "p/y": "end",
    });
    const packed = items.map(([path, value]) => `${path} ${value.length} ${value}`).join("");
    await run(q.kv.put("chunk/0000", packed.slice(0, CHUNK_BYTES)));
    await run(q.kv.put("chunk/0001", packed.slice(CHUNK_BYTES)));
    using archive = new ArchiveReader(store, {
      id: "a",
      prefix: "chunk/",
      bytes: packed.length,
      finishedAt: 1,
      readAt: 0,
    });
    for (const [path, value] of items) assert.equal(await run(archive.get(path, ctx)), value);
    assert.equal(await run(archive.get("p/c", ctx)), undefined);
  }
});
