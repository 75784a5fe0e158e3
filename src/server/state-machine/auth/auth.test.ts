import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { CLUSTER, type Command, encodeCommand, type Principal, signed } from "../command.ts";
import { Keyspace, KeyspaceLoader } from "../keyspace.ts";
import { authorize } from "./authorize.ts";
import { Access, type AuthChange, AuthOperation as Op } from "./change.ts";

/** Wraps a keyspace, and applies commands on behalf of given users. */
class AuthFixture {
  keyspace = new Keyspace();

  /** Applies a command as `principal`. Returns "ok" or the error code. */
  apply(principal: Principal, command: Command): string {
    const result = this.keyspace.apply(signed(principal, encodeCommand(command)));
    return result.type === "error" ? result.error.code : "ok";
  }

  change(change: AuthChange, principal: Principal = CLUSTER): string {
    return this.apply(principal, { type: "auth", change });
  }

  /**
   * Enables authentication with three users: ann can read the prefix a/ and write a/1, ben can read and write b, and
   * root has the root role.
   */
  static enabled(): AuthFixture {
    const fixture = new AuthFixture();
    const changes: readonly AuthChange[] = [
      { operation: Op.userAdd, user: "root", secret: "x" },
      { operation: Op.roleAdd, role: "root" },
      { operation: Op.userGrantRole, user: "root", role: "root" },
      { operation: Op.userAdd, user: "ann", secret: "x" },
      { operation: Op.userAdd, user: "ben", secret: "x" },
      { operation: Op.roleAdd, role: "reader" },
      { operation: Op.roleAdd, role: "writer" },
      { operation: Op.roleAdd, role: "other" },
      { operation: Op.roleGrantPermission, role: "reader", access: Access.read, key: "a/", rangeEnd: "a/5" },
      { operation: Op.roleGrantPermission, role: "reader", access: Access.read, key: "a/5", rangeEnd: "a0" },
      { operation: Op.roleGrantPermission, role: "writer", access: Access.write, key: "a/1" },
      { operation: Op.roleGrantPermission, role: "other", access: Access.readWrite, key: "b" },
      { operation: Op.userGrantRole, user: "ann", role: "reader" },
      { operation: Op.userGrantRole, user: "ann", role: "writer" },
      { operation: Op.userGrantRole, user: "ben", role: "other" },
      { operation: Op.enable, secret: "s" },
    ];
    for (const change of changes) assert.equal(fixture.change(change), "ok");
    return fixture;
  }
}

const put = (key: string, overrides: object = {}): Command => ({
  type: "put",
  request: { key, value: "x", lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false, ...overrides },
});
const read = (key: string, rangeEnd = ""): Command => ({
  type: "txn",
  request: { compare: [], success: [{ type: "range", request: rangeRequest(key, { rangeEnd }) }], failure: [] },
});

test("a command is authorized against the combined roles of the user that it names", () => {
  const fixture = AuthFixture.enabled();
  const cases: readonly (readonly [Principal, Command, string])[] = [
    ["ann", put("a/1"), "ok"],
    ["ann", put("a/1", { prevKv: true }), "ok"],
    ["ann", put("a/2"), "PERMISSION_DENIED"],
    ["ann", read("a/"), "ok"],
    ["ann", read("a/", "a0"), "ok"],
    ["ann", read("a/", "a1"), "PERMISSION_DENIED"],
    ["ann", read("a/", "\0"), "PERMISSION_DENIED"],
    ["ann", read("b"), "PERMISSION_DENIED"],
    ["ben", put("b"), "ok"],
    ["ben", put("a/1"), "PERMISSION_DENIED"],
    ["nobody", put("b"), "PERMISSION_DENIED"],
    ["nobody", { type: "leaseGrant", id: 1n, ttl: 5 }, "PERMISSION_DENIED"],
    [null, put("b"), "USER_EMPTY"],
    [null, { type: "compact", revision: 2 }, "USER_EMPTY"],
    ["root", put("c"), "ok"],
    [CLUSTER, put("c"), "ok"],
    ["ann", { type: "alarm", action: "activate", memberId: 1n, alarm: 2 }, "PERMISSION_DENIED"],
  ];
  for (const [principal, command, expected] of cases) {
    assert.equal(
      fixture.apply(principal, command),
      expected,
      `${principal}: ${JSON.stringify(command, (_, v) => `${v}`)}`,
    );
  }
});

test("comparisons and prevKv require read permission, and all branches of a transaction must be permitted", () => {
  const fixture = AuthFixture.enabled();
  const txn = (parts: object): Command => ({
    type: "txn",
    request: { compare: [], success: [], failure: [], ...parts },
  });
  const compare = { key: "c", rangeEnd: "", result: 0, target: 0, version: 0 } as never;
  const write = { type: "put", request: (put("a/2") as Extract<Command, { type: "put" }>).request } as const;
  const remove = { type: "deleteRange", request: { key: "a/1", rangeEnd: "a/2", prevKv: false } } as const;
  assert.equal(fixture.apply("ann", txn({ compare: [compare] })), "PERMISSION_DENIED");
  assert.equal(fixture.apply("ann", txn({ failure: [write] })), "PERMISSION_DENIED");
  assert.equal(
    fixture.apply("ann", txn({ success: [{ type: "txn", request: { compare: [], success: [], failure: [write] } }] })),
    "PERMISSION_DENIED",
  );
  assert.equal(fixture.apply("ann", txn({ success: [remove] })), "PERMISSION_DENIED");
  assert.equal(
    fixture.change({ operation: Op.roleRevokePermission, role: "reader", key: "a/", rangeEnd: "a/5" }),
    "ok",
  );
  assert.equal(fixture.apply("ann", put("a/1")), "ok");
  assert.equal(fixture.apply("ann", put("a/1", { prevKv: true })), "PERMISSION_DENIED");
});

test("revoking a lease or attaching a key to it requires write permission on all of its keys", () => {
  const fixture = AuthFixture.enabled();
  assert.equal(fixture.apply("ann", { type: "leaseGrant", id: 7n, ttl: 60 }), "ok");
  assert.equal(fixture.apply("ann", put("a/1", { lease: 7n })), "ok");
  assert.equal(fixture.apply("ben", put("b", { lease: 7n })), "PERMISSION_DENIED");
  assert.equal(fixture.apply("ben", { type: "leaseRevoke", id: 7n }), "PERMISSION_DENIED");
  assert.equal(fixture.apply("root", put("c", { lease: 7n })), "ok");
  assert.equal(fixture.apply("ann", { type: "leaseRevoke", id: 7n }), "PERMISSION_DENIED");
  assert.equal(fixture.apply(CLUSTER, { type: "leaseRevoke", id: 7n }), "ok");
});

test("a transaction checks a lease's keys only once, however many keys it attaches", () => {
  const { keyspace } = AuthFixture.enabled();
  const { request } = put("a/1", { lease: 7n }) as Extract<Command, { type: "put" }>;
  const success = Array.from({ length: 128 }, () => ({ type: "put", request }) as const);
  let keysCalls = 0;
  const leases = { ...keyspace.leases, keys: () => [`a/${++keysCalls}`] } as unknown as typeof keyspace.leases;
  authorize(keyspace.auth, leases, "ann", { type: "txn", request: { compare: [], success, failure: [] } });
  assert.equal(keysCalls, 1);
});

test("invalid auth changes are rejected with etcd's errors, and root cannot lock itself out", () => {
  const empty = new AuthFixture();
  assert.equal(empty.change({ operation: Op.enable, secret: "s" }), "ROOT_USER_NOT_EXIST");
  empty.change({ operation: Op.userAdd, user: "root" });
  assert.equal(empty.change({ operation: Op.enable, secret: "s" }), "ROOT_ROLE_NOT_EXIST");
  assert.equal(empty.keyspace.auth.isEnabled, false);

  const fixture = AuthFixture.enabled();
  const cases: readonly (readonly [AuthChange, string])[] = [
    [{ operation: Op.userAdd, user: "ann" }, "USER_ALREADY_EXISTS"],
    [{ operation: Op.userAdd, user: "" }, "USER_EMPTY"],
    [{ operation: Op.userAdd, user: "x".repeat(65_536) }, "REQUEST_TOO_LARGE"],
    [{ operation: Op.userDelete, user: "root" }, "INVALID_AUTH_MANAGEMENT"],
    [{ operation: Op.userDelete, user: "x" }, "USER_NOT_FOUND"],
    [{ operation: Op.userRevokeRole, user: "root", role: "root" }, "INVALID_AUTH_MANAGEMENT"],
    [{ operation: Op.userRevokeRole, user: "ann", role: "other" }, "ROLE_NOT_GRANTED"],
    [{ operation: Op.userGrantRole, user: "ann", role: "x" }, "ROLE_NOT_FOUND"],
    [{ operation: Op.roleAdd, role: "reader" }, "ROLE_ALREADY_EXISTS"],
    [{ operation: Op.roleAdd, role: "" }, "ROLE_EMPTY"],
    [{ operation: Op.roleDelete, role: "root" }, "INVALID_AUTH_MANAGEMENT"],
    [{ operation: Op.roleRevokePermission, role: "reader", key: "a/" }, "PERMISSION_NOT_GRANTED"],
  ];
  assert.equal(fixture.change({ operation: Op.userAdd, user: "machine" }), "ok");
  assert.equal(fixture.change({ operation: Op.userChangePassword, user: "machine", secret: "y" }), "ok");
  assert.equal(fixture.keyspace.auth.passwordOf("machine"), "", "the user still has no password");
  const { revision } = fixture.keyspace.auth;
  for (const [change, code] of cases) assert.equal(fixture.change(change), code);
  assert.equal(fixture.keyspace.auth.revision, revision);
  for (const principal of ["ann", null]) assert.notEqual(fixture.change({ operation: Op.disable }, principal), "ok");
  assert.equal(fixture.change({ operation: Op.roleDelete, role: "writer" }, "root"), "ok");
  assert.deepEqual(fixture.keyspace.auth.rolesOf("ann"), ["reader"]);
  assert.equal(fixture.apply("ann", put("a/1")), "PERMISSION_DENIED");
});

test("a snapshot preserves users, roles and permissions, and they are enforced after loading", () => {
  const fixture = AuthFixture.enabled();
  const loader = new KeyspaceLoader();
  for (const chunk of fixture.keyspace.freeze().chunks(1_000)) loader.push(chunk);
  const copy = new AuthFixture();
  copy.keyspace = loader.finish();
  const { auth } = copy.keyspace;
  const summarize = (registry: typeof auth): unknown => [
    registry.isEnabled,
    registry.revision,
    registry.secret,
    registry.users(),
    registry.roles(),
  ];
  assert.deepEqual(summarize(auth), summarize(fixture.keyspace.auth));
  for (const user of auth.users()) assert.deepEqual(auth.rolesOf(user), fixture.keyspace.auth.rolesOf(user));
  for (const role of auth.roles())
    assert.deepEqual(auth.permissionsOf(role), fixture.keyspace.auth.permissionsOf(role));
  assert.equal(copy.apply("ann", put("a/1")), "ok");
  assert.equal(copy.apply("ann", put("b")), "PERMISSION_DENIED");
});

test("a put by an arbitrary user is denied only if auth is enabled and the user is neither root nor the cluster's own identity", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: "grapheme", maxLength: 40 }), fc.boolean(), (name, isEnabled) => {
      const fixture = isEnabled ? AuthFixture.enabled() : new AuthFixture();
      assert.equal(
        fixture.apply(name, put("q")),
        !isEnabled || name === CLUSTER || name === "root" ? "ok" : "PERMISSION_DENIED",
      );
    }),
  );
});

test("look-alike user names are not confused with root or the cluster", () => {
  const fixture = AuthFixture.enabled();
  for (const name of ["\ufeff", "\ufeffroot", "root\0", "Root"]) {
    assert.equal(fixture.change({ operation: Op.userAdd, user: name }), "ok");
    assert.equal(fixture.apply(name, put("q")), "PERMISSION_DENIED", JSON.stringify(name));
  }
});

test("a compaction command from a user without the root role is applied, so that existing logs can be replayed", () => {
  const fixture = AuthFixture.enabled();
  for (const key of ["a/1", "a/2"]) assert.equal(fixture.apply("root", put(key)), "ok");
  assert.equal(fixture.apply("ben", { type: "compact", revision: 3 }), "ok");
  assert.equal(fixture.apply("root", { type: "compact", revision: 3 }), "COMPACTED");
});
