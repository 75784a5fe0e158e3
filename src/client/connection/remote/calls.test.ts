import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { GrpcStatus } from "../../../errors.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { fromQuorate } from "../no-space.ts";
import { errorResponse, failure, type ScriptedMember } from "./testing/scripted-member.ts";
import { putRequest, putResponse, rangeResponse, StoreFixture } from "./testing/store-fixture.ts";

const never = (): Promise<never> => new Promise(() => undefined);
const throwing = (error: Error) => (): never => {
  throw error;
};

/** Creates three members with identical handlers, because the store picks its first member at random. */
function threeMembers(world: StoreFixture): ScriptedMember[] {
  return world
    .members("a:1", "b:1", "c:1")
    .map((member) => member.on(methods.range, () => rangeResponse(5, "x")).on(methods.put, () => putResponse(6)));
}

function connectedMember(members: readonly ScriptedMember[]): ScriptedMember {
  const [used] = members.filter(({ connections }) => connections > 0);
  assert.ok(used !== undefined, "no member is connected");
  return used;
}

describe("member selection", () => {
  test("the store uses one member until its connection is lost, and then another", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    const store = world.store(members);
    for (let i = 0; i < 5; i++) await world.runUntil(store.range(rangeRequest("a")));
    assert.deepEqual(new Set(members.map(({ calls }) => calls.length)), new Set([0, 5]));
    const first = connectedMember(members);
    first.refusal = "gone";
    first.breakAll();
    await world.runUntil(store.range(rangeRequest("a")));
    assert.equal(first.calls.length, 5);
    assert.equal(
      members.reduce((sum, { calls }) => sum + calls.length, 0),
      6,
    );
  });

  test("the store fails over from a member that responds but has no leader, and does not use it for the next write", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    const store = world.store(members);
    await world.runUntil(store.range(rangeRequest("a")));
    const first = connectedMember(members);
    first.on(methods.put, throwing(errorResponse(etcdErrors.noLeader())));
    const reply = await world.runUntil(store.put(putRequest("a", "1")));
    assert.equal(reply.header.revision, 6);
    assert.equal(
      first.callsOf(methods.put).length,
      1,
      "the write had no effect on the first member, so it is retried on another",
    );
    await world.runUntil(store.put(putRequest("a", "2")));
    assert.equal(first.callsOf(methods.put).length, 1);
    assert.equal(first.callsOf(methods.put)[0]?.metadata["hasleader"], "true");
  });

  test("a read waits half of its timeout for a member that is running but does not serve it", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    const store = world.store(members);
    await world.runUntil(store.range(rangeRequest("a")));
    connectedMember(members).on(methods.range, never);
    const startedAt = world.clock.now();
    await world.runUntil(store.range(rangeRequest("a"), { timeoutMs: 4_000 }));
    const tookMs = world.clock.now() - startedAt;
    assert.ok(tookMs >= 2_000 && tookMs < 2_100, `${tookMs} ms`);
    await world.runUntil(store.range(rangeRequest("a"), { timeoutMs: 4_000 }));
    assert.ok(world.clock.now() - startedAt < 2_200, "the next read does not wait for that member");
  });

  test("endpoints that hang cause only a short delay, not a full connect timeout", async () => {
    for (let seed = 0; seed < 10; seed++) {
      const world = new StoreFixture(seed);
      const members = threeMembers(world);
      for (const member of members.slice(1)) member.refusal = "hangs";
      await world.runUntil(world.store(members).range(rangeRequest("a")));
      assert.ok(world.clock.now() < 600, `${world.clock.now()} ms`);
    }
  });

  test("if no member is reachable, a call fails at its timeout with each endpoint's error", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members) member.refusal = `no entry at ${member.endpoint}`;
    const store = world.store(members);
    await assert.rejects(world.runUntil(store.put(putRequest("a", "1"), { timeoutMs: 3_000 })), (error: Error) => {
      assert.equal((error as { code?: string }).code, "UNAVAILABLE");
      for (const { endpoint } of members) assert.match(error.message, new RegExp(`no entry at ${endpoint}`));
      return true;
    });
    assert.equal(world.clock.now(), 3_000);
    const dials = members.reduce((sum, member) => sum + member.dials, 0);
    assert.ok(dials > 6 && dials < 60, `${dials} attempts in 3 s`);
  });

  test("a call waits for the cluster to come up", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members) member.refusal = "not yet";
    const store = world.store(members);
    const reply = store.put(putRequest("a", "1"));
    await world.advance(1_500);
    for (const member of members) member.refusal = null;
    assert.equal((await world.runUntil(reply)).header.revision, 6);
  });

  test("retries back off when the only reachable member immediately reports that it has no leader", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members.slice(1)) member.refusal = "gone";
    const [only] = members;
    only?.on(methods.put, throwing(errorResponse(etcdErrors.noLeader())));
    const store = world.store(members);
    await assert.rejects(world.runUntil(store.put(putRequest("a", "1"))), { code: "NO_LEADER", retryable: true });
    assert.equal(store.state.is, "leaderless");
    const attempts = only?.callsOf(methods.put).length ?? 0;
    assert.ok(attempts > 3 && attempts < 25, `${attempts} attempts in 5 s`);
    only?.on(methods.put, () => putResponse(9));
    await world.runUntil(store.put(putRequest("a", "1")));
    assert.deepEqual(store.state, { is: "connected", endpoint: "a:1" });
  });
});

describe("a write", () => {
  const cases: [string, Error, boolean][] = [
    ["a lost connection", failure("UNAVAILABLE", GrpcStatus.unavailable, true), true],
    ["a timeout on the member", errorResponse(etcdErrors.timeout()), true],
    ["a timeout caused by leader failure", errorResponse(etcdErrors.timeoutDueToLeaderFail()), true],
    ["a stopping member", errorResponse(etcdErrors.serverStopped()), true],
    ["a leader change", errorResponse(etcdErrors.leaderChanged()), true],
    ["an unknown error", failure("UNKNOWN", GrpcStatus.unknown, true), true],
    ["an oversize response", failure("RESPONSE_TOO_LARGE", GrpcStatus.resourceExhausted, true), true],
    ["a malformed response", failure("MALFORMED_RESPONSE", GrpcStatus.dataLoss, true), true],
    ["an invalid-argument error", errorResponse(etcdErrors.keyNotProvided()), false],
    ["NOSPACE from a Quorate member", fromQuorate(errorResponse(etcdErrors.noSpace())), false],
    ["a permission error", errorResponse(etcdErrors.permissionDenied()), false],
    ["a client-side size limit error", failure("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, false), false],
  ];
  for (const [description, error, isOutcomeUnknown] of cases) {
    test(`is not retried after ${description}, which ${isOutcomeUnknown ? "leaves its outcome unknown" : "is passed on"}`, async () => {
      const world = new StoreFixture();
      const members = threeMembers(world);
      for (const member of members) member.on(methods.put, throwing(error));
      const put = world.runUntil(world.store(members).put(putRequest("a", "1")));
      if (isOutcomeUnknown) await assert.rejects(put, { code: "OUTCOME_UNKNOWN", retryable: false, cause: error });
      else await assert.rejects(put, error);
      assert.equal(
        members.reduce((sum, { calls }) => sum + calls.length, 0),
        1,
      );
    });
  }

  test("that was not sent is retried on another member", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    const store = world.store(members);
    await world.runUntil(store.range(rangeRequest("a")));
    const first = connectedMember(members);
    first.on(methods.put, throwing(failure("UNAVAILABLE", GrpcStatus.unavailable, false)));
    await world.runUntil(store.put(putRequest("a", "1")));
    assert.equal(
      members.reduce((sum, member) => sum + member.callsOf(methods.put).length, 0),
      2,
    );
  });

  test("that times out fails with OUTCOME_UNKNOWN if it was sent, and with UNAVAILABLE if it was not", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members) member.on(methods.put, never);
    const store = world.store(members);
    await assert.rejects(world.runUntil(store.put(putRequest("a", "1"), { timeoutMs: 1_000 })), {
      code: "OUTCOME_UNKNOWN",
    });
    for (const member of members) {
      member.refusal = "gone";
      member.breakAll();
    }
    await assert.rejects(world.runUntil(store.put(putRequest("a", "1"), { timeoutMs: 1_000 })), {
      code: "UNAVAILABLE",
    });
  });

  test("that was sent fails with OUTCOME_UNKNOWN if it is aborted or the store is closed", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members) member.on(methods.put, never);
    const store = world.store(members);
    const controller = new AbortController();
    const aborted = store.put(putRequest("a", "1"), { signal: controller.signal });
    const closed = store.put(putRequest("a", "1"));
    await world.advance(100);
    controller.abort("enough");
    await assert.rejects(
      world.runUntil(aborted),
      (error: { code?: string; cause?: { code?: string; cause?: unknown } }) => {
        assert.equal(error.code, "OUTCOME_UNKNOWN");
        assert.equal(error.cause?.code, "ABORTED");
        assert.equal(error.cause?.cause, "enough");
        return true;
      },
    );
    await store.close();
    await assert.rejects(world.runUntil(closed), { code: "OUTCOME_UNKNOWN" });
    await assert.rejects(store.put(putRequest("a", "1")), { code: "CLOSED" });
    await assert.rejects(store.range(rangeRequest("a")), { code: "CLOSED" });
  });

  test("that was not sent fails with ABORTED or CLOSED if it is aborted or the store is closed", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members) member.refusal = "hangs";
    const store = world.store(members);
    const controller = new AbortController();
    const put = store.put(putRequest("a", "1"), { signal: controller.signal });
    await world.advance(100);
    controller.abort();
    await assert.rejects(world.runUntil(put), { code: "ABORTED" });
    await assert.rejects(store.put(putRequest("a", "1"), { signal: controller.signal }), { code: "ABORTED" });
    const closed = store.put(putRequest("a", "1"));
    await store.close();
    await assert.rejects(world.runUntil(closed), { code: "CLOSED" });
  });
});

describe("a read", () => {
  test("is retried after UNAVAILABLE, INTERNAL, a timeout, a leader change, a stopping member and too many requests", async () => {
    const errors = [
      failure("UNAVAILABLE", GrpcStatus.unavailable, true),
      errorResponse(etcdErrors.timeout()),
      errorResponse(etcdErrors.leaderChanged()),
      errorResponse(etcdErrors.serverStopped()),
      errorResponse(etcdErrors.tooManyRequests()),
      failure("INTERNAL", GrpcStatus.internal, true),
    ];
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members) {
      member.on(methods.range, () => {
        const error = errors.shift();
        if (error !== undefined) throw error;
        return rangeResponse(7);
      });
    }
    const reply = await world.runUntil(world.store(members).range(rangeRequest("a")));
    assert.equal(reply.header.revision, 7);
    assert.deepEqual(errors, []);
  });

  test("that fails on every member times out with the last error as its cause", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    const last = errorResponse(etcdErrors.timeout());
    for (const member of members) member.on(methods.range, throwing(last));
    const read = world.runUntil(world.store(members).range(rangeRequest("a"), { timeoutMs: 1_000 }));
    await assert.rejects(read, { code: "TIMEOUT", retryable: true, cause: last });
    assert.equal(world.clock.now(), 1_000);
  });

  test("of a compacted revision fails immediately", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    for (const member of members) member.on(methods.range, throwing(errorResponse(etcdErrors.compacted())));
    await assert.rejects(world.runUntil(world.store(members).range(rangeRequest("a", { revision: 2 }))), {
      code: "COMPACTED",
      retryable: false,
    });
    assert.ok(world.clock.now() < 10);
  });
});

describe("invalid options and arguments", () => {
  test("are rejected with INVALID_ARGUMENT", async () => {
    const world = new StoreFixture();
    const members = threeMembers(world);
    assert.throws(() => world.store([]), { code: "INVALID_ARGUMENT", message: /at least one/ });
    assert.throws(() => world.store(members, { timeoutMs: -1 }), {
      code: "INVALID_ARGUMENT",
      message: /timeoutMs is -1/,
    });
    const store = world.store(members);
    const invalid = { code: "INVALID_ARGUMENT" };
    await assert.rejects(store.range(rangeRequest("a"), { timeoutMs: 0 }), invalid);
    await assert.rejects(store.range(rangeRequest("a"), { consistency: "eventual" as never }), invalid);
    await assert.rejects(store.range(rangeRequest("a"), { consistency: { maxStalenessMs: -1 } }), invalid);
    await assert.rejects(store.grantLease(0.5), invalid);
  });
});
