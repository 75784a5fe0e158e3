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

/** What the leader 1 of three voters says to a change, its peers being like this; null: it proposes it. */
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

  test("all voters are sound: it is proposed", async () => {
    assert.equal(await tryChange(remove, {}), null);
    assert.equal(await tryChange(add, {}), null);
  });

  test("one that stays, or is needed beside a new one, is silent", async () => {
    const code = await tryChange(remove, { 2: { active: false } });
    assert.match(String(code), /UNHEALTHY/);
    assert.equal(await tryChange(add, { 2: { active: false } }), code);
    assert.equal(await tryChange(remove, { 3: { active: false } }), null);
  });

  test("where one copy commits, all who stay must be there to elect; where all must, too", async () => {
    const removal: MemberChange = { type: "remove", id: 2n };
    for (const phase2Quorum of [1, 3]) {
      assert.equal(await tryChange(removal, {}, phase2Quorum), null);
      assert.match(String(await tryChange(removal, { 3: { untrusted: true } }, phase2Quorum)), /UNHEALTHY/);
      // It has not started, and would be needed.
      assert.match(String(await tryChange(add, {}, phase2Quorum)), phase2Quorum === 1 ? /STARTED/ : /null/);
    }
  });

  // Its vote counts for nothing, so without the one that goes nobody could be elected: seed 1000237 of the simulator.
  test("it answers, but cannot prove that it kept what it acknowledged", async () => {
    const code = await tryChange(remove, { 2: { untrusted: true } });
    assert.match(String(code), /UNHEALTHY/);
    assert.equal(await tryChange(add, { 3: { untrusted: true } }), code);
    assert.equal(await tryChange(remove, { 3: { untrusted: true } }), null);
  });
});

// Seed 505959 of the simulator: the new member had written down who it is when its addition was lost with the leader. The
// next addition made it somebody else, for whom its disk is not.
test("a member that is added again after its addition was lost is the same; one that was removed is not", async () => {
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
