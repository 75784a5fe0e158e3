import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { ManualClock } from "../../../shared/grpc/testing/manual-clock.ts";
import { WatchRequestSchema } from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import { encodeCommand } from "../../state-machine/command.ts";
import { FakeReplica } from "../testing/fake-replica.ts";
import { scriptedWatch } from "../testing/scripted-watch.ts";

const WATCHERS = 100;
const INTERVAL_MS = 5;
const LONE = WATCHERS;

/** Watchers 0 to 99 watch "hot", the odd ones with `prev_kv`. Watcher 100 watches "lone". */
function fanOut() {
  const clock = new ManualClock();
  const replica = new FakeReplica(clock);
  const call = scriptedWatch(replica, clock);
  const send = (requestUnion: NonNullable<MessageInitShape<typeof WatchRequestSchema>["requestUnion"]>): void =>
    call.message(toBinary(WatchRequestSchema, create(WatchRequestSchema, { requestUnion })));
  for (let id = 0; id <= LONE; id++) {
    const key = Buffer.from(id === LONE ? "lone" : "hot");
    send({ case: "createRequest", value: { key, prevKv: id % 2 === 1 } });
  }
  const put = (key: string, times = 1, value = "v"): void => {
    const request = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
    for (let n = 0; n < times; n++) replica.apply(encodeCommand({ type: "put", request }));
  };
  const responses = (id: number) => call.written.filter(({ watchId, created }) => watchId === BigInt(id) && !created);
  const revisions = (id: number) => responses(id).map(({ events }) => events.map(({ kv }) => Number(kv?.modRevision)));
  return { clock, replica, call, send, put, responses, revisions };
}

test("for a key with many watchers, the first event is sent immediately and the following events are batched into one response", () => {
  const { clock, put, responses, revisions } = fanOut();
  put("hot", 4);
  put("lone", 2);
  assert.deepEqual([revisions(0), revisions(LONE)], [[[2]], [[6], [7]]]);
  clock.advance(4 * INTERVAL_MS);
  put("hot");
  for (let id = 0; id < WATCHERS; id++) {
    assert.deepEqual(revisions(id), [[2], [3, 4, 5], [8]]);
    const [, merged] = responses(id);
    assert.equal(merged?.header?.revision, 5n);
    assert.equal(merged.events[0]?.prevKv?.modRevision, id % 2 === 1 ? 2n : undefined);
  }
});

test("events that are held for batching are sent before a progress notification or a cancellation response", () => {
  const { clock, call, put, send, revisions } = fanOut();
  put("hot", 3);
  send({ case: "cancelRequest", value: { watchId: 7n } });
  send({ case: "progressRequest", value: {} });
  clock.advance(INTERVAL_MS);
  assert.deepEqual(revisions(7), [[2], [3, 4], []]);
  assert.deepEqual(revisions(99), [[2], [3, 4]]);
  assert.deepEqual([call.written.at(-1)?.watchId, call.written.at(-1)?.header?.revision], [-1n, 4n]);
});

test("a full stream gets no progress notification, pauses its watchers, and later receives every event", () => {
  const { clock, replica, call, put, send, responses, revisions } = fanOut();
  call.writable = false;
  put("hot");
  send({ case: "progressRequest", value: {} });
  put("hot", 29, "x".repeat(4_000));
  clock.advance(INTERVAL_MS);
  assert.equal(replica.watches.slow, WATCHERS);
  call.writable = true;
  call.drain();
  clock.advance(INTERVAL_MS);
  const all = Array.from({ length: 30 }, (_, n) => n + 2);
  for (let id = 0; id < WATCHERS; id++) assert.deepEqual(revisions(id).flat(), all);
  assert.deepEqual(responses(-1), []);
});

test("batching rarely delays events if the writer waits for each event to be delivered before it writes again", () => {
  const { clock, call, put } = fanOut();
  let delayed = 0;
  for (let n = 0; n < 200; n++) {
    call.written.length = 0;
    put("hot");
    if (call.written.length === 0) delayed += 1;
    while (call.written.length === 0) clock.advance(1);
    clock.advance(1);
  }
  assert.ok(delayed <= 6, `${delayed} events were delayed`);
});
