import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { MemberId } from "../../environment.ts";
import type { PeerProgress, Status } from "../consensus/engine.ts";
import { createMembership } from "../consensus/membership.ts";
import type { Member, MemberRegistry } from "../state-machine/members.ts";
import type { MemberChange } from "./interface.ts";
import { changeMembership } from "./membership-changes.ts";

const healthy: PeerProgress = {
  learner: false,
  state: "replicate",
  match: 10,
  next: 11,
  inflightMessages: 0,
  inflightBytes: 0,
  active: true,
  lostData: false,
  untrusted: false,
};

/**
 * Attempts a change on member 1, the leader of three voters, with the given overrides of its peers' progress. Returns
 * the error code, or null if the change is proposed.
 */
async function tryChange(
  change: MemberChange,
  peers: Readonly<Record<string, Partial<PeerProgress>>>,
  phase2Quorum?: number,
): Promise<unknown> {
  const ids = [1n, 2n, 3n];
  const member = (id: MemberId): Member => ({
    id,
    name: `m${id}`,
    peerUrls: [`http://10.0.0.${id}:2380`],
    clientUrls: [],
    isLearner: false,
  });
  const status: Partial<Status> = {
    id: 1n,
    membership: createMembership(ids),
    phase2Quorum,
    peers: new Map([2n, 3n].map((id) => [id, { ...healthy, ...peers[String(id)] }])),
  };
  const registry: Partial<MemberRegistry> = {
    list: () => ids.map(member),
    get: () => null,
    wasRemoved: () => false,
  };
  try {
    await changeMembership(change, {
      status: () => status as Status,
      members: () => registry as MemberRegistry,
      strict: true,
      reconfigure: (plan, done) => {
        try {
          plan();
          done(null);
        } catch (error) {
          done(error as Parameters<typeof done>[0]);
        }
      },
    });
    return null;
  } catch (error) {
    return (error as { code: string }).code;
  }
}

describe("a change that would leave no working majority is refused", () => {
  const remove: MemberChange = { type: "remove", id: 3n };
  const add: MemberChange = { type: "add", peerUrls: ["http://10.0.0.9:2380"], learner: false };

  test("an addition or a removal is proposed if all voters are healthy", async () => {
    assert.equal(await tryChange(remove, {}), null);
    assert.equal(await tryChange(add, {}), null);
  });

  test("with three voters, a change is refused if it would leave an unresponsive voter in the cluster", async () => {
    const code = await tryChange(remove, { 2: { active: false } });
    assert.match(String(code), /UNHEALTHY/);
    assert.equal(await tryChange(add, { 2: { active: false } }), code);
    assert.equal(await tryChange(remove, { 3: { active: false } }), null);
  });

  test("with a phase 2 quorum of one or of all voters, a removal requires every remaining voter to be healthy", async () => {
    const removal: MemberChange = { type: "remove", id: 2n };
    for (const phase2Quorum of [1, 3]) {
      assert.equal(await tryChange(removal, {}, phase2Quorum), null);
      assert.match(String(await tryChange(removal, { 3: { untrusted: true } }, phase2Quorum)), /UNHEALTHY/);
      // The new voter has not started, and with a phase 2 quorum of 1 an election would need it.
      assert.match(String(await tryChange(add, {}, phase2Quorum)), phase2Quorum === 1 ? /STARTED/ : /null/);
    }
  });

  // Found by simulator seed 1000237. An untrusted voter's vote is not counted, so no leader could be elected after the
  // removal.
  test("a change is refused if a remaining voter responds but may have lost acknowledged data", async () => {
    const code = await tryChange(remove, { 2: { untrusted: true } });
    assert.match(String(code), /UNHEALTHY/);
    assert.equal(await tryChange(add, { 3: { untrusted: true } }), code);
    assert.equal(await tryChange(remove, { 3: { untrusted: true } }), null);
  });
});

// Found by simulator seed 505959. The new member had already persisted its ID when its addition was lost in a leader
// failure. The repeated addition assigned a different ID, which did not match the member's disk.
test("adding the same peer URLs again yields the same member ID, unless the member with that ID was removed", async () => {
  const removed = new Set<MemberId>();
  const addMember = async (peerUrls: readonly string[]): Promise<MemberId> => {
    const members: Member[] = [];
    const registry: Partial<MemberRegistry> = {
      list: () => members,
      get: (id) => members.find((member) => member.id === id) ?? null,
      wasRemoved: (id) => removed.has(id),
    };
    const { member } = await changeMembership(
      { type: "add", peerUrls, learner: true },
      {
        status: () => ({}) as Status,
        members: () => registry as MemberRegistry,
        strict: true,
        reconfigure: (plan, done) => {
          plan();
          done(null);
        },
      },
    );
    return member.id;
  };
  const urls = ["http://10.0.0.4:2380", "http://10.1.0.4:2380"];
  const first = await addMember(urls);
  assert.equal(await addMember(urls.toReversed()), first);
  assert.notEqual(await addMember(["http://10.0.0.5:2380"]), first);
  removed.add(first);
  const second = await addMember(urls);
  assert.notEqual(second, first);
  assert.equal(await addMember(urls), second);
});
