import assert from "node:assert/strict";
import { test } from "node:test";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { errorResponse, type ScriptedMember } from "./testing/scripted-member.ts";
import { putRequest, putResponse, rangeResponse, StoreFixture } from "./testing/store-fixture.ts";

const user = { name: "root", password: "secret" };

/** Creates a member that accepts only the last token that it issued. */
function memberWithAuth(world: StoreFixture): { member: ScriptedMember; revokeToken: () => void } {
  const [member] = world.members("a:1");
  assert.ok(member !== undefined);
  let issued = 0;
  let valid = "";
  const checked =
    (reply: unknown) =>
    (_: never, { metadata }: { metadata: Readonly<Record<string, string>> }) => {
      const token = metadata["authorization"];
      if (token === undefined) throw errorResponse(etcdErrors.userEmpty());
      if (token !== valid) throw errorResponse(etcdErrors.invalidAuthToken());
      return reply;
    };
  member
    .on(methods.authenticate, ({ name, password }: typeof user) => {
      if (name !== user.name || password !== user.password) throw errorResponse(etcdErrors.authFailed());
      valid = `token-${++issued}`;
      return { token: valid };
    })
    .on(methods.range, checked(rangeResponse(5)))
    .on(methods.put, checked(putResponse(6)));
  return {
    member,
    revokeToken: () => {
      valid = "none";
    },
  };
}

test("calls share one token, and share one new login when it is rejected", async () => {
  const world = new StoreFixture();
  const { member, revokeToken } = memberWithAuth(world);
  const store = world.store([member], { user });
  const readTwice = (): Promise<unknown> =>
    world.runUntil(Promise.all([store.range(rangeRequest("a")), store.range(rangeRequest("b"))]));
  await readTwice();
  await readTwice();
  assert.equal(member.callsOf(methods.authenticate).length, 1);
  revokeToken();
  await readTwice();
  assert.equal(member.callsOf(methods.authenticate).length, 2);
});

test("a write whose token is rejected is retried with a new token, and fails if the rejections continue", async () => {
  const world = new StoreFixture();
  const { member, revokeToken } = memberWithAuth(world);
  const store = world.store([member], { user });
  await world.runUntil(store.put(putRequest("a", "1")));
  revokeToken();
  await world.runUntil(store.put(putRequest("a", "2")));
  assert.equal(member.callsOf(methods.put).length, 3);
  member.on(methods.put, () => {
    throw errorResponse(etcdErrors.authOldRevision());
  });
  await assert.rejects(world.runUntil(store.put(putRequest("a", "3"))), { code: "UNAUTHENTICATED", retryable: false });
});

test("a wrong password or missing credentials fail immediately with UNAUTHENTICATED", async () => {
  const world = new StoreFixture();
  const { member } = memberWithAuth(world);
  const wrong = world.store([member], { user: { name: "root", password: "guess" } });
  await assert.rejects(world.runUntil(wrong.range(rangeRequest("a"))), {
    code: "UNAUTHENTICATED",
    message: /user "root"/,
  });
  await assert.rejects(world.runUntil(world.store([member]).range(rangeRequest("a"))), {
    code: "UNAUTHENTICATED",
    message: /provide a username and password/,
  });
  assert.ok(world.clock.now() < 100);
});

test("no token is sent while authentication is disabled, and the store logs in once it is enabled", async () => {
  const world = new StoreFixture();
  const { member } = memberWithAuth(world);
  const store = world.store([member], { user });
  member.on(methods.authenticate, () => {
    throw errorResponse(etcdErrors.authNotEnabled());
  });
  member.on(methods.range, (_, { metadata }) => {
    assert.equal(metadata["authorization"], undefined);
    return rangeResponse(5);
  });
  await world.runUntil(store.range(rangeRequest("a")));
  await world.runUntil(store.range(rangeRequest("a")));
  assert.equal(member.callsOf(methods.authenticate).length, 1);
  member.on(methods.authenticate, () => ({ token: "new" }));
  member.on(methods.range, (_, { metadata }) => {
    if (metadata["authorization"] !== "new") throw errorResponse(etcdErrors.userEmpty());
    return rangeResponse(5);
  });
  await world.runUntil(store.range(rangeRequest("a")));
});

test("a slow login may take longer than the minimum login timeout if the waiting call's timeout allows it", async () => {
  const world = new StoreFixture();
  const { member } = memberWithAuth(world);
  member.on(
    methods.authenticate,
    () => new Promise((resolve) => world.clock.after(7_000, () => resolve({ token: "t" }))),
  );
  member.on(methods.put, () => putResponse(6));
  await world.runUntil(world.store([member], { user }).put(putRequest("a", "1"), { timeoutMs: 30_000 }));
  await world.runUntil(world.store([member], { user, timeoutMs: 30_000 }).put(putRequest("a", "2")));
  assert.equal(member.callsOf(methods.authenticate).length, 2);
});

test("a login that gets no response from one member is retried on another", async () => {
  const world = new StoreFixture();
  const members = world.members("a:1", "b:1");
  let logins = 0;
  for (const member of members) {
    member.on(methods.authenticate, () => (++logins === 1 ? new Promise(() => undefined) : { token: "t" }));
    member.on(methods.put, () => putResponse(6));
  }
  await world.runUntil(world.store(members, { user, timeoutMs: 30_000 }).put(putRequest("a", "1")));
  assert.equal(logins, 2);
});
