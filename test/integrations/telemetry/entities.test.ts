/** The metrics and spans of entities. The metrics belong to the process, so each test has its own type. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { MINUTE, setUp } from "../../entities/world.ts";
import { assertChildren, inRequest, registerSdk } from "./sdk.ts";

function define(q, name) {
  const type = q.entities.define(name, {
    initial: () => ({ count: 0 }),
    methods: {
      add: (entity) => ++entity.state.count,
      fail: (entity) => assert.fail(entity.key),
      arm: (entity, alarm, at) => entity.setAlarm(alarm, at === undefined ? { delayMs: 1_000 } : { at }),
      send: (entity, method) => void entity.send(type, "other")[method](),
    },
    alarms: { ring: () => undefined, broken: () => assert.fail() },
  });
  return type;
}

/** Returns the rounded values, by their names and labels, without the type's. */
async function scrape({ run }, monitor, name) {
  const lines = (await run(monitor.metrics())).matchAll(/^quorate_entity_(\S+) (\S+)$/gm);
  const label = `quorate_entity_type="${name}"`;
  return Object.fromEntries(
    [...lines]
      .filter(([, series]) => series.includes(label))
      .map(([, series, value]) => [series.replace(label, "").replace(/quorate_entity_|(?<=\{),|,(?=\})/g, ""), value])
      .map(([series, value]) => [series.replace(",,", ","), Math.round(Number(value))]),
  );
}

test("calls, their waits, batches and conflicts have metrics", async () => {
  const fixture = setUp();
  const { run, connect } = fixture;
  const [{ q }, other] = [connect(), connect()];
  const monitor = createMonitor(q);
  const counter = define(q, "measured").get("k");
  await run(Promise.all([counter.add(), counter.add(), counter.add()]));
  await run(define(other.q, "measured").get("k").add());
  assert.equal(await run(counter.add()), 5);
  await assert.rejects(run(counter.fail()));
  const found = await scrape(fixture, monitor, "measured");
  assert.equal(found['call_duration_seconds_count{method="add"}'], 5);
  assert.equal(found['call_duration_seconds_count{method="fail",error_type="AssertionError"}'], 1);
  assert.equal(found['wait_duration_seconds_count{reason="queue"}'], 6);
  assert.deepEqual([found["write_calls_count{}"], found["write_calls_sum{}"]], [3, 5]);
  assert.equal(found["conflicts_total{}"], 1);
});

test("a pause for another client's claim is a wait", async () => {
  const fixture = setUp();
  const { q } = fixture.connect();
  const monitor = createMonitor(q);
  await fixture.run(q.kv.put("entity/claimed//claim/k", "another"));
  await fixture.run(define(q, "claimed").get("k").add());
  assert.ok((await scrape(fixture, monitor, "claimed"))['wait_duration_seconds_count{reason="claim"}'] > 0);
});

test("overdue alarms, their lateness, retries and failed messages have metrics", async () => {
  const fixture = setUp();
  const { world, run, connect } = fixture;
  const { q } = connect();
  const [monitor, type] = [createMonitor(q), define(q, "late")];
  await run(type.get("k").arm("ring"));
  await world.advance(2 * MINUTE + 1_000);
  const overdue = 'overdue_seconds{work="alarms",quorate_task_type="late/alarms"}';
  assert.equal((await scrape(fixture, monitor, "late"))[overdue], 120);
  const worker = type.start();
  // An alarm that is set for a time in the past is late only from then on.
  await run(type.get("past").arm("ring", Date.UTC(2000, 0)));
  await run(type.get("k2").arm("broken"));
  await run(type.get("k3").send("fail"));
  await world.advance(10_000);
  const found = await scrape(fixture, monitor, "late");
  assert.equal(found[overdue], 0);
  assert.deepEqual([found["alarm_lateness_seconds_count{}"], found["alarm_lateness_seconds_sum{}"]], [2, 120]);
  assert.ok(found['retries_total{work="alarms"}'] >= 2);
  assert.deepEqual([found['retries_total{work="sends"}'], found["messages_failed_total{}"]], [0, 1]);
  await run(worker.drain());
});

test("a call has a span in its caller's trace, which omits the key", async (t) => {
  const sdk = registerSdk(t);
  const { run, connect } = setUp();
  const [own, other] = [connect(), connect()].map(({ q }) => define(q, "traced").get("secret"));
  await run(own.add());
  await run(other.add());
  await run(inRequest(() => own.send("add").then(() => assert.rejects(own.fail(), /secret/))));
  const [send, fail] = [sdk.span("send traced"), sdk.span("fail traced")];
  assertChildren(sdk.span("request"), [send, fail], 2);
  assertChildren(send, sdk.spans("submit traced/sends").slice(-1), 1);
  assert.deepEqual(
    send.events.map(({ name }) => name),
    ["quorate.entity.conflict"],
  );
  assert.deepEqual(
    [fail.status, fail.events, fail.attributes],
    [
      { code: 2 },
      [],
      { "quorate.entity.type": "traced", "quorate.entity.method": "fail", "error.type": "AssertionError" },
    ],
  );
});
