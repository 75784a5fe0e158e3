import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { ScriptedStream } from "./testing/scripted-member.ts";
import { watchRequest } from "./testing/store-fixture.ts";
import { connectionError, consume, put, receivedRequests, response, watchFixture } from "./testing/watch-fixture.ts";

describe("a progress notification", () => {
  test("advances the resume revision, and is delivered only to watches that requested progress", async () => {
    const { world, members, stream, cluster } = watchFixture();
    cluster.revision = 20;
    const store = world.store(members);
    const withProgress = consume(store.watch(watchRequest("a", { startRevision: 5, progress: true })));
    const withoutProgress = consume(store.watch(watchRequest("a", { startRevision: 5 })));
    await world.advance(10);
    for (const id of [1, 2]) stream(0).send(response(id, 20));
    await world.advance(10);
    assert.deepEqual(withProgress.batches, ["20:"]);
    assert.deepEqual(withoutProgress.batches, []);
    stream(0).end(connectionError());
    await world.advance(1_000);
    assert.deepEqual(
      receivedRequests(stream(1), "createRequest").map(({ startRevision }) => startRevision),
      [21n, 21n],
    );
  });

  const respondToProgressRequests = (stream: ScriptedStream): void => {
    const create = stream.onRequest as (request: unknown) => void;
    stream.onRequest = (request: { requestUnion: { case: string } }) => {
      if (request.requestUnion.case === "progressRequest") stream.send(response(-1, 50));
      else create(request);
    };
  };

  for (const [version, trusted] of [
    ["3.4.23", false],
    ["3.4.25", true],
    ["3.5.7", false],
    ["3.5.8", true],
    ["3.6.0-rc.1", true],
  ] as const) {
    test(`for the whole stream is ${trusted ? "" : "not "}trusted from etcd ${version}`, async () => {
      const { world, members, stream } = watchFixture(1, version);
      const { batches } = consume(world.store(members).watch(watchRequest("a", { startRevision: 5, progress: true })));
      await world.advance(10);
      respondToProgressRequests(stream(0));
      await world.advance(30_000);
      assert.deepEqual(batches, trusted ? ["50:"] : []);
      stream(0).end(connectionError());
      await world.advance(1_000);
      assert.equal(receivedRequests(stream(1), "createRequest")[0]?.startRevision, trusted ? 51n : 5n);
    });
  }

  test("for the whole stream does not apply to a watch created after the progress request", async () => {
    const { world, members, stream } = watchFixture();
    const store = world.store(members);
    const first = consume(store.watch(watchRequest("a", { startRevision: 5, progress: true })));
    await world.advance(10);
    while (receivedRequests(stream(0), "progressRequest").length === 0) await world.advance(100);
    const second = consume(store.watch(watchRequest("b", { startRevision: 5, progress: true })));
    await world.advance(10);
    stream(0).send(response(-1, 50));
    stream(0).send(response(2, 50, { events: [put("b", 30)] }));
    await world.advance(10);
    assert.deepEqual(first.batches, ["50:"]);
    assert.deepEqual(second.batches, ["30:b"]);
  });
});

describe("a silent stream", () => {
  test("is probed, and its watches move to another member if there is no response", async () => {
    const { world, members, stream, streams } = watchFixture();
    const { batches } = consume(
      world.store(members, { watchSilenceMs: 4_000 }).watch(watchRequest("a", { startRevision: 5 })),
    );
    await world.advance(3_000);
    assert.equal(receivedRequests(stream(0), "progressRequest").length, 1);
    await world.advance(2_000);
    assert.equal(streams.length, 2);
    assert.ok(stream(0).canceled);
    assert.deepEqual(
      members.map(({ streams: opened }) => opened.length),
      [1, 1],
    );
    stream(1).send(response(1, 10, { events: [put("a", 6)] }));
    await world.advance(10);
    assert.deepEqual(batches, ["6:a"]);
  });

  test("is replaced at increasing intervals, and is still replaced if it falls silent again after an event", async () => {
    const { world, members, streams, stream } = watchFixture();
    consume(world.store(members, { watchSilenceMs: 1_000 }).watch(watchRequest("a", { startRevision: 5 })));
    await world.advance(8_000);
    assert.ok(streams.length === 3 || streams.length === 4, `${streams.length} streams in 8 s`);
    const count = streams.length;
    stream(count - 1).send(response(1, 10, { events: [put("a", 6)] }));
    await world.advance(20_000);
    assert.ok(streams.length > count + 2);
  });

  test("stays open while the member responds to progress requests", async () => {
    const { world, members, streams } = watchFixture();
    for (const member of members) {
      const opened = member.onStream;
      member.onStream = (stream) => {
        opened(stream);
        const create = stream.onRequest as (request: unknown) => void;
        stream.onRequest = (request: { requestUnion: { case: string } }) => {
          if (request.requestUnion.case === "progressRequest") stream.send(response(-1, 10));
          else create(request);
        };
      };
    }
    consume(world.store(members, { watchSilenceMs: 1_000 }).watch(watchRequest("a", { startRevision: 5 })));
    await world.advance(60_000);
    assert.equal(streams.length, 1);
  });

  test("is closed after a while if it has no watches", async () => {
    const { world, members, stream } = watchFixture();
    const controller = new AbortController();
    const watch = world
      .store(members, { watchSilenceMs: 1_000 })
      .watch(watchRequest("a"), { signal: controller.signal });
    await world.runUntil(watch.ready);
    controller.abort();
    await world.advance(5_000);
    assert.ok(stream(0).canceled);
  });
});
