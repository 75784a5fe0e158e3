/** Alarms, and the tasks that wake them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DAY, HOUR, MINUTE, scripted, setUp, writesIn } from "./world.ts";

function defineTimers(q, alarms = {}) {
  return q.entities.define("timer", {
    initial: () => ({ rung: [] }),
    methods: {
      set: (timer, id, delayMs, name = "ring") => timer.setAlarm(name, { id, delayMs }, id),
      clear: (timer, id) => timer.clearAlarm("ring", { id }),
      look: (timer) => timer.state.rung,
      now: (timer) => timer.now,
      fail() {
        throw new Error("no");
      },
      remove: (timer) => timer.delete(),
    },
    alarms: { ring: (timer, id) => void timer.state.rung.push(id), ...alarms },
  });
}

test("alarms run once and in order with several workers, unless they are replaced, cleared or deleted", async () => {
  const { world, run, connect } = setUp();
  const timers = defineTimers(connect().q);
  for (let worker = 0; worker < 2; worker++) defineTimers(connect().q).start();
  const [a, b] = [timers.get("a"), timers.get("b")];
  await run(Promise.all([a.set("late", 9_000), a.set("moved", 1_000), a.set("first", 2_000), a.set("cleared", 500)]));
  await run(Promise.all([a.set("moved", 5_000), a.clear("cleared"), b.set("gone", 1_000), b.remove()]));
  await world.advance(1_900);
  assert.deepEqual(await run(timers.read("a")), { rung: [] });
  await world.advance(4_000);
  assert.deepEqual(await run(timers.read("a")), { rung: ["first", "moved"] });
  await world.advance(10_000);
  assert.deepEqual(
    [await run(timers.read("a")), await run(timers.read("b"))],
    [{ rung: ["first", "moved", "late"] }, null],
  );
});

test("without a worker, the client warns, a read runs no alarm, and a call that throws still commits them", async () => {
  const { world, run, connect } = setUp();
  const [setter, caller] = [connect(), connect()];
  const timers = defineTimers(caller.q);
  await run(defineTimers(setter.q).get("a").set("x", 1_000));
  await world.advance(MINUTE);
  assert.match(setter.warnings.join(), /QUORATE_ENTITY_OVERDUE.*an alarm is overdue, and no process has called start/);
  assert.deepEqual(await run(timers.read("a")), { rung: [] });
  await assert.rejects(run(timers.get("a").fail()), /no/);
  assert.deepEqual(await run(timers.read("a")), { rung: ["x"] });
  assert.match(caller.warnings.join(), /overdue by 59 s when a call ran it/);
});

test("a client does not warn if another process has run its alarm, or if it sets one for the past", async () => {
  const { world, run, connect } = setUp();
  const { q, warnings } = connect();
  const timers = defineTimers(q);
  const worker = defineTimers(connect().q).start();
  await run(timers.get("a").set("x", 1_000));
  await world.advance(3_000);
  await run(worker.drain());
  await world.advance(MINUTE);
  await run(timers.get("a").set("past", -HOUR));
  assert.deepEqual(await run(timers.get("a").look()), ["x", "past"]);
  assert.deepEqual(warnings, []);
});

test("a call waits for a chain of due alarms, which takes several writes", async () => {
  const { world, run, connect } = setUp();
  const { q, requests } = connect();
  const tick = (entity, at) => {
    if (++entity.state.count < 300) entity.setAlarm("tick", { at: at + (entity.state.count % 2) }, at);
  };
  const { call } = scripted(q, { alarms: { tick } });
  await run(call((entity) => entity.setAlarm("tick", { delayMs: 10 }, entity.now)));
  await world.advance(1_000);
  requests.length = 0;
  assert.equal(await run(call((entity) => entity.state.count)), 300);
  assert.equal(writesIn(requests).length, 3);
});

test("an alarm that sets itself without a delay for ever fails the call", async () => {
  const { run, connect, refusal } = setUp();
  const { call } = scripted(connect().q, { alarms: { spin: (entity) => entity.setAlarm("spin", { delayMs: 0 }) } });
  await run(call((entity) => entity.setAlarm("spin", { delayMs: 0 })));
  await refusal(
    call(() => 1),
    "ALARM_FAILED",
    /keep setting times that are already due/,
  );
});

test("an alarm that throws or is missing stays due, refuses calls, and is retried without writes", async () => {
  const { world, run, connect, refusal } = setUp();
  const { q, warnings } = connect();
  let isBroken = true;
  const error = new TypeError("a bug");
  const close = (timer) => {
    timer.state.rung.push("closed");
    if (isBroken) throw error;
  };
  const timers = defineTimers(q, { close });
  timers.start();
  const a = timers.get("a");
  await run(timers.get("a", { callId: "1" }).set("x", 1_000, "close"));
  await run(Promise.all([a.set("before", 500), timers.get("erased").set("x", 1_000, "close")]));
  await world.advance(5_000);
  const versionOf = async () => (await run(q.kv.get("entity/timer//state/a"))).version;
  const version = await versionOf();
  const refused = await refusal(a.look(), "ALARM_FAILED", /"a" of "timer": look\(\).*"close".*TypeError: a bug/);
  assert.equal(refused.cause, error);
  await refusal(defineTimers(connect().q).get("a").look(), "ALARM_FAILED", /lacks the alarm.*empty function/);
  await run(timers.get("a", { callId: "1" }).set("x", 1_000, "close"));
  await run(timers.erase("erased"));
  await world.advance(3 * MINUTE);
  assert.deepEqual([await run(timers.read("a")), await versionOf()], [{ rung: ["before"] }, version]);
  assert.match(warnings.join(), /QUORATE_ENTITY_RETRYING.*a bug/);

  isBroken = false;
  // The failed task is in a long backoff, which must not delay this alarm.
  await run(a.set("after", 1_000));
  await world.advance(2_500);
  assert.deepEqual(await run(timers.read("a")), { rung: ["before", "closed", "after"] });
});

test("moving deadlines and repeated lives of a key leave few tasks", async () => {
  const { world, run, connect } = setUp();
  const { q } = connect();
  const a = defineTimers(q).get("a");
  for (let round = 0; round < 20; round++) {
    await run(a.set("expire", 30 * DAY));
    await run(a.remove());
  }
  assert.equal(await run(q.tasks.type("timer/alarms").count()), 1);
  for (let round = 0; round < 20; round++) {
    await run(a.set("idle", 10_000));
    await world.advance(100);
  }
  assert.equal(await run(q.tasks.type("timer/alarms").count()), 2);
});

test("a wake-up that an operator starts early runs no alarm, and is not lost", async () => {
  const { world, run, connect } = setUp();
  const { q } = connect();
  const timers = defineTimers(q);
  timers.start();
  await run(timers.get("a").set("x", 2 * MINUTE));
  const wakes = q.tasks.type("timer/alarms");
  const [{ id }] = await run(Array.fromAsync(wakes.list()));
  await run(wakes.handle(id).reschedule({ delayMs: 0 }));
  await world.advance(MINUTE);
  assert.deepEqual(await run(timers.read("a")), { rung: [] });
  await world.advance(MINUTE + 3_000);
  assert.deepEqual(await run(timers.read("a")), { rung: ["x"] });
});

test("the time does not go back for a small skew, and a wrong clock does not delay later alarms", async () => {
  const { world, run, connect } = setUp();
  const [own, ahead] = [connect(), connect()];
  const [timers, others] = [defineTimers(own.q), defineTimers(ahead.q)];
  const shift = (ms) => (ahead.store.clock.wallClock = () => own.store.clock.wallClock() + ms);
  timers.start();
  shift(20_000);
  const later = await run(others.get("a").now());
  assert.equal(await run(timers.get("a").now()), later);
  shift(DAY);
  await run(others.get("b").now());
  await run(timers.get("b").set("x", 1_000));
  await world.advance(3_000);
  assert.deepEqual(await run(timers.read("b")), { rung: ["x"] });
  assert.match(own.warnings.join(), /QUORATE_ENTITY_CLOCK/);
});

test("setAlarm names what is wrong", async () => {
  const { connect, refusal } = setUp();
  const { call } = scripted(connect().q, { alarms: { ring() {} } });
  for (const [name, when, message] of [
    ["ring:7", { delayMs: 1 }, /name is "ring:7"/],
    ["ring", { at: Math.min() }, /at is Infinity/],
    ["ring", { delayMs: 1.8e12 }, /give a point in time as at/],
    ["ring", { at: 1, delayMs: 1 }, /either at or delayMs/],
    ["ring", {}, /either at or delayMs/],
    ["ring", { delay: 1 }, /use delayMs/],
  ])
    await refusal(
      call((entity) => entity.setAlarm(name, when)),
      "INVALID_ARGUMENT",
      message,
    );
});

test("an outage while an alarm's task is admitted is not a failure of the alarm", async () => {
  const { world, run, connect } = setUp();
  const { q, store } = connect();
  const jobs = q.tasks.type("job", { maxLength: 5 });
  const ring = (timer) => {
    if (outages-- > 0) store.faults.refuse(20_000);
    timer.submit(jobs, timer.state.rung.push("x"));
  };
  let outages = 1;
  await run(defineTimers(connect().q).get("a").set("x", 1_000));
  await world.advance(2_000);
  const seen = defineTimers(q, { ring }).get("a", { timeoutMs: MINUTE }).look();
  assert.deepEqual([await run(seen), await run(jobs.count())], [["x"], 1]);
});

test("a cancelled wake-up does not hold back alarms for more than an hour", async () => {
  const { world, run, connect } = setUp();
  const { q } = connect();
  const timers = defineTimers(q);
  await run(timers.get("a").set("x", 1_000));
  const wakes = q.tasks.type("timer/alarms");
  const [{ id }] = await run(Array.fromAsync(wakes.list()));
  await run(wakes.handle(id).cancel());
  const later = connect();
  later.store.clock.wallClock = () => q.store.clock.wallClock() + HOUR + MINUTE;
  defineTimers(later.q).start();
  await run(defineTimers(later.q).get("a").set("y", 1_000));
  await world.advance(3_000);
  assert.deepEqual(await run(timers.read("a")), { rung: ["x", "y"] });
});
