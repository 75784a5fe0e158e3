import assert from "node:assert/strict";
import { test } from "node:test";
import { StartupQueue } from "./startup-queue.ts";

const PUT = "/etcdserverpb.KV/Put";

function starting(timeoutMs = 100) {
  const state = { now: 0, progress: () => {} };
  const startup = { stage: "replaying", allows: () => false, onProgress: (listener) => (state.progress = listener) };
  const clock = { now: () => state.now };
  const queue = new StartupQueue({ startup, view: { hasLeader: false }, clock, timeoutMs, maxBytes: 10 });
  const outcomes = [];
  const add = (name, { path = PUT, bytes = 1, hasleader = null } = {}) => {
    const call = { cancelled: false, metadata: () => hasleader };
    queue.add(path, call, bytes, (error) => outcomes.push(`${name} ${error?.code ?? "served"}`));
    return call;
  };
  return { state, startup, queue, outcomes, add };
}

test("held calls are served in order, unless they were cancelled, exceed the limit or require a leader", () => {
  const { state, startup, outcomes, add } = starting();
  add("a");
  add("b").cancelled = true;
  add("c");
  add("d", { bytes: 8 });
  add("e", { hasleader: "true" });
  startup.stage = "current";
  state.progress();
  assert.deepEqual(outcomes, ["d TOO_MANY_REQUESTS", "e NO_LEADER", "a served", "b REQUEST_CANCELED", "c served"]);
});

test("a held call times out, but a watch waits until the member stops", () => {
  const { state, queue, outcomes, add } = starting();
  add("watch", { path: "/etcdserverpb.Watch/Watch" });
  add("put");
  state.now = 100;
  state.progress();
  queue.close();
  assert.deepEqual(outcomes, ["put NO_LEADER", "watch SERVER_STOPPED"]);
});

test("a renewal waits only briefly, and a health check never does", () => {
  const { state, queue, outcomes, add } = starting(7_000);
  const path = "/etcdserverpb.Lease/LeaseKeepAlive";
  assert.deepEqual([queue.holds(path), queue.holds("/grpc.health.v1.Health/Check")], [true, false]);
  add("put");
  add("renewal", { path });
  state.now = 300;
  state.progress();
  assert.deepEqual(outcomes, ["renewal NO_LEADER"]);
});
