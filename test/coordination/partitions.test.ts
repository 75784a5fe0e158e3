/** `q.partitions()` on an in-memory store, in virtual time. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { Participants } from "../../src/client/coordination/testing/participants.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";

process.removeAllListeners("warning");
const ignore = () => undefined;
const untilAborted = ({ signal }) => once(signal, "abort");

class Fleet extends Participants {
  /** Each start of a handler. */
  runs = [];
  warnings = [];
  count = 8;

  connect() {
    const client = this.client();
    const warn = (...entry) => void this.warnings.push(JSON.stringify(entry));
    const q = new Quorate(client.store, { logger: { debug: ignore, info: ignore, error: ignore, warn } });
    const sleep = (ms) => new Promise((resolve) => void client.store.clock.after(ms, resolve));
    return { ...client, q, sleep, rooms: q.partitions("rooms", { count: this.count }) };
  }

  async start(value, handler = untilAborted, options = {}) {
    const client = this.connect();
    const stop = new AbortController();
    const run = (owned) => {
      this.runs.push({ ...owned, value });
      return handler(owned, client);
    };
    const ended = client.rooms.own(run, { value, signal: stop.signal, ...options });
    await this.advance(100);
    return { ...client, stop, ended };
  }

  get shares() {
    const live = this.runs.filter(({ signal }) => !signal.aborted);
    return [...Map.groupBy(live, ({ value }) => value).values()].map(({ length }) => length).sort((a, b) => a - b);
  }

  warned(code) {
    return this.warnings.filter((warning) => warning.includes(code));
  }
}

test("shares differ by at most one, and a join or a leave moves only what that needs", async () => {
  const fleet = Object.assign(new Fleet(), { count: 64 });
  const moves = [];
  const processes = [];
  for (const name of "abcde") {
    const before = fleet.runs.length;
    processes.push(await fleet.start(name));
    moves.push(fleet.runs.length - before);
  }
  assert.deepEqual(
    [moves, fleet.shares],
    [
      [64, 32, 21, 16, 12],
      [12, 13, 13, 13, 13],
    ],
  );
  const before = fleet.runs.length;
  processes[0].stop.abort();
  await fleet.advance(100);
  assert.deepEqual([fleet.runs.length - before, fleet.shares], [13, [16, 16, 16, 16]]);
});

for (const event of ["join", "stop", "close"]) {
  test(`after a ${event}, the handlers save concurrently, and their successors read that`, async () => {
    const fleet = new Fleet();
    const loaded = [];
    const first = await fleet.start("a", async (owned, { q, sleep }) => {
      await untilAborted(owned);
      await sleep(1_000);
      await q.guard(owned.hold).put(`state/${owned.partition}`, "saved");
    });
    if (event === "stop") first.stop.abort();
    if (event === "close") void first.q.close();
    await fleet.start("b", async ({ partition }, { q }) => loaded.push((await q.kv.get(`state/${partition}`))?.value));
    await fleet.advance(1_000);
    assert.deepEqual(loaded, Array(event === "join" ? 4 : 8).fill("saved"));
    assert.deepEqual(fleet.warnings, []);
    if (event !== "join") await fleet.runUntil(first.ended);
  });
}

test("a handler that ignores its signal is reported and fenced after handOverMs", async () => {
  const fleet = new Fleet();
  const { q } = await fleet.start("a", () => new Promise(ignore), { handOverMs: 2_000 });
  await fleet.start("b");
  const { hold, signal } = fleet.runs.find((run) => run.signal.aborted);
  await fleet.advance(1_800);
  assert.deepEqual([fleet.shares, hold.held, signal.reason.code], [[4], true, "HANDED_OVER"]);
  await fleet.advance(200);
  assert.deepEqual([fleet.shares, fleet.warned("QUORATE_HOLDER_STILL_RUNNING").length], [[4, 4], 4]);
  await assert.rejects(fleet.runUntil(q.guard(hold).put("late", "")), { code: "RELEASED" });
});

test("a handler that throws starts again with backoff, and one that returns keeps its partition", async () => {
  const fleet = new Fleet();
  await fleet.start("a", ({ partition }) => assert.notEqual(partition, 3, "broken room"));
  await fleet.advance(60_000);
  const failed = fleet.runs.filter(({ partition }) => partition === 3);
  assert.ok(failed.length >= 8 && failed.length <= 12, `${failed.length} runs`);
  assert.ok(failed.every(({ signal, hold }) => signal.aborted && hold.held));
  assert.equal(fleet.warned("broken room").length, failed.length);
  assert.deepEqual([fleet.shares, fleet.runs.length], [[7], 7 + failed.length]);
});

test("a failed save is reported, and an error that only reports the abort is not", async () => {
  const fleet = new Fleet();
  const { stop, ended } = await fleet.start("a", async (owned) => {
    await untilAborted(owned);
    throw owned.partition === 0 ? new Error("disk full") : owned.signal.reason;
  });
  stop.abort();
  await fleet.runUntil(ended);
  assert.equal(fleet.warnings.length, 1);
  assert.match(fleet.warnings[0], /may not have saved.*disk full/);
});

test("processes that stop together leave no key, whatever the time between their stops", async () => {
  for (let gapMs = 0; gapMs < 4; gapMs += 0.25) {
    const fleet = new Fleet();
    for (const { stop, ended, process } of [await fleet.start("a"), await fleet.start("b"), await fleet.start("c")]) {
      stop.abort();
      void ended.then(() => process.kill());
      await fleet.advance(gapMs);
    }
    await fleet.advance(100);
    assert.deepEqual(fleet.keys("partitions/"), ["partitions/rooms//count"]);
  }
});

for (const [fault, inject] of Object.entries({
  "an outage": (_, { store }) => store.faults.refuse(30_000),
  "a revoked lease": (fleet) => fleet.server.expire(fleet.runs[0].hold.session.id),
  "the deletion of its locks": (_, { q }) => q.kv.delete({ prefix: "partitions/rooms//owner/" }),
  "the deletion of its membership": (_, { q }) => q.kv.delete({ prefix: "partitions/rooms//member/" }),
  "a release by its handlers": (fleet) => fleet.runs.map(({ hold }) => hold.release()),
})) {
  test(`own() stops its handlers and starts them again after ${fault}`, async () => {
    const fleet = new Fleet();
    void inject(fleet, await fleet.start("a"));
    await fleet.advance(40_000);
    assert.deepEqual([fleet.runs.length, fleet.shares], [16, [8]]);
    assert.ok(fleet.runs.slice(0, 8).every(({ hold }) => !hold.held && hold.fence < fleet.runs[8].hold.fence));
  });
}

test("in a full store, a process keeps its partitions, warns, and claims the free ones later", async (t) => {
  const fleet = new Fleet();
  const [first, second] = [await fleet.start("a"), await fleet.start("b")];
  const full = new QuorateError("NO_SPACE", GrpcStatus.resourceExhausted, "full", { retryable: false });
  const txn = t.mock.method(first.store, "txn", () => Promise.reject(full));
  second.stop.abort();
  await fleet.advance(5_000);
  assert.deepEqual([fleet.shares, fleet.warned("cannot claim").length], [[4], 1]);
  txn.mock.restore();
  await fleet.advance(1_100);
  assert.deepEqual(fleet.shares, [8]);
});

test("own() resolves if its client closes during an outage, before or after it has joined", async () => {
  const fleet = new Fleet();
  for (const { q, store, rooms, ended } of [fleet.connect(), await fleet.start("a")]) {
    store.faults.refuse(3_600_000);
    const owning = ended ?? rooms.own(untilAborted);
    await fleet.advance(1_000);
    await fleet.runUntil(Promise.all([q.close(), owning]));
  }
  assert.deepEqual([fleet.runs.length, fleet.shares], [8, []]);
});

test("ownerOf() follows the owners without a request, also through a new handle", async (t) => {
  const fleet = new Fleet();
  const { q, store, rooms } = fleet.connect();
  const ownerOf = () => fleet.runUntil(q.partitions("rooms", { count: 8 }).ownerOf("room-7"));
  assert.equal(await ownerOf(), null);
  for (const method of ["range", "txn", "watch"]) t.mock.method(store, method, () => assert.fail(method));
  const { stop } = await fleet.start("http://café 1");
  const { partition, hold } = fleet.runs.find((run) => run.partition === rooms.partitionOf("room-7"));
  assert.deepEqual(await ownerOf(), { partition, value: "http://café 1", fence: hold.fence });
  stop.abort();
  await fleet.advance(100);
  assert.equal(await ownerOf(), null);
});

test("partitionOf() is MurmurHash3 with seed 0, modulo the count", () => {
  const rooms = new Fleet().connect().q.partitions("rooms", { count: 1_000 });
  assert.equal(rooms.partitionOf("hello"), 0x248bfa47 % 1_000);
  assert.equal(rooms.partitionOf("é"), rooms.partitionOf(Uint8Array.of(0xc3, 0xa9)));
});

test("another count is a mismatch, and the limits are checked", async () => {
  const fleet = new Fleet();
  const { q, rooms } = await fleet.start("a");
  const other = q.partitions("rooms", { count: 9 });
  for (const call of [() => other.own(ignore), () => other.ownerOf("a")]) {
    await assert.rejects(fleet.runUntil(call()), { code: "MISMATCH", message: /the count 8, not 9/ });
  }
  for (const options of [undefined, {}, { count: 0 }, { count: 1.5 }, { count: 4_097 }]) {
    assert.throws(() => q.partitions("rooms", options), { code: "INVALID_ARGUMENT", message: /count/ });
  }
  await assert.rejects(rooms.own(ignore, { value: "é".repeat(257) }), /at most 512 bytes/);
});

test("ownerOf() stores no count, and reports a mismatch once an owner has stored another", async () => {
  const fleet = new Fleet();
  const rooms = fleet.connect().q.partitions("rooms", { count: 9 });
  assert.deepEqual([await fleet.runUntil(rooms.ownerOf("a")), fleet.keys()], [null, []]);
  await fleet.start("a");
  await assert.rejects(rooms.ownerOf("a"), { code: "MISMATCH" });
});

test("own() stops its handlers and rejects if the stored count is replaced", async () => {
  const fleet = new Fleet();
  const { q, ended } = await fleet.start("a");
  void q.kv.put("partitions/rooms//count", "16");
  await assert.rejects(fleet.runUntil(ended), { code: "MISMATCH", message: /the count 16, not 8/ });
  assert.deepEqual([fleet.shares, fleet.keys("partitions/")], [[], ["partitions/rooms//count"]]);
});

test("handlers that fail together cause ten warnings in 30 s, which hide no other kind", async () => {
  const fleet = Object.assign(new Fleet(), { count: 16 });
  await fleet.start("a", async ({ partition, hold }, { sleep }) => {
    if (partition > 0) throw new Error("database down");
    await sleep(20_000);
    await hold.release();
  });
  await fleet.advance(29_000);
  const counts = ["database down", "are omitted", "released its hold"].map((text) => fleet.warned(text).length);
  assert.deepEqual(counts, [10, 1, 1]);
  await fleet.advance(30_000);
  assert.equal(fleet.warned("database down").length, 20);
});

test("own() names the prefixes that a role lacks", async (t) => {
  const fleet = new Fleet();
  const { store, rooms } = fleet.connect();
  const denied = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied");
  t.mock.method(store, "txn", () => Promise.reject(denied));
  const expected = { code: "PERMISSION_DENIED", message: /"partitions\/rooms\/\/" and "session\/"/ };
  await assert.rejects(fleet.runUntil(rooms.own(ignore)), expected);
});

test("an expiry that the watch shows before the session's timer fires is not reported as an eviction", async (t) => {
  const fleet = new Fleet();
  const { clock } = (await fleet.start("a")).store;
  const now = clock.now.bind(clock);
  t.mock.method(clock, "now", () => now() + 60_000);
  fleet.server.expire(fleet.runs[0].hold.session.id);
  await fleet.advance(1_000);
  assert.deepEqual(
    [fleet.runs[0].signal.reason.code, fleet.warned("deleted by"), fleet.shares],
    ["SESSION_LOST", [], [8]],
  );
});
