/** The metrics and spans of `partitions.call()` and `run()`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { createMonitor } from "../../../src/integrations/monitoring/index.ts";
import { addClient } from "../../jobs/program.ts";
import { assertChildren, inRequest, registerSdk } from "./sdk.ts";

/** A call that waits 2 s for an owner, is refused once, and then waits about 3 s for its key. */
async function callOnce({ q, sleep }, name) {
  const rooms = q.partitions(name, { count: 1 });
  await assert.rejects(rooms.run("secret", assert.fail), { code: "NOT_OWNER" });
  const call = rooms.call("secret", async (_, { number }) => {
    if (number > 1) return rooms.run("secret", () => sleep(1_000));
    await sleep(100);
    void rooms.run("secret", () => sleep(3_000));
    return new Response(null, { status: 421 });
  });
  await sleep(2_000);
  void rooms.own(() => undefined);
  await call;
  return rooms;
}

test("calls, repetitions and waits have metrics", async () => {
  const world = new MemoryWorld();
  const client = addClient(world);
  const monitor = createMonitor(client.q);
  const rooms = await world.runUntil(callOnce(client, "measured"));
  await assert.rejects(
    world.runUntil(rooms.call("a", () => Promise.reject(new RangeError("failed")), { idempotent: true })),
  );
  const samples = (await world.runUntil(monitor.metrics()))
    .split("\n")
    .filter((line) => /^quorate_partitions_(call|run)_\w+_(sum|count|total)\{/.test(line))
    .map((line) => line.replaceAll("quorate_partitions_", ""))
    .map((line) => line.replace(/name="measured",?/, "").replace(/ .*/, (value) => ` ${Math.round(Number(value))}`));
  assert.deepEqual(samples.sort(), [
    'call_duration_seconds_count{error_type="RangeError"} 1',
    "call_duration_seconds_count{} 1",
    'call_duration_seconds_sum{error_type="RangeError"} 0',
    "call_duration_seconds_sum{} 6",
    'call_repetitions_total{reason="error"} 2',
    'call_repetitions_total{reason="not_owner"} 1',
    'call_repetitions_total{reason="replaced"} 0',
    'call_repetitions_total{reason="unreachable"} 0',
    "call_wait_duration_seconds_count{} 1",
    "call_wait_duration_seconds_sum{} 2",
    "run_duration_seconds_count{} 2",
    "run_duration_seconds_sum{} 4",
    'run_wait_duration_seconds_count{error_type="NOT_OWNER"} 1',
    "run_wait_duration_seconds_count{} 2",
    'run_wait_duration_seconds_sum{error_type="NOT_OWNER"} 0',
    "run_wait_duration_seconds_sum{} 3",
  ]);
});

test("calls and waits have spans in the caller's trace, which omit the key", async (t) => {
  const sdk = registerSdk(t);
  const world = new MemoryWorld();
  const client = addClient(world);
  await world.runUntil(inRequest(() => callOnce(client, "traced")));
  const [route, [refused, ...runs]] = [sdk.span("route traced"), sdk.spans("run traced")];
  assertChildren(sdk.span("request"), [route, refused], 2);
  assertChildren(route, [sdk.span("wait traced"), ...runs], 3);
  assert.deepEqual(route.attributes, { "quorate.partitions.name": "traced", "quorate.partitions.partition": 0 });
  assert.deepEqual(
    route.events.map(({ name, attributes }) => [name, attributes]),
    [["quorate.partitions.repetition", { "quorate.partitions.reason": "not_owner", "quorate.attempt": 2 }]],
  );
  assert.deepEqual(refused.attributes, { ...route.attributes, "error.type": "NOT_OWNER" });
  assert.deepEqual(
    runs.flatMap(({ events }) => events.map(({ name }) => name)),
    ["quorate.partitions.start", "quorate.partitions.start"],
  );
});

test("a process reports its partitions, its waiting calls and its oldest callback, also in an outage", async () => {
  const world = new MemoryWorld();
  const [{ q, store, sleep }, other] = [addClient(world), addClient(world)];
  const [rooms, stop, hung] = [q.partitions("load", { count: 4 }), new AbortController(), Promise.withResolvers()];
  const monitor = createMonitor(q);
  const read = async () => {
    const text = await monitor.metrics();
    const sampleOf = (name) => new RegExp(`^quorate_partitions_${name}\\{.*"load"\\} (.*)$`, "m").exec(text)[1];
    return ["owned", "run_waiting", "run_oldest_age_seconds"].map((name) => Math.round(Number(sampleOf(name))));
  };
  const scenario = async () => {
    assert.deepEqual(await read(), [0, 0, 0]);
    const owning = rooms.own(() => undefined, { signal: stop.signal });
    await sleep(1_000);
    for (const key of ["a", "a", "a", "b", "b"]) void rooms.run(key, () => hung.promise);
    await sleep(7_000);
    void rooms.run("c", () => hung.promise);
    assert.deepEqual(await read(), [4, 3, 7]);
    hung.resolve();
    void other.q.partitions("load", { count: 4 }).own(() => undefined);
    await sleep(1_000);
    assert.deepEqual(await read(), [2, 0, 0]);
    stop.abort();
    await owning;
    store.faults.refuse(60_000);
    assert.deepEqual(await read(), [0, 0, 0]);
  };
  await world.runUntil(scenario());
});
