import assert from "node:assert/strict";
import { test } from "node:test";
import { DiagnosticsRecorder } from "../connection/testing/diagnostics-recorder.ts";
import { MemoryWorld } from "../connection/testing/memory-world.ts";
import { Session } from "../session/session.ts";
import { Mutex } from "./mutex.ts";

async function setUp(listener: DiagnosticsRecorder) {
  const world = new MemoryWorld();
  const client = world.client();
  const store = Object.assign(client.store, { diagnostics: listener.diagnostics });
  const session = await world.runUntil(Session.open(store, { ttlMs: 6_000 }));
  return { world, store, session, mutex: new Mutex(session, "a", { session }) };
}

test("acquiring and releasing a lock publishes diagnostics messages with its fencing token", async () => {
  const listener = new DiagnosticsRecorder();
  const { world, store, session, mutex } = await setUp(listener);
  const lock = await world.runUntil(mutex.acquire());
  await world.runUntil(lock.release());
  await world.runUntil(session.close());
  assert.deepEqual(listener.names, [
    "quorate:session:opened",
    "quorate:hold:acquired",
    "quorate:hold:released",
    "quorate:session:closed",
  ]);
  const { fence, key } = lock;
  const expected = { store, what: 'lock "a"', key, fence, lease: session.id };
  assert.deepEqual(listener.on("quorate:hold:acquired"), [{ ...expected, error: null }]);
  assert.equal(listener.on("quorate:hold:released")[0]?.error?.code, "RELEASED");
});

test("a lock is reported as lost when its session is lost, and as released when its session is closed", async () => {
  for (const [event, expected] of [
    ["lost", "SESSION_LOST"],
    ["released", "SESSION_CLOSED"],
  ] as const) {
    const listener = new DiagnosticsRecorder();
    const { world, store, session, mutex } = await setUp(listener);
    const lock = await world.runUntil(mutex.acquire());
    if (event === "lost") store.faults.refuse(20_000);
    else await world.runUntil(session.close());
    await world.advance(10_000);
    assert.equal(lock.held, false);
    const [message, ...more] = listener.on(`quorate:hold:${event}`);
    assert.equal(message?.error?.code, expected);
    assert.deepEqual(more, []);
    const [end] = listener.on(event === "lost" ? "quorate:session:lost" : "quorate:session:closed");
    assert.equal(end?.error?.code, expected);
    assert.equal(listener.names.filter((name) => name.startsWith("quorate:hold:")).length, 2);
  }
});

test("nothing is published on channels without subscribers", async () => {
  const listener = new DiagnosticsRecorder("quorate:hold:acquired", "quorate:hold:released", "quorate:session:opened");
  const { world, mutex } = await setUp(listener);
  await world.runUntil((await world.runUntil(mutex.acquire())).release());
  assert.deepEqual(listener.names, []);
});
