import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeCommand, encodeCommand } from "../state-machine/command.ts";
import { Keyspace } from "../state-machine/keyspace.ts";
import { Leasing } from "./leasing.ts";

function setupLeader() {
  const keyspace = new Keyspace();
  keyspace.apply(encodeCommand({ type: "leaseGrant", id: 7n, ttl: 2 }));
  const state = { now: 0, leaderEpoch: 5, proposed: [] as { command: string; epoch: number }[] };
  const leasing = new Leasing({
    clock: {
      now: () => state.now,
      wallClock: () => 0,
      after: () => ({ cancel() {} }),
      soon: (run) => run(),
      afterEvent: (run) => run(),
    },
    keyspace: () => keyspace,
    leaderEpoch: () => state.leaderEpoch,
    propose: (command, epoch) => state.proposed.push({ command: decodeCommand(command).type, epoch }),
    linearize: (done) => done(null),
    expired: () => {},
    carryOver: { keep() {}, fetch() {}, tick() {} },
  });
  leasing.promote();
  return { state, leasing };
}

test("a leader proposes the revocation of an expired lease in its own epoch", () => {
  const { state, leasing } = setupLeader();
  state.now = 1_999;
  leasing.tick();
  assert.deepEqual(state.proposed.splice(0), [{ command: "leaseCheckpoint", epoch: 5 }]);
  state.now = 2_000;
  leasing.tick();
  assert.deepEqual(state.proposed, [{ command: "leaseRevoke", epoch: 5 }]);
});

// Found by simulator seed 192. The leader's process was paused, and its successor renewed the lease. On resuming, the
// old leader ran a tick after its engine had learned of the new epoch but before the replica had. It proposed the
// revocation in the new epoch, so it was applied.
test("once the engine has stepped down, no lease is revoked or renewed, even before demote() is called", async () => {
  const { state, leasing } = setupLeader();
  state.now = 60_000;
  state.leaderEpoch = 0;
  leasing.tick();
  assert.deepEqual(state.proposed, []);
  assert.equal(leasing.epoch, 0);
  await assert.rejects(leasing.renew(7n), { code: "NOT_LEADER" });
});

test("promote() in a new epoch restarts the TTL of a lease, even if demote() was not called first", () => {
  const { state, leasing } = setupLeader();
  state.now = 1_500;
  state.leaderEpoch = 9;
  leasing.promote();
  state.now = 3_499;
  leasing.tick();
  assert.deepEqual(state.proposed.splice(0), [{ command: "leaseCheckpoint", epoch: 9 }]);
  state.now = 3_500;
  leasing.tick();
  assert.deepEqual(state.proposed, [{ command: "leaseRevoke", epoch: 9 }]);
});
