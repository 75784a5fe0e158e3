import assert from "node:assert/strict";
import { test } from "node:test";
import { rangeRequest } from "../../shared/wire/range-request.ts";
import { clusterCommand } from "./command.ts";
import { type CommandResult, Keyspace, KeyspaceLoader } from "./keyspace.ts";
import { encodeMemberContext } from "./members.ts";
import { MAX_BUMPED_REVISION } from "./mvcc.ts";

function reloaded(keyspace: Keyspace): Keyspace {
  const loader = new KeyspaceLoader();
  for (const chunk of keyspace.freeze().chunks(64)) loader.push(chunk);
  return loader.finish();
}

function bootstrapped(): Keyspace {
  const keyspace = new Keyspace();
  const member = { id: 1n, name: "", peerUrls: [], clientUrls: [], isLearner: false };
  keyspace.applyMembership(encodeMemberContext({ op: "genesis", members: [member] }));
  return keyspace;
}

const publication = { type: "memberAttributes", id: 1n, name: "a", clientUrls: [] } as const;

function propose(keyspace: Keyspace, id: bigint, isLate: boolean): bigint {
  keyspace.apply(clusterCommand({ ...publication, bootstrap: { id, isLate } }));
  return reloaded(keyspace).members.bootstrapId;
}

test("the first bootstrap ID is permanent", () => {
  const keyspace = bootstrapped();
  const id = 2n ** 64n - 2n;
  assert.deepEqual(
    [propose(keyspace, id, false), propose(keyspace, 2n, false), propose(keyspace, 3n, true)],
    [id, id, id],
  );
});

test("once a member has published its name in a cluster without a bootstrap ID, only a proposal marked isLate can set that ID", () => {
  const keyspace = bootstrapped();
  keyspace.apply(clusterCommand(publication));
  assert.deepEqual([propose(keyspace, 2n, false), propose(keyspace, 3n, true)], [0n, 3n]);
});

test("a revision bump keeps keys, compacts history, survives snapshots and never lowers the revision", () => {
  let keyspace = new Keyspace();
  const request = { key: "k", value: "v", lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
  const put = clusterCommand({ type: "put", request });
  const bump = (revision: number): CommandResult => keyspace.apply(clusterCommand({ type: "bumpRevision", revision }));
  keyspace.apply(put);
  for (const revision of [2 ** 31 - 1, 2 ** 32 - 1, MAX_BUMPED_REVISION]) {
    assert.equal(bump(revision).revision, revision);
    assert.equal(reloaded(keyspace).compactRevision, revision);
    keyspace.apply(put);
    keyspace = reloaded(keyspace);
    const [kv] = keyspace.range(rangeRequest("k")).kvs;
    assert.deepEqual([kv?.createRevision, kv?.modRevision], [2, revision + 1]);
    assert.equal(keyspace.range(rangeRequest("k", { revision })).count, 1);
    assert.throws(() => keyspace.range(rangeRequest("k", { revision: revision - 1 })), { code: "COMPACTED" });
    assert.equal(bump(5).revision, revision + 1);
  }
  assert.equal(bump(MAX_BUMPED_REVISION + 1).type, "error");
  assert.equal(keyspace.members.requiredFormat, 2);
});
