import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryKind } from "../consensus/engine.ts";
import { Auth } from "../state-machine/auth/auth.ts";
import { type AuthChange, AuthOperation as Op } from "../state-machine/auth/change.ts";
import { clusterCommand } from "../state-machine/command.ts";
import { encodeBatch } from "./batch.ts";
import { RecoveredAuth } from "./recovered-auth.ts";
import { put, TestCluster } from "./testing/replica-cluster.ts";

const enableAuthChanges: readonly AuthChange[] = [
  { operation: Op.userAdd, user: "root", secret: "x" },
  { operation: Op.roleAdd, role: "root" },
  { operation: Op.userGrantRole, user: "root", role: "root" },
  { operation: Op.enable, secret: "s" },
];

test("the recovered auth revision is the snapshot's revision plus the auth changes in the log", () => {
  const snapshot = new Auth();
  for (const change of enableAuthChanges) snapshot.apply(change);
  for (const secret of ["y", "z"]) snapshot.apply({ operation: Op.userChangePassword, user: "root", secret });
  const command = clusterCommand({ type: "auth", change: { operation: Op.roleAdd, role: "more" } });
  const data = encodeBatch({ proposer: 1n, boot: 1, sequence: 1 }, [command]);
  const { auth } = new RecoveredAuth(snapshot, [{ epoch: 1, index: 9, kind: EntryKind.command, data }]);
  assert.equal(auth?.revision, snapshot.revision + 1);
});

for (const snapshotEntries of [3, 10_000]) {
  test(`a member that restarts without a quorum recovers its users and roles (snapshot every ${snapshotEntries} entries)`, async () => {
    const cluster = await TestCluster.bootstrap([1n, 2n, 3n], { snapshotEntries, catchUpEntries: 0 });
    const leader = await cluster.leader();
    await cluster.run(leader, put("a", "1"));
    for (const change of enableAuthChanges)
      assert.equal((await cluster.run(leader, { type: "auth", change })).type, "done");
    // This command has no principal, so it must have no effect on either the keyspace or the recovered auth state.
    const refused = await cluster.run(leader, { type: "auth", change: { operation: Op.disable } });
    assert.equal(refused.type, "error");
    for (const id of cluster.members.keys()) cluster.crash(id);

    await cluster.start(leader);
    const restarted = cluster.replica(leader);
    assert.equal(
      restarted.keyspace.auth.isEnabled,
      false,
      "test precondition: the keyspace must not have caught up yet",
    );
    assert.deepEqual(
      [restarted.auth.isEnabled, restarted.auth.secret, restarted.auth.isRoot("root")],
      [true, "s", true],
    );

    for (const id of cluster.members.keys()) if (id !== leader) await cluster.start(id);
    await cluster.leader();
    await cluster.read(leader, "a");
    assert.equal(restarted.auth, restarted.keyspace.auth);
  });
}
