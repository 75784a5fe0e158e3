/** Tests which revisions the watches of a stream keep from expiring. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { WatchRequestSchema } from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import { HistoryUse } from "../../replica/history-use.ts";
import { put } from "../../replica/testing/replica-cluster.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import { FakeReplica } from "../testing/fake-replica.ts";
import { SteppedClock } from "../testing/harness.ts";
import { scriptedWatch } from "../testing/scripted-watch.ts";

/** Starts a watch of `key` at revision 1. `write` puts the key "busy" once per second. */
function setUp(key: string, { progressNotify = false, busyBytesPerSecond = 1 } = {}) {
  const clock = new SteppedClock();
  const replica = new FakeReplica(clock);
  const use = new HistoryUse({ ageMs: 12_000, keptBytes: 0, busyBytesPerSecond }, () => replica.keyspace);
  replica.historyUse = use;
  const call = scriptedWatch(replica, clock);
  const send = (requestUnion) =>
    call.message(toBinary(WatchRequestSchema, create(WatchRequestSchema, { requestUnion })));
  send({ case: "createRequest", value: { key: Buffer.from(key), progressNotify } });
  let now = 0;
  const write = (seconds: number): void => {
    for (let n = 0; n < seconds; n++) {
      replica.apply(encodeCommand(put("busy", "x")));
      now += 1_000;
      use.tick(now);
    }
  };
  return { replica, use, call, send, write };
}

test("an idle watch keeps the revision from which it would resume, until ageMs after its end", () => {
  const { use, call, send, write } = setUp("idle");
  write(30);
  assert.equal(call.written.length, 1, "the client did not ask for progress notifications");
  send({ case: "cancelRequest", value: { watchId: 0n } });
  write(12);
  assert.equal(use.oldestNeeded(), 1);
  write(1);
  assert.equal(use.oldestNeeded(), 32);
});

test("an idle watch with progress notifications is moved forward, but only on a busy store", () => {
  const { use, call, write } = setUp("idle", { progressNotify: true });
  write(30);
  assert.ok(use.oldestNeeded() >= 18);
  assert.ok(Number(call.written.at(-1)?.header?.revision) >= 30);

  const light = setUp("idle", { progressNotify: true, busyBytesPerSecond: 1_000 });
  light.write(30);
  assert.equal(light.call.written.length, 1);
});

test("a watch whose client does not read keeps its undelivered events", () => {
  const { use, call, write } = setUp("busy", { progressNotify: true });
  write(30);
  assert.equal(use.oldestNeeded(), 19);
  call.writable = false;
  write(30);
  assert.equal(use.oldestNeeded(), 32);
});

test("an idle watch that can no longer resume keeps no history", () => {
  const { replica, use, write } = setUp("idle");
  write(10);
  replica.apply(encodeCommand({ type: "compact", revision: 5 }));
  write(20);
  assert.equal(use.oldestNeeded(), 19);
});
