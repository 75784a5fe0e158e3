import assert from "node:assert/strict";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { command } from "../../server/state-machine/testing/arbitraries.ts";
import { bytesOf, codeOf, Driver, loadSnapshot, plain } from "../../server/state-machine/testing/driver.ts";
import { RoleSchema, UserSchema } from "../../shared/wire/gen/authpb/auth_pb.ts";
import { exportKeyspace } from "./export-keyspace.ts";
import { encodeRevision } from "./schema.ts";
import { EMPTY_BUCKETS, entry, fileOf, imported, put, snapshotWith, tombstone } from "./testing/files.ts";

const revisionOf = (modRevision) => encodeRevision({ modRevision, sub: 0, deleted: false });
const user = (name, fields = {}) => entry(name, toBinary(UserSchema, create(UserSchema, fields)));
const permission = ([permType, key, end]) => ({ permType, key: Buffer.from(key), rangeEnd: Buffer.from(end) });
const role = (name, all) =>
  entry(name, toBinary(RoleSchema, create(RoleSchema, { keyPermission: all.map(permission) })));
/** A member loads the imported state from its own snapshot format, which has stricter rules than etcd's. */
const started = (file) => loadSnapshot(bytesOf(imported(file).keyspace.freeze()));

function stateOf(keyspace) {
  const { revision, compactRevision, keyCount, liveBytes, historyBytes, leases } = keyspace;
  const ranges = [];
  for (let at = Math.max(1, compactRevision); at <= revision; at++)
    ranges.push(new Driver(keyspace).range({ key: "\0", rangeEnd: "\0", revision: at }).kvs.map(plain));
  const events = [];
  keyspace.forEachChange(
    compactRevision,
    (change) => events.push([plain(change), keyspace.previous(change)?.modRevision]) > 0,
  );
  const attached = new Map(leases.list().map((lease) => [lease.id, [lease, leases.keys(lease.id)]]));
  return { revision, compactRevision, keyCount, liveBytes, historyBytes, ranges, events, attached };
}

test("any keyspace is the same after an export and an import", async () => {
  const bump = fc.nat(60).map((revision) => ({ type: "bumpRevision", revision }));
  const commands = fc.array(fc.oneof({ weight: 40, arbitrary: command }, bump), { maxLength: 60, size: "max" });
  await fc.assert(
    fc.property(commands, (all) => {
      const driver = new Driver();
      for (const one of all) codeOf(() => driver.apply(one));
      const file = fileOf(exportKeyspace(driver.keyspace, new Map()), 512);
      assert.deepEqual(stateOf(imported(file).keyspace), stateOf(driver.keyspace));
      assert.deepEqual(stateOf(started(file)), stateOf(driver.keyspace));
    }),
  );
});

test("an unfinished compaction is completed", async () => {
  const commands = fc.array(
    command.filter(({ type }) => type !== "compact" && type !== "alarm"),
    { maxLength: 40, size: "max" },
  );
  await fc.assert(
    fc.property(commands, fc.nat(), (all, pick) => {
      const driver = new Driver();
      for (const one of all) codeOf(() => driver.apply(one));
      const target = 1 + (pick % driver.keyspace.revision);
      const meta = () => [entry("finishedCompactRev", revisionOf(1)), entry("scheduledCompactRev", revisionOf(target))];
      const file = fileOf({ ...exportKeyspace(driver.keyspace, new Map()), meta }, 512);
      driver.compact(target);
      assert.deepEqual(stateOf(started(file)), stateOf(driver.keyspace));
    }),
  );
});

test("the compacted revision may have lost some or all of its changes", () => {
  const meta = [entry("finishedCompactRev", revisionOf(9))];
  const some = started(snapshotWith({ meta, key: [put(9, 1, { key: "a" }), tombstone(9, 4, "b")] }));
  assert.deepEqual(
    stateOf(some).events.map(([{ key }]) => key),
    ["a", "b"],
  );
  const none = started(snapshotWith({ meta, key: [put(3, 2, { key: "a" })] }));
  assert.deepEqual([none.revision, none.compactRevision, none.keyCount], [9, 9, 1]);
});

test("keys on a missing lease are kept, and one warning names them", () => {
  const file = snapshotWith({ key: Array.from({ length: 12 }, (_, i) => put(2, i, { key: `k${10 + i}`, lease: 7n })) });
  assert.match(imported(file).warnings.join("\n"), /^keys whose lease .*: "k10", .*"k19" and 2 more$/);
  assert.deepEqual(
    stateOf(started(file)).ranges[1].map(({ lease }) => lease),
    Array(12).fill(0n),
  );
});

test("users get the access that etcd gave them, and no more", () => {
  const file = snapshotWith({
    authRoles: [
      role("r", [
        [2, "", "\0"],
        [0, "a", "b"],
        [1, "a", "b"],
        [7, "c", ""],
        [2, "z", "y"],
      ]),
    ],
    authUsers: [
      user("certificate", { options: { noPassword: true } }),
      user("odd", { password: Buffer.from("salt.hash"), roles: ["gone", "r"] }),
    ],
  });
  const { auth } = started(file);
  assert.deepEqual(auth.permissionsOf("r"), [{ access: 2, key: "a", rangeEnd: "b" }]);
  assert.deepEqual([auth.passwordOf("certificate"), auth.passwordOf("odd"), auth.rolesOf("odd")], ["", "!", ["r"]]);
  assert.match(imported(file).warnings.join("\n"), /invalid range or type.*"r"\n.*"gone" of user "odd"/);
});

test("a CORRUPT alarm and an unknown bucket get warnings, and no alarm is restored", () => {
  const alarm = [entry(Uint8Array.of(8, 26, 16, 1), ""), entry(Uint8Array.of(8, 27, 16, 2), "")];
  const { keyspace, warnings } = imported(snapshotWith({ alarm, extra: [] }));
  assert.match(warnings.join("\n"), /omitted: "extra"\n.*CORRUPT.*: 1b$/);
  assert.deepEqual(keyspace.alarms.list(), []);
});

test("content that cannot be restored whole is refused", () => {
  const cases = [
    [{ key: [put(2, 0, { key: "a" }), put(4, 0, { key: "b" })] }, /missing between revisions 2 and 4.*compact etcd/],
    [{ key: [put(2, 0, { key: "a" }), put(2, 2, { key: "b" })] }, /changes are missing/],
    [{ key: [put(2, 0, { key: "a", modRevision: 3 })] }, /change 0 of revision 2 has an invalid/],
    [{ key: [entry(revisionOf(2), "\n\u007f")] }, /cannot be decoded/],
    [{ key: [entry("key", "")] }, /not a revision/],
    [{ lease: [entry("12345678", Uint8Array.of(8, 1))] }, /has the ID 1/],
    [{ meta: [entry("storageVersion", "3.8.0")] }, /"3.8.0".*3.4 to 3.7/],
    [{ meta: [entry("scheduledCompactRev", revisionOf(2 ** 60))] }, /limit is 8000000000000000/],
    [{ auth: [entry("authEnabled", Uint8Array.of(1))] }, /without a root user/],
    [{ auth: [entry("authEnabled", Uint8Array.of(3))] }, /"authEnabled" is invalid/],
    [{ auth: [entry("authEnablee", Uint8Array.of(1))] }, /"authEnablee" is invalid/],
    [{ authUsers: [user("u".repeat(1_025))] }, /over 1024 characters/],
    [{ authUsers: [user(Uint8Array.of(255))] }, /not UTF-8/],
    [{ authUsers: [user("u", { roles: Array(20_001).fill("r") })] }, /20001 roles/],
    [{ authRoles: [role("r", Array(20_001).fill([0, "a", ""]))] }, /20001 permissions/],
  ];
  for (const [buckets, message] of cases) assert.throws(() => imported(snapshotWith(buckets)), message);
  const { auth: _, ...withoutAuth } = EMPTY_BUCKETS;
  assert.throws(() => imported(fileOf(withoutAuth)), /no bucket "auth"/);
});

test("the memory budget counts the history, but not versions that a compaction will remove", () => {
  const key = Array.from({ length: 50 }, (_, i) => put(2 + i, 0, { key: "a", value: "v".repeat(1_000) }));
  assert.throws(() => imported(snapshotWith({ key }), 10_000), /more than the 10000 bytes.*compact etcd/);
  const meta = [entry("scheduledCompactRev", revisionOf(50))];
  assert.equal(imported(snapshotWith({ key, meta }), 10_000).keyspace.revision, 51);
});
