import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { Kv } from "../kv/kv.ts";
import { Election } from "./election.ts";
import { RankedElection } from "./ranked-election.ts";
import { Outcome, Participants } from "./testing/participants.ts";

function setUp() {
  const world = new Participants();
  const kv = Kv.on(world.client().store);
  return { world, ...world.join(), evict: ({ key }) => world.runUntil(kv.delete(key)) };
}

for (const [kind, open, candidacy] of [
  ["an election", (source) => new Election(source, "e"), "me"],
  ["a ranked election", (source) => new RankedElection(source, "e"), { number: 1 }],
] as const) {
  test(`in ${kind}, a leader whose key is deleted stops, and leads again after its successor`, async () => {
    const { world, source, evict } = setUp();
    const leaders = new Map();
    const reasons: string[] = [];
    const candidate = (name, from) =>
      open(from).keepLeading(async (leadership, signal) => {
        leaders.set(name, leadership);
        await once(signal, "abort");
        reasons.push(signal.reason.code);
        leaders.delete(name);
      }, candidacy);
    void candidate("a", source);
    await world.advance(100);
    void candidate("b", world.join().source);
    for (const [deposed, successor] of ["ab", "ba"]) {
      await world.advance(500);
      await evict(leaders.get(deposed));
      await world.advance(10);
      assert.deepEqual([...leaders.keys()], [successor]);
    }
    assert.deepEqual(reasons, ["EVICTED", "EVICTED"]);
  });

  test(`in ${kind}, a deposed leader's resignation leaves its successor alone`, async () => {
    const { world, source, evict } = setUp();
    const deposed = await world.runUntil(open(source).campaign(candidacy));
    await evict(deposed);
    await world.advance(10);
    const successor = await world.runUntil(open(source).campaign(candidacy));
    await world.runUntil(deposed.resign());
    await world.advance(30_000);
    assert.deepEqual([deposed.signal.reason.code, successor.held], ["EVICTED", true]);
  });
}

test("run() rejects with EVICTED, or with SESSION_LOST if the whole lease was revoked", async () => {
  for (const code of ["EVICTED", "SESSION_LOST"]) {
    const { world, source, store, evict } = setUp();
    const { promise: elected, resolve } = Promise.withResolvers();
    const running = new Outcome(
      new Election(source, "e").run((leadership) => (resolve(leadership), once(leadership.signal, "abort"))),
    );
    const leadership = await world.runUntil(elected);
    await (code === "EVICTED" ? evict(leadership) : world.runUntil(store.revokeLease(leadership.session.id)));
    await world.advance(10);
    assert.equal(running.code, code);
  }
});

test("a new value, an outage and a compaction do not end a leadership, and a deletion during them does", async () => {
  const world = new Participants();
  const { source, store } = world.join(60_000);
  const leadership = await world.runUntil(new Election(source, "e").campaign("a"));
  await world.runUntil(leadership.proclaim("b"));
  const kv = Kv.on(world.client().store);
  for (const isDeleted of [false, true]) {
    store.faults.refuse(3_000);
    await world.runUntil(isDeleted ? kv.delete(leadership.key) : kv.put("other", ""));
    await world.runUntil(kv.put("other", ""));
    world.server.compact();
    await world.advance(10_000);
    assert.equal(leadership.held, !isDeleted);
  }
});

test("a denied watch gives a warning and does not end the leadership, and a deletion is still noticed", async (t) => {
  const { world, source, store, evict } = setUp();
  const warnings = t.mock.method(process, "emitWarning", () => undefined);
  const watch = t.mock.method(store, "watch", () => {
    throw new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied");
  });
  const leadership = await world.runUntil(new Election(source, "denied").campaign());
  await world.advance(60_000);
  assert.ok(leadership.held);
  assert.ok(watch.mock.callCount() <= 31, `${watch.mock.callCount()} watches`);
  assert.deepEqual(
    warnings.mock.calls.map((call) => call.arguments[1].code),
    ["QUORATE_KEY_NOT_WATCHED"],
  );
  await evict(leadership);
  await world.advance(2_100);
  assert.equal(leadership.signal.reason?.code, "EVICTED");
});
