/** Tests `step.pipe`, and readers that do not follow their stream. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { addClient } from "../jobs/program.ts";
import { setUp } from "./fixture.ts";
import { killAtWrite, onWrite } from "./store-faults.ts";

const valuesOf = (handle, options = {}) =>
  Array.fromAsync(handle.stream("out", { follow: false, ...options }), ({ value }) => value);

/** Submits a task whose only step pipes what `source` yields. */
async function piping(source, options = {}) {
  const { world, q, run } = setUp();
  const worker = addClient(world);
  const type = worker.q.tasks.define(
    "chat",
    (_, task) => task.step("reply", (step) => step.pipe("out", source(worker.sleep, step)), options),
    { attempts: 1 },
  );
  type.start().on("failed", () => undefined);
  return { world, run, worker, handle: await run(q.tasks.type("chat").submit(null)) };
}

test("the first part is appended at once, and later ones are joined for 100 ms", async () => {
  const { run, handle } = await piping(async function* (sleep) {
    for (const part of "abcdefghi") {
      yield part;
      await sleep(30);
    }
  });
  assert.equal(await run(handle.result()), "abcdefghi");
  assert.deepEqual(await run(valuesOf(handle)), ["a", "bcd", "efg", "hi"]);
});

test("a part is appended although its source stalls, and an empty source appends nothing", async () => {
  const stalled = await piping(async function* (sleep) {
    yield* ["", "a", "b"];
    await sleep(60_000);
  });
  await stalled.world.advance(2_000);
  assert.deepEqual(await stalled.run(valuesOf(stalled.handle)), ["a", "b"]);
  const { run, handle } = await piping(() => ReadableStream.from([]));
  assert.deepEqual([await run(handle.result()), await run(valuesOf(handle))], ["", []]);
});

test("no entry ends inside a surrogate pair, wherever the parts end", async () => {
  const parts = ["\ud83d", "\ude00a\ud83d", "\ude00", `x${"😀".repeat(20_000)}`, "\u0001".repeat(100_000)];
  const { run, handle } = await piping(async function* (sleep) {
    for (const part of parts) yield await sleep(500).then(() => part);
  });
  assert.equal(await run(handle.result()), parts.join(""));
  const values = await run(valuesOf(handle));
  assert.equal(values.join(""), parts.join(""));
  assert.deepEqual(values.slice(0, 2), ["😀a", "😀"]);
  assert.ok(values.every((value) => value.isWellFormed()));
});

test("a text that ends with half a pair is stored whole", async () => {
  const { run, handle } = await piping(() => ReadableStream.from(["a\ud83d"]));
  assert.deepEqual([await run(handle.result()), await run(valuesOf(handle))], ["a\ud83d", ["a", "\ud83d"]]);
});

test("a source that outruns the store waits for it, and the text is returned only once it is stored", async () => {
  let read = 0;
  const { world, run, worker, handle } = await piping(async function* (sleep) {
    await sleep(1_000);
    for (; read < 200; read++) yield "x".repeat(1_000);
  });
  const { promise, resolve } = Promise.withResolvers<void>();
  onWrite(worker.store, (writes) => (writes.some(({ value }) => value?.includes("xxx")) ? promise : undefined));
  await world.advance(2_000);
  assert.equal(read, 17);
  resolve();
  assert.equal((await run(handle.result())).length, 200_000);
  assert.equal((await run(valuesOf(handle))).join("").length, 200_000);
});

test("if the source throws, its text is stored first, and the retry has another execution", async () => {
  const source = async function* (_, { attempt }) {
    yield* ["a", "b"];
    if (attempt === 1) throw new Error("cut");
  };
  const { run, handle } = await piping(source, { attempts: 2 });
  assert.equal(await run(handle.result()), "ab");
  const executions = Map.groupBy(await run(Array.fromAsync(handle.stream("out"))), ({ source }) => source.execution);
  assert.deepEqual(
    Array.from(executions.values(), (entries) => entries.map(({ value }) => value).join("")),
    ["ab", "ab"],
  );
});

for (const reaction of ["ends quietly", "hangs", "continues"]) {
  test(`after a cancellation, pipe rejects if its source ${reaction}, and a cleanup reads what readers saw`, async () => {
    const { world, q, run } = setUp();
    const { sleep } = addClient(world);
    const seen = { rejection: null, saved: "", isClosed: false };
    async function* source(signal) {
      try {
        for (; !signal.aborted || reaction === "continues"; await sleep(30)) yield "x";
        if (reaction === "hangs") await new Promise(() => undefined);
      } finally {
        seen.isClosed = true;
      }
    }
    const type = q.tasks.define("chat", async (_, task) => {
      task.onCancel("save", async () => void (seen.saved = (await valuesOf(type.handle(task.id))).join("")));
      await task.step("reply", ({ pipe, signal }) =>
        pipe("out", source(signal)).catch((error) => Promise.reject((seen.rejection = error))),
      );
    });
    type.start();
    const handle = await run(type.submit(null));
    await world.advance(1_000);
    await run(handle.cancel());
    let shown = "";
    const follow = async () => {
      for await (const { value } of handle.stream("out")) shown += value;
    };
    await assert.rejects(run(follow()), { code: "TASK_CANCELLED" });
    await world.advance(1_000);
    assert.ok(shown.length > 10);
    assert.deepEqual([seen.saved, (await run(valuesOf(handle))).join("")], [shown, shown]);
    assert.deepEqual([seen.rejection.code, seen.isClosed], ["TASK_CANCELLED", reaction !== "hangs"]);
    assert.notEqual((await run(handle.step("reply")))?.state, "done");
  });
}

const STALLED = {
  "a web stream": (onCancel) => new ReadableStream({ start: (stream) => stream.enqueue("a"), cancel: onCancel }),
  "a Node stream": (onCancel) =>
    new Readable({ read: () => undefined, destroy: (error, done) => (onCancel(), done(error)) }),
  "an iterator": (onCancel) => ({
    [Symbol.asyncIterator]: () => ({ next: () => new Promise(() => undefined), return: onCancel }),
  }),
};

for (const [kind, stalled] of Object.entries(STALLED)) {
  test(`a step's timeout cancels ${kind} that stalls`, async (t) => {
    const onCancel = t.mock.fn();
    const { run, handle } = await piping(() => stalled(onCancel), { timeoutMs: 3_000, attempts: 2 });
    await assert.rejects(run(handle.result()), /3000 ms/);
    assert.equal(onCancel.mock.callCount(), 2);
  });
}

test("a stream that has ended is unlocked, and not cancelled", async (t) => {
  const cancel = t.mock.fn();
  const stream = new ReadableStream({ start: (parts) => (parts.enqueue("a"), parts.close()), cancel });
  const { run, handle } = await piping(() => stream);
  assert.deepEqual([await run(handle.result()), stream.locked, cancel.mock.callCount()], ["a", false, 0]);
});

test("a full stream fails the task, closes the source, and keeps its entries", async () => {
  let isClosed = false;
  const { run, handle } = await piping(async function* () {
    try {
      for (;;) yield "\u0001".repeat(16_384);
    } finally {
      isClosed = true;
    }
  });
  await assert.rejects(run(handle.result()), /streams would have \d+ entries.*continueWith/);
  assert.equal((await run(handle.stream("out", { after: 0, follow: false }).next())).value.offset, 1);
  assert.ok(isClosed);
});

test("anything but an async iterable of strings is refused", async () => {
  for (const [parts, message] of [
    [Promise.resolve("text"), /step\.pipe: parts is .*; give an async iterable of strings/],
    [ReadableStream.from([new Uint8Array(1)]), /step\.pipe: a part is .*TextDecoderStream/],
  ]) {
    const { run, handle } = await piping(() => parts);
    await assert.rejects(run(handle.result()), message);
  }
});

test("the last execution's entries are the result, whichever write the worker crashes at", async () => {
  const handler = (_, task) => task.step("reply", ({ pipe }) => pipe("out", ReadableStream.from(["a", "b", "c"])));
  let repeats = 0;
  for (let at = 0, isKilled = true; isKilled; at++) {
    const { world, q, run } = setUp();
    const handle = await run(q.tasks.type("chat").submit(null));
    const victim = addClient(world);
    const killed = killAtWrite(victim, at);
    victim.q.tasks.type("chat").work(handler);
    isKilled = (await run(Promise.race([killed, handle.result()]))) === "killed";
    q.tasks.type("chat").work(handler);
    const entries = await run(Array.fromAsync(handle.stream("out")));
    const kept = entries.filter(({ source }) => source.execution === entries.at(-1).source.execution);
    assert.deepEqual([kept.map(({ value }) => value).join(""), await run(handle.result())], ["abc", "abc"]);
    repeats += entries.length - kept.length;
  }
  assert.ok(repeats > 0);
});

test("follow: false ends at the entry that was last at the first read, in every state of the task", async () => {
  const { world, q, run } = setUp();
  const type = q.tasks.define("feed", async (_, task) => {
    // More than one page.
    await task.step("first", ({ append }) => Promise.all(Array.from({ length: 300 }, (_, n) => append("out", n))));
    await task.append("out", await task.receive("next"));
    await task.step("last", () => Promise.reject(new Error("broken")), { attempts: 1 });
  });
  const handle = await run(type.submit(null));
  assert.deepEqual(await run(valuesOf(handle)), []);
  type.start().on("failed", () => undefined);
  await world.advance(2_000);
  const reader = handle.stream("out", { follow: false });
  assert.equal((await run(reader.next())).value.offset, 1);
  await run(handle.send("next", "late"));
  await assert.rejects(run(handle.result()), /broken/);
  assert.equal((await run(Array.fromAsync(reader))).at(-1).offset, 300);
  assert.deepEqual(await run(valuesOf(handle, { after: 299 })), [299, "late"]);
  assert.deepEqual(await run(valuesOf(handle, { after: 301 })), []);
  await assert.rejects(run(valuesOf(handle, { after: 302 })), /ends at 301/);
  await assert.rejects(run(valuesOf(handle, { follow: "no" })), /follow.*true or false/);
  await assert.rejects(run(valuesOf(type.handle("unknown"))), { code: "TASK_UNKNOWN" });
});
