/** `partitions.run()` on an in-memory store, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Outcome } from "../../src/client/coordination/testing/participants.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { Fleet, ignore, TTL_MS, untilAborted } from "./partition-fleet.ts";

process.removeAllListeners("warning");
const forever = () => new Promise(ignore);

/** One owner of a single partition. By default, its handler saves when its signal aborts, and notes the time. */
async function startOwner(options = {}) {
  const fleet = Object.assign(new Fleet(), { count: 1 });
  const events = [];
  const handler = async (owned, { q, store }) => {
    await untilAborted(owned);
    events.push({ abortedAt: store.clock.now() });
    await q.kv.put("saved", "", { lock: owned.hold });
  };
  const owner = await fleet.start("a", { handler, ...options });
  const handle = (count = 1) => owner.q.partitions("rooms", { count });
  return { fleet, owner, events, handle, rooms: handle(), now: () => owner.store.clock.now() };
}

test("the callbacks of a key run one at a time and in order, among all handles and forms of the key", async () => {
  const { fleet, owner, handle } = await startOwner();
  const events = [];
  const run = (key, name) =>
    handle().run(key, async () => {
      events.push(`${name} starts`);
      await owner.sleep(name === "other" ? 5 : 10);
      events.push(`${name} ends`);
      return name;
    });
  const calls = [run("7", "first"), run(7, "second"), run("é", "other"), run(Uint8Array.of(0x37), "third")];
  assert.deepEqual(await fleet.runUntil(Promise.all(calls)), ["first", "second", "other", "third"]);
  assert.equal(
    events.join(", "),
    "first starts, other starts, other ends, first ends, second starts, second ends, third starts, third ends",
  );
});

test("a callback gets the handler's object, and only in the owner", async () => {
  let given;
  const { fleet, rooms, handle } = await startOwner({ handler: (owned) => void (given = owned) });
  assert.equal(await rooms.run("a", (owned) => owned === given), true);
  const other = fleet.connect().q.partitions("rooms", { count: 1 });
  await assert.rejects(other.run("a", assert.fail), { code: "NOT_OWNER", retryable: true });
  const key = ["a", "b", "c", "d"].find((each) => handle(2).partitionOf(each) === 0);
  await assert.rejects(handle(2).run(key, assert.fail), { code: "MISMATCH" });
  await assert.rejects(rooms.run("a"), { code: "INVALID_ARGUMENT", message: /partitions\.run.*work/ });
});

test("the options limit the wait, and not the callback", async () => {
  const { fleet, owner, rooms } = await startOwner();
  const abort = new AbortController();
  const calls = [
    rooms.run("a", () => owner.sleep(1_000).then(() => "done"), { timeoutMs: 0, signal: abort.signal }),
    rooms.run("a", assert.fail, { timeoutMs: 100 }),
    rooms.run("a", assert.fail, { signal: abort.signal }),
    rooms.run("b", assert.fail, { signal: AbortSignal.abort() }),
  ].map((call) => new Outcome(call));
  abort.abort();
  await fleet.advance(2_000);
  assert.deepEqual(
    calls.map(({ value, code }) => value ?? code),
    ["done", "TIMEOUT", "ABORTED", "ABORTED"],
  );
});

test("a key refuses calls at once while 1,000 wait for it", async () => {
  const { fleet, rooms } = await startOwner();
  const first = Promise.withResolvers();
  const calls = [rooms.run("a", () => first.promise)];
  while (calls.length <= 1_000) calls.push(rooms.run("a", ignore));
  await assert.rejects(rooms.run("a", assert.fail), { code: "QUEUE_FULL", message: /1000 calls already wait/ });
  assert.equal(await rooms.run("b", () => "ran"), "ran");
  first.resolve();
  await fleet.runUntil(Promise.all(calls));
  assert.equal(await rooms.run("a", () => "ran"), "ran");
});

test("NOT_OWNER from inside a callback does not claim that the callback has not run", async () => {
  const { owner, rooms } = await startOwner();
  const nested = () => owner.q.partitions("other", { count: 1 }).run("a", ignore);
  await assert.rejects(rooms.run("a", nested), { code: "FAILED_PRECONDITION", message: /never await run\(\) or call/ });
});

test("a handover refuses waiting calls at once, and tells the handler to save after the running ones", async () => {
  const { fleet, owner, events, rooms, now } = await startOwner();
  const startedAt = now();
  const running = new Outcome(rooms.run("a", ({ hold }) => owner.sleep(3_000).then(() => hold.held)));
  const waiting = new Outcome(rooms.run("a", assert.fail));
  owner.stop.abort();
  const late = new Outcome(rooms.run("b", assert.fail));
  await fleet.advance(1);
  assert.deepEqual([waiting.code, late.code, events], ["NOT_OWNER", "NOT_OWNER", []]);
  await fleet.runUntil(owner.ended);
  assert.deepEqual([running.value, events], [true, [{ abortedAt: startedAt + 3_000 }]]);
  assert.deepEqual([fleet.keys("saved"), fleet.warnings], [["saved"], []]);
});

test("without a running callback, the handler's signal aborts synchronously", async () => {
  const { fleet, owner, rooms } = await startOwner();
  await rooms.run("a", ignore);
  owner.stop.abort();
  assert.equal(fleet.runs[0].signal.aborted, true);
});

test("a callback that hangs delays a handover by twice handOverMs, is fenced, and still blocks its key", async () => {
  const { fleet, owner, rooms, now } = await startOwner({ handOverMs: 1_000 });
  const [startedAt, resumed] = [now(), Promise.withResolvers()];
  const hung = new Outcome(
    rooms.run("a", ({ hold }) => resumed.promise.then(() => owner.q.kv.put("late", "", { lock: hold }))),
  );
  owner.stop.abort();
  await fleet.runUntil(owner.ended);
  assert.equal(Math.floor((now() - startedAt) / 100), 20);
  assert.equal(fleet.warned("QUORATE_HOLDER_STILL_RUNNING partitions.own: a callback of run()").length, 1);

  void rooms.own(ignore);
  await fleet.advance(1_000);
  const next = new Outcome(rooms.run("a", () => "ran"));
  await fleet.advance(1_000);
  assert.equal(next.pending, true);
  resumed.resolve();
  await fleet.advance(100);
  assert.deepEqual([hung.code, next.value, fleet.keys("late")], ["FENCED", "ran", []]);
});

for (const [when, options, stoppedMs, expectedMs] of [
  ["closes", {}, 0, 1_000],
  ["closes during a handover", {}, 500, 1_500],
  ["closes with a short timeout", { timeoutMs: 1_000 }, 0, 250],
] as const) {
  test(`the handler can save when the client ${when}, although a callback is running`, async () => {
    const { fleet, owner, events, rooms, now } = await startOwner();
    const startedAt = now();
    void rooms.run("a", untilAborted);
    if (stoppedMs > 0) owner.stop.abort();
    await fleet.advance(stoppedMs);
    await fleet.runUntil(owner.q.close(options));
    assert.deepEqual([events, fleet.keys("saved")], [[{ abortedAt: startedAt + expectedMs }], ["saved"]]);
  });
}

for (const isStopping of [false, true]) {
  test(`a lost session aborts the signal without waiting for callbacks${isStopping ? ", also in a handover" : ""}`, async () => {
    const { fleet, owner, rooms } = await startOwner({ handOverMs: 10 * TTL_MS });
    void rooms.run("a", forever);
    if (isStopping) owner.stop.abort();
    const [{ hold, signal }] = fleet.runs;
    owner.store.faults.refuse(2 * TTL_MS);
    await fleet.runUntil(untilAborted(hold));
    await fleet.advance(0);
    assert.equal(signal.aborted, true);
  });
}

test("a process that resumes after its TTL starts no callback", async () => {
  const { fleet, owner, rooms } = await startOwner();
  owner.process.pause();
  await fleet.advance(2 * TTL_MS);
  await assert.rejects(rooms.run("a", assert.fail), { code: "NOT_OWNER" });
});

test("a handler that has thrown starts again only after the callbacks of its previous run", async () => {
  const failure = Promise.withResolvers();
  let starts = 0;
  const { fleet, owner, rooms } = await startOwner({ handler: () => (starts++ === 0 ? failure.promise : undefined) });
  void rooms.run("a", () => owner.sleep(2_000));
  failure.reject(new Error("injected by the test"));
  await fleet.advance(1_900);
  await assert.rejects(rooms.run("b", assert.fail), { code: "NOT_OWNER" });
  assert.equal(starts, 1);
  await fleet.advance(200);
  assert.equal(await rooms.run("b", () => starts), 2);
});

test("a timeout gives the number of waiting calls and the age of the running one", async () => {
  const { fleet, rooms } = await startOwner();
  for (let calls = 0; calls < 500; calls++) rooms.run("a", forever).catch(ignore);
  await fleet.advance(5_000);
  await assert.rejects(fleet.runUntil(rooms.run("a", assert.fail, { timeoutMs: 100 })), {
    code: "TIMEOUT",
    retryable: true,
    message: /timed out after 100 ms .* has run for 51\d\d ms \(waiting calls: 500, with this one\)/,
  });
  const inner = new QuorateError("TIMEOUT", GrpcStatus.deadlineExceeded, "of another call");
  const isInner = (error) => error === inner;
  await assert.rejects(rooms.run("a", assert.fail, { signal: AbortSignal.abort(inner) }), isInner);
  await assert.rejects(
    rooms.run("b", () => Promise.reject(inner), { timeoutMs: 100 }),
    isInner,
  );
});

test("a callback that blocks its key for 30 s warns once, even if no further call arrives", async () => {
  const { fleet, rooms } = await startOwner();
  for (const key of ["alone", "é", "é", "é"]) rooms.run(key, forever).catch(ignore);
  await fleet.advance(29_000);
  assert.deepEqual(fleet.warned("KEY_BLOCKED"), []);
  await fleet.advance(120_000);
  assert.equal(fleet.warned("KEY_BLOCKED").length, 1);
  assert.match(fleet.warnings[0], /the key "é" in partition 0 of partitions "rooms" .* 3000\d ms \(waiting calls: 2\)/);
  rooms.run("alone", forever).catch(ignore);
  await fleet.advance(10);
  assert.equal(fleet.warned('the key "alone"').length, 1);
});

test("an overloaded key warns, but neither a long batch nor callbacks of 20 s do", async () => {
  const { fleet, owner, rooms } = await startOwner();
  const batch = (key, length, ms) => Array.from({ length }, () => rooms.run(key, () => owner.sleep(ms)));
  await fleet.runUntil(Promise.all([...batch("batch", 50, 1_000), ...batch("slow", 3, 20_000)]));
  assert.deepEqual(fleet.warned("KEY_BLOCKED"), []);
  for (let seconds = 0; seconds < 90; seconds++) {
    void batch("busy", 2, 1_000);
    await fleet.advance(1_000);
  }
  assert.equal(fleet.warned('the key "busy"').length, 1);
});
