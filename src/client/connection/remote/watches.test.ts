import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { GrpcStatus } from "../../../errors.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { errorResponse, failure, ScriptedMember } from "./testing/scripted-member.ts";
import { rangeResponse, StoreFixture, watchRequest } from "./testing/store-fixture.ts";
import {
  type Creation,
  connectionError,
  consume,
  put,
  receivedRequests,
  response,
  watchFixture,
} from "./testing/watch-fixture.ts";

describe("a watch", () => {
  test("without a start revision begins after the member's current revision", async () => {
    const { world, members, stream } = watchFixture();
    const watch = world.store(members).watch(watchRequest("a"));
    assert.equal(await world.runUntil(watch.ready), 11);
    assert.equal(stream(0).metadata["hasleader"], "true");
    const { batches } = consume(watch);
    stream(0).send(response(1, 12, { events: [put("a", 11), put("b", 11), put("a", 12)] }));
    await world.advance(10);
    assert.deepEqual(batches, ["11:ab", "12:a"]);
  });

  test("without a start revision skips revisions that the store has already seen, even if the member lags", async () => {
    const { world, members, stream, cluster } = watchFixture();
    const store = world.store(members);
    await world.runUntil(store.range(rangeRequest("a")));
    cluster.revision = 8;
    for (const member of members) member.on(methods.range, () => rangeResponse(10));
    const watch = store.watch(watchRequest("a"));
    assert.equal(await world.runUntil(watch.ready), 11);
    const { batches } = consume(watch);
    stream(0).send(response(1, 11, { events: [put("a", 9), put("b", 10), put("c", 11)] }));
    await world.advance(10);
    assert.deepEqual(batches, ["11:c"]);
  });

  test("from a future revision is recreated at the member's next revision, and drops events before its start", async () => {
    const { world, members, stream } = watchFixture();
    const watch = world.store(members).watch(watchRequest("a", { startRevision: 20 }));
    assert.equal(await world.runUntil(watch.ready), 20);
    const { batches } = consume(watch);
    await world.advance(100);
    assert.deepEqual(
      receivedRequests(stream(0), "createRequest").map(({ startRevision }) => startRevision),
      [20n, 11n],
    );
    assert.deepEqual(
      receivedRequests<{ watchId: bigint }>(stream(0), "cancelRequest").map(({ watchId }) => watchId),
      [1n],
    );
    stream(0).send(response(1, 20, { events: [put("z", 20)] }));
    for (const revision of [12, 19, 20, 21]) stream(0).send(response(2, revision, { events: [put("a", revision)] }));
    await world.advance(10);
    assert.deepEqual(batches, ["20:a", "21:a"]);
  });

  test("resumes after its last revision when the connection breaks, and delivers no duplicates", async () => {
    const { world, members, stream } = watchFixture();
    const watch = world.store(members).watch(watchRequest("a", { startRevision: 5 }));
    const { batches } = consume(watch);
    await world.advance(10);
    stream(0).send(response(1, 10, { events: [put("a", 6), put("a", 7)] }));
    await world.advance(10);
    for (const member of members) member.breakAll();
    await world.advance(1_000);
    assert.equal(receivedRequests(stream(1), "createRequest")[0]?.startRevision, 8n);
    stream(1).send(response(1, 10, { events: [put("a", 7), put("a", 8)] }));
    stream(1).send(response(1, 10, { events: [put("a", 8)] }));
    await world.advance(10);
    assert.deepEqual(batches, ["6:a", "7:a", "8:a"]);
  });

  test("reassembles fragments, and discards a partial revision when the stream breaks", async () => {
    const { world, members, stream } = watchFixture();
    const { batches } = consume(world.store(members).watch(watchRequest("a", { startRevision: 5 })));
    await world.advance(10);
    stream(0).send(response(1, 10, { events: [put("a", 6), put("b", 7)], fragment: true }));
    stream(0).send(response(1, 10, { events: [put("c", 7)], fragment: true }));
    await world.advance(10);
    assert.deepEqual(batches, ["6:a"]);
    stream(0).send(response(1, 10, { events: [put("d", 7), put("a", 8)], fragment: false }));
    await world.advance(10);
    assert.deepEqual(batches, ["6:a", "7:bcd", "8:a"]);
    stream(0).send(response(1, 10, { events: [put("a", 9)], fragment: true }));
    await world.advance(10);
    stream(0).end(connectionError());
    await world.advance(1_000);
    assert.equal(receivedRequests(stream(1), "createRequest")[0]?.startRevision, 9n);
    stream(1).send(response(1, 10, { events: [put("a", 9), put("b", 9)] }));
    await world.advance(10);
    assert.deepEqual(batches, ["6:a", "7:bcd", "8:a", "9:ab"]);
  });

  test("delivers its buffered events and then ends with COMPACTED if its next revision was compacted", async () => {
    const { world, members, stream } = watchFixture();
    const watch = world.store(members).watch(watchRequest("a", { startRevision: 5 }));
    await world.runUntil(watch.ready);
    stream(0).send(response(1, 10, { events: [put("a", 6)] }));
    stream(0).send(response(1, 0, { canceled: true, compactRevision: 9 }));
    await world.advance(10);
    const { batches, done } = consume(watch);
    await assert.rejects(world.runUntil(done), {
      code: "COMPACTED",
      retryable: false,
      message: /revision 7 has been compacted .*starts at 9/,
    });
    assert.deepEqual(batches, ["6:a"]);
  });

  test("ends with COMPACTED if the cluster's revision goes backwards, as after a restore from a backup", async () => {
    const { world, members, stream, cluster } = watchFixture();
    const store = world.store(members);
    const { batches, done } = consume(store.watch(watchRequest("a", { startRevision: 5 })));
    const later = store.watch(watchRequest("a", { startRevision: 1_000 }));
    await world.runUntil(later.ready);
    stream(0).send(response(1, 10, { events: [put("a", 10)] }));
    await world.advance(10);
    cluster.revision = 2;
    for (const member of members) member.breakAll();
    await assert.rejects(world.runUntil(done), {
      code: "COMPACTED",
      message: /at revision 2, but the client has already seen revision 10/,
    });
    assert.deepEqual(batches, ["10:a"]);
    assert.equal(
      await world.runUntil(store.watch(watchRequest("a")).ready),
      3,
      "revisions seen before the restore must be ignored",
    );
  });

  test("continues if only revisions before its start were compacted", async () => {
    const { world, members, stream } = watchFixture();
    const watch = world.store(members).watch(watchRequest("a", { startRevision: 20 }));
    await world.runUntil(watch.ready);
    const { batches } = consume(watch);
    await world.advance(100);
    const cancelReason = "etcdserver: mvcc: required revision has been compacted";
    stream(0).send(response(2, 0, { canceled: true, compactRevision: 15, cancelReason }));
    await world.advance(100);
    assert.equal(receivedRequests(stream(0), "createRequest")[2]?.startRevision, 20n);
    stream(0).send(response(4, 20, { events: [put("a", 20)] }));
    await world.advance(10);
    assert.deepEqual(batches, ["20:a"]);
  });

  test("that the member rejects ends with the member's reason, even if the rejection has the wrong watch ID, and other watches continue", async () => {
    const { world, members } = watchFixture();
    const store = world.store(members);
    for (const member of members) {
      member.onStream = (opened) => {
        const refusals = [
          new Map([
            [1, true],
            [3, true],
          ]),
          -1,
        ] as const;
        opened.onRequest = ({ requestUnion }: { requestUnion: { case: string; value: Creation } }) => {
          const id = Number(requestUnion.value.watchId);
          const refused = refusals[0].get(id) === true;
          const cancelReason = id === 1 ? "mvcc: watcher range is empty" : "etcdserver: permission denied";
          opened.send(
            response(refused ? (id === 1 ? -1 : 0) : id, 10, {
              created: true,
              ...(refused ? { canceled: true, cancelReason } : {}),
            }),
          );
        };
      };
    }
    const watches = ["x", "y", "z"].map((key) => store.watch(watchRequest(key)));
    const [empty, good, denied] = watches.map((watch) => ({ watch, ...consume(watch) }));
    await assert.rejects(world.runUntil(empty?.done as Promise<void>), {
      code: "WATCH_CANCELED",
      message: /range is empty/,
    });
    await assert.rejects(world.runUntil(denied?.done as Promise<void>), { code: "PERMISSION_DENIED" });
    await assert.rejects(empty?.watch.ready as Promise<number>, { code: "WATCH_CANCELED" });
    assert.equal(await world.runUntil(good?.watch.ready as Promise<number>), 11);
    members.flatMap(({ streams }) => streams)[0]?.send(response(2, 11, { events: [put("y", 11)] }));
    await world.advance(10);
    assert.deepEqual(good?.batches, ["11:y"]);
    assert.equal(members.flatMap(({ streams }) => streams).length, 1);
  });

  test("is canceled on the server when its consumer stops or its signal is aborted, and ends when the store is closed", async () => {
    const { world, members, stream, streams } = watchFixture();
    const store = world.store(members);
    const controller = new AbortController();
    const [stopped, aborted, closed, unconsumed] = [
      store.watch(watchRequest("a")),
      store.watch(watchRequest("b"), { signal: controller.signal }),
      store.watch(watchRequest("c")),
      store.watch(watchRequest("d")),
    ];
    await world.runUntil(Promise.all([stopped.ready, aborted.ready, closed.ready]));
    assert.equal(streams.length, 1, "all watches must share one stream");
    stream(0).send(response(1, 11, { events: [put("a", 11)] }));
    const first = (async () => {
      for await (const batch of stopped) return batch.revision;
      return 0;
    })();
    assert.equal(await world.runUntil(first), 11);
    const [abortedConsumer, closedConsumer] = [consume(aborted), consume(closed)];
    controller.abort();
    await world.runUntil(abortedConsumer.done);
    await world.advance(10);
    assert.deepEqual(
      receivedRequests<{ watchId: bigint }>(stream(0), "cancelRequest").map(({ watchId }) => watchId),
      [1n, 2n],
    );
    await store.close();
    await world.runUntil(closedConsumer.done);
    await world.runUntil(consume(unconsumed).done);
    assert.ok(stream(0).canceled);
    assert.throws(() => store.watch(watchRequest("a")), { code: "CLOSED" });
  });

  test("throws for an invalid key, a negative start revision or an aborted signal", () => {
    const { world, members } = watchFixture();
    const store = world.store(members);
    assert.throws(() => store.watch(watchRequest("\u0100")), { code: "INVALID_ARGUMENT", message: /not a byte/ });
    assert.throws(() => store.watch(watchRequest("a", { startRevision: -1 })), { code: "INVALID_ARGUMENT" });
    assert.throws(() => store.watch(watchRequest("a"), { signal: AbortSignal.abort() }), { code: "ABORTED" });
  });
});

describe("a slow consumer", () => {
  test("pauses only its own watch, which resumes after the last buffered revision", async () => {
    const { world, members, cluster, stream } = watchFixture();
    const store = world.store(members, { watchBufferBytes: 1_000 });
    const slow = store.watch(watchRequest("a", { startRevision: 5 }));
    const quick = consume(store.watch(watchRequest("a", { startRevision: 5 })));
    await world.runUntil(slow.ready);
    const revisions = Array.from({ length: 20 }, (_, i) => 10 + i);
    for (const revision of revisions) {
      cluster.revision = revision;
      for (const id of [1, 2]) stream(0).send(response(id, revision, { events: [put("a", revision)] }));
      await world.advance(10);
    }
    assert.equal(quick.batches.length, 20);
    assert.deepEqual(
      receivedRequests<{ watchId: bigint }>(stream(0), "cancelRequest").map(({ watchId }) => watchId),
      [1n],
    );
    const late = consume(slow);
    await world.advance(10);
    const [, , recreated] = receivedRequests(stream(0), "createRequest");
    assert.ok(recreated !== undefined, "the watch must be recreated");
    assert.equal(Number(recreated.startRevision), 10 + late.batches.length);
    assert.ok(late.batches.length < 10, "the buffer must stay within its limit");
    const rest = revisions.slice(late.batches.length - 1).map((revision) => put("a", revision));
    stream(0).send(response(Number(recreated.watchId), 30, { events: rest }));
    await world.advance(10);
    assert.deepEqual(late.batches, quick.batches);
  });
});

describe("a watch stream", () => {
  test("that ends for lack of a leader is reopened on another member with all its watches", async () => {
    const { world, members, stream, streams } = watchFixture();
    const store = world.store(members);
    const watches = Array.from({ length: 100 }, (_, i) => store.watch(watchRequest(`k${i}`, { startRevision: 5 })));
    await world.runUntil(Promise.all(watches.map(({ ready }) => ready)));
    stream(0).end(errorResponse(etcdErrors.noLeader()));
    await world.advance(1_000);
    assert.equal(streams.length, 2);
    assert.equal(receivedRequests(stream(1), "createRequest").length, 100);
    assert.deepEqual(
      members.map(({ streams: opened }) => opened.length),
      [1, 1],
    );
  });

  test("that fails repeatedly is reopened with backoff, fewer than 20 times in 10 s", async () => {
    const world = new StoreFixture();
    const [member] = world.members("a:1");
    assert.ok(member !== undefined);
    member.onStream = (stream) => world.clock.after(1, () => stream.end(connectionError()));
    consume(world.store([member]).watch(watchRequest("a", { startRevision: 5 })));
    await world.advance(10_000);
    assert.ok(member.streams.length > 5 && member.streams.length < 20, `${member.streams.length} streams in 10 s`);
  });

  test("that fails with UNIMPLEMENTED ends its watches", async () => {
    const world = new StoreFixture();
    const [member] = world.members("a:1");
    assert.ok(member !== undefined);
    member.onStream = (stream) => {
      world.clock.after(1, () => stream.end(failure("UNIMPLEMENTED", GrpcStatus.unimplemented, true)));
    };
    const { done } = consume(world.store([member]).watch(watchRequest("a")));
    await assert.rejects(world.runUntil(done), { code: "UNIMPLEMENTED" });
  });

  test("holds at most watchesPerStream watches, and further watches open new streams", async () => {
    const { world, members, streams } = watchFixture();
    const store = world.store(members, { watchesPerStream: 10 });
    const watches = Array.from({ length: 25 }, (_, i) => store.watch(watchRequest(`k${i}`)));
    await world.runUntil(Promise.all(watches.map(({ ready }) => ready)));
    assert.deepEqual(
      streams.map((stream) => receivedRequests(stream, "createRequest").length),
      [10, 10, 5],
    );
  });
});

describe("a watch whose auth token is rejected", () => {
  test("retries with a new token, and ends with PERMISSION_DENIED if that is rejected too", async () => {
    const world = new StoreFixture();
    const member = new ScriptedMember("a:1", world.clock);
    let tokens = 0;
    let firstValidToken = 2;
    member.on(methods.authenticate, () => ({ token: `t${++tokens}` }));
    member.onStream = (stream) => {
      const isAccepted = Number(stream.metadata["authorization"]?.slice(1)) >= firstValidToken;
      const refusal = {
        canceled: true,
        cancelReason: "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
      };
      stream.onRequest = ({ requestUnion }: { requestUnion: { value: Creation } }) => {
        stream.send(
          response(Number(requestUnion.value.watchId), 10, { created: true, ...(isAccepted ? {} : refusal) }),
        );
      };
    };
    const store = world.store([member], { user: { name: "u", password: "p" } });
    assert.equal(await world.runUntil(store.watch(watchRequest("a")).ready), 11);
    assert.equal(tokens, 2);
    firstValidToken = 100;
    member.breakAll();
    const { done } = consume(store.watch(watchRequest("b")));
    await assert.rejects(world.runUntil(done), { code: "PERMISSION_DENIED", message: /watch of "b"/ });
    assert.ok(tokens <= 4, `${tokens} tokens`);
  });
});
