import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { errorResponse } from "./testing/scripted-member.ts";
import { header, putRequest, putResponse, rangeResponse, StoreFixture, watchRequest } from "./testing/store-fixture.ts";
import { receivedRequests, response } from "./testing/watch-fixture.ts";

const MOVE_MS = 1_600;

async function start({ endpoints = ["a:1", "b:1", "c:1"], options = {} } = {}) {
  const world = new StoreFixture();
  const members = world.members(...endpoints);
  for (const member of members) {
    member.on(methods.range, () => rangeResponse(5, "x")).on(methods.put, () => putResponse(6));
    member.on(methods.authenticate, () => ({ token: "t" }));
    member.onStream = (stream) => {
      stream.onRequest = ({ ID, requestUnion }) => {
        if (ID !== undefined) stream.send({ header: header(5), ID, TTL: 60n });
        else if (requestUnion.case === "createRequest")
          stream.send(response(Number(requestUnion.value.watchId), 5, { created: true }));
      };
    };
  }
  const store = world.store(members, options);
  await world.runUntil(store.connected());
  const used = members.find(({ connections }) => connections > 0);
  const others = members.filter((member) => member !== used);
  const timed = async (call: Promise<unknown>): Promise<number> => {
    const startedAt = world.clock.now();
    await world.runUntil(call);
    return world.clock.now() - startedAt;
  };
  const after = (ms: number, value: unknown) => () =>
    new Promise((resolve) => world.clock.after(ms, () => resolve(value)));
  return { world, store, used, others, timed, after };
}

const callCount = (members, method): number => members.flatMap((member) => member.callsOf(method)).length;

describe("a frozen member", () => {
  test("loses a read and a renewal in flight to another member, whatever their timeout", async () => {
    const { store, used, timed } = await start();
    used.frozen = true;
    const patient = { timeoutMs: 60_000 };
    const calls = [store.range(rangeRequest("a"), patient), store.keepLeaseAlive(7n, patient)];
    assert.ok((await timed(Promise.all(calls))) < MOVE_MS);
  });

  test("loses a write that is still waiting for its login", async () => {
    const { store, used, others, timed } = await start({ options: { user: { name: "u", password: "p" } } });
    used.frozen = true;
    assert.ok((await timed(store.put(putRequest("a", "1")))) < MOVE_MS);
    assert.equal(callCount(others, methods.put), 1);
  });

  test("loses an idle watch, which resumes at its revision", async () => {
    const { world, store, used, others } = await start();
    store.watch(watchRequest("a"));
    await world.advance(100);
    used.frozen = true;
    await world.advance(MOVE_MS);
    const created = others.flatMap(({ streams }) => streams).flatMap((s) => receivedRequests(s, "createRequest"));
    assert.deepEqual(
      created.map(({ startRevision }) => startRevision),
      [6n],
    );
  });

  test("gets no new write from an idle client, even while the others have no leader", async () => {
    const { world, store, used, others, timed } = await start();
    await world.advance(60_000);
    used.frozen = true;
    await world.advance(MOVE_MS);
    const electedAt = world.clock.now() + 300;
    for (const member of others) {
      member.on(methods.put, () => {
        if (world.clock.now() < electedAt) throw errorResponse(etcdErrors.noLeader());
        return putResponse(6);
      });
    }
    assert.ok((await timed(store.put(putRequest("a", "1")))) < 1_000);
  });

  test("keeps a write in flight until its timeout, and the write is not repeated", async () => {
    const { store, used, others, timed } = await start();
    used.frozen = true;
    const ms = await timed(assert.rejects(store.put(putRequest("a", "1")), { code: "OUTCOME_UNKNOWN" }));
    assert.deepEqual([Math.round(ms), callCount(others, methods.put)], [5_000, 0]);
  });
});

describe("a slow member", () => {
  test("keeps its calls while it responds to probes", async () => {
    const { world, store, used, others, after } = await start();
    used.on(methods.range, after(2_400, rangeResponse(5))).on(methods.put, after(4_900, putResponse(6)));
    await world.runUntil(Promise.all([store.range(rangeRequest("a")), store.put(putRequest("a", "1"))]));
    assert.deepEqual(
      others.map(({ dials }) => dials),
      [0, 0],
    );
  });

  test("still completes a read that has moved, if it responds first", async () => {
    const { world, store, used, others, timed, after } = await start();
    for (const member of [used, ...others])
      member.on(methods.range, after(2_000, rangeResponse(5))).on(methods.livenessProbe, after(2_000, {}));
    assert.ok((await timed(store.range(rangeRequest("a")))) < 2_010);
    await world.advance(10_000);
    assert.equal(callCount(others, methods.range), 1);
  });

  test("keeps its calls if no other member is reachable", async () => {
    const { store, used, others, timed, after } = await start();
    for (const member of others) member.refusal = "gone";
    used.on(methods.range, after(2_000, rangeResponse(5))).on(methods.livenessProbe, after(2_000, {}));
    assert.ok((await timed(store.range(rangeRequest("a")))) < 2_010);
    assert.equal(used.callsOf(methods.range).length, 1);
  });
});

test("no probe is sent to the only member, to a member that keeps responding, or after close()", async () => {
  const single = await start({ endpoints: ["a:1"] });
  await single.world.advance(10_000);
  const { world, store, used } = await start();
  for (let i = 0; i < 20; i++) {
    await world.runUntil(store.range(rangeRequest("a")));
    await world.advance(500);
  }
  await store.close();
  await world.advance(10_000);
  assert.equal(callCount([single.used, used], methods.livenessProbe), 0);
});
