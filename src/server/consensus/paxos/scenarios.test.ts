/**
 * Regression tests for bugs found in other systems, and edge cases of this implementation (docs/internals/paxos.md).
 * Scenario numbers in titles refer to scenarios/failures.md.
 */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../../environment.ts";
import { QuorateError } from "../../../errors.ts";
import { EntryKind } from "../engine.ts";
import { createMembership } from "../membership.ts";
import { Cluster, type ClusterOptions } from "../testing/cluster.ts";
import { decodeHardState } from "./hard-state.ts";
import { paxosKind } from "./kind.ts";
import type { Message } from "./messages.ts";
import type { Paxos } from "./paxos.ts";
import { change, command, noop, ofType, PaxosHarness, reportedSlot } from "./testing/harness.ts";

function cluster(options: Partial<ClusterOptions> = {}): Cluster {
  return new Cluster(paxosKind, { seed: 7, voters: [1n, 2n, 3n], ...options });
}

function put(c: Cluster, id: MemberId, text: string): number {
  return c.propose(id, new TextEncoder().encode(text));
}

const commandAt = (c: Cluster, id: MemberId, index: number): string => {
  const entry = c.engine(id).entryAt(index);
  return entry?.kind === EntryKind.command ? new TextDecoder().decode(entry.data) : "";
};

describe("phase 1 (scenario 54)", () => {
  it("a member never reuses a round after a restart", () => {
    const harness = new PaxosHarness();
    const prepares = ofType(harness.campaign().sent, "prepare");
    const { epoch } = harness.engine.status;
    assert.equal(prepares.length, 2);
    // Prepares are held until the round is durable.
    assert.ok(prepares.every(({ requiredWrite }) => requiredWrite > 0));
    const state = { round: epoch, proposer: 1n };
    const restarted = new PaxosHarness({ state });
    restarted.campaign();
    assert.equal(restarted.engine.status.epoch, epoch + 1);
  });

  it("a candidate counts its own promise only once it is durable, and a duplicate promise only once", () => {
    const harness = new PaxosHarness({ voters: [1n, 2n, 3n, 4n, 5n] });
    harness.campaign([2n, 3n]);
    harness.promise(2n);
    harness.promise(2n);
    harness.promise(3n);
    assert.equal(harness.engine.status.role, "candidate");
    harness.sync();
    assert.equal(harness.engine.status.role, "leader");
  });

  it("a multi-part promise counts once all parts arrive, and the prepare is resent if a part is lost", () => {
    const harness = new PaxosHarness();
    harness.campaign();
    harness.sync();
    const firstSlot = 2;
    const part = (replySeq: number, partIndex: number, partFirstSlot: number): Message => ({
      type: "promise",
      firstSlot,
      decided: 1,
      replySeq,
      partIndex,
      partCount: 2,
      partFirstSlot,
      slots: [reportedSlot(command(1, partFirstSlot), 1)],
    });
    // Parts may arrive in any order, but parts of different replies are not combined.
    harness.receive(2n, part(1, 1, 3));
    harness.receive(2n, part(2, 0, 2));
    assert.equal(harness.engine.status.role, "candidate");
    const resent = harness.tick(120).sent;
    assert.deepEqual(
      ofType(resent, "prepare").map(({ to }) => to),
      [2n, 3n],
    );
    harness.receive(2n, part(1, 1, 3));
    assert.equal(harness.engine.status.role, "candidate");
    harness.receive(2n, part(2, 1, 3));
    assert.equal(harness.engine.status.role, "leader");
    assert.deepEqual(harness.slots, ["1/2", "1/3", "=2/4"]);
  });

  it("elects a leader that recovers the last accepted value despite 40% message loss and multi-part promises", () => {
    const c = cluster({ engine: { maxMessageBytes: 64 } });
    const oldLeader = c.elect();
    c.network.filter = (_from, _to, { type }) => type !== "accepted";
    for (let i = 0; i < 6; i++) put(c, oldLeader, `value number ${i} of six`);
    c.run(50);
    c.network.filter = () => true;
    c.crash(oldLeader);
    c.network.lossRate = 0.4;
    const leader = c.elect(60_000);
    c.network.lossRate = 0;
    c.runUntil(
      () => c.haveConverged([...c.members.keys()].filter((id) => id !== oldLeader)),
      5_000,
      "the members converge",
    );
    assert.equal(commandAt(c, leader, c.committed - 1), "value number 5 of six");
  });

  it("another member is elected if the promises to a lagging candidate exceed the link's capacity", () => {
    const c = cluster();
    const oldLeader = c.elect();
    const [lagging = 0n] = [...c.members.keys()].filter((id) => id !== oldLeader);
    c.crash(lagging);
    for (let i = 0; i < 80; i++) {
      c.propose(oldLeader, new Uint8Array(900));
      c.run(5);
    }
    c.crash(oldLeader);
    c.start(lagging);
    // For the first 10 s, drop the lagging member's pre-vote responses, so that the other member cannot win. Each link
    // carries at most 32 KiB per burst.
    const dropUntil = c.time + 10_000;
    const queue = { link: "", at: 0, bytes: 0 };
    c.network.filter = (from, to, { type }, { length }) => {
      if (from === lagging && type === "preVoteResponse") return c.time > dropUntil;
      const link = `${from}>${to}`;
      if (queue.link !== link || queue.at !== c.time) Object.assign(queue, { link, at: c.time, bytes: 0 });
      queue.bytes += length;
      return queue.bytes <= 32 * 1024;
    };
    c.run(10_000);
    assert.notEqual(c.elect(20_000), lagging);
  });

  it("a lagging member is eventually elected if it is the only one that can reach a quorum", () => {
    const c = cluster({ voters: [1n, 2n, 3n, 4n, 5n] });
    const oldLeader = c.elect();
    const [lagging = 0n, left = 0n, right = 0n, dead = 0n] = [...c.members.keys()].filter((id) => id !== oldLeader);
    c.crash(lagging);
    for (let i = 0; i < 10; i++) {
      c.propose(oldLeader, new Uint8Array(900));
      c.run(20);
    }
    c.crash(oldLeader);
    c.crash(dead);
    c.cutBetween(left, right);
    // Drop the first pre-vote to `right`, so that `left` and `right` have different `lagRejections` counts.
    let preVotes = 0;
    c.network.filter = (from, to, { type }) => type !== "preVote" || from !== lagging || to !== right || ++preVotes > 1;
    c.start(lagging);
    assert.equal(c.elect(30_000), lagging);
  });

  it("a candidate recovers each value in a promise into its original slot, even if the acceptor has decided more slots than the candidate", () => {
    // OCons#21: member 2 has decided up to slot 3, so its first undecided value belongs in slot 4, not in an earlier
    // slot.
    const harness = new PaxosHarness({ slots: [[1, 1]] });
    harness.campaign();
    harness.sync();
    const effects = harness.promise(2n, {
      firstSlot: 2,
      decided: 3,
      slots: [reportedSlot(command(1, 2), 0), reportedSlot(command(1, 3), 0), reportedSlot(command(1, 4), 1)],
    });
    assert.deepEqual(harness.slots, ["1/2", "1/3", "1/4", "=2/5"]);
    assert.deepEqual(
      effects.committed.map(({ index }) => index),
      [2, 3],
    );
  });

  it("a new leader selects the value accepted in the highest round, and fills gaps with no-ops", () => {
    const harness = new PaxosHarness({ slots: [[2, 2], null, [3, 3]], state: { round: 4 } });
    harness.campaign();
    harness.sync();
    harness.promise(3n, { slots: [reportedSlot(command(2, 2, "newer"), 4)] });
    assert.deepEqual(harness.slots, ["2/2", "=2/3", "3/4", "=5/5"]);
    assert.equal(new TextDecoder().decode(harness.engine.entryAt(2)?.data), "newer");
  });

  it("an untrusted acceptor (wiped or damaged) neither promises nor campaigns (palantir/atlasdb#1508)", () => {
    const harness = new PaxosHarness({ start: { untrusted: true } });
    assert.equal(ofType(harness.prepare(2n, 9, 2).sent, "nack").length, 1);
    for (let i = 0; i < 200; i++) harness.tick(25);
    assert.equal(harness.engine.status.role, "follower");
  });

  // Simulator seed 200596: a damaged log ended before the write that filled a hole, while the hard state was newer.
  it("a member ignores its saved decided index if its log lost its last writes", () => {
    const harness = new PaxosHarness({
      slots: [[1, 1], null, [1, 1]],
      state: { decided: 4 },
      start: { untrusted: true },
    });
    assert.deepEqual([harness.engine.status.commit, harness.takeEffects().committed], [0, []]);
    // The member ignores its saved decided index, and takes the values and the decided index from the leader.
    harness.accept(2n, 2, [change(1, 1, createMembership([1n, 2n, 3n])), command(1, 2), command(2, 3)], 3);
    assert.deepEqual(harness.slots.slice(0, 2), ["1/2", "2/3"]);
    assert.equal(harness.engine.status.commit, 3);
  });

  it("an acceptor rejects a prepare request for slots that it has compacted", () => {
    const membership = createMembership([1n, 2n, 3n]);
    const snapshot = { index: 9, epoch: 1, membership };
    const harness = new PaxosHarness({ start: { snapshot, entries: [] } });
    assert.equal(ofType(harness.prepare(2n, 9, 9).sent, "nack").length, 1);
    assert.equal(ofType(harness.prepare(3n, 10, 10).sent, "promise").length, 1);
  });
});

describe("a learner", () => {
  it("is not elected after a full restart, even if it has only a snapshot", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const c = cluster({ seed, learners: [4n], snapshotEvery: 5, keepEntries: 0 });
      const leader = c.elect();
      c.runUntil(
        () => {
          if (c.member(4n).disk.snapshot?.meta.index === c.committed) return true;
          put(c, leader, "more");
          c.run(200);
          return false;
        },
        10_000,
        "the learner's snapshot covers all committed slots",
      );
      for (const id of c.members.keys()) c.crash(id);
      for (const id of c.members.keys()) c.start(id);
      c.runUntil(() => c.leader !== 0n, 10_000, "a leader is elected");
      assert.notEqual(c.leader, 4n, `seed ${seed}`);
    }
  });
});

describe("dueling proposers (scenario 54)", () => {
  it("randomized backoff elects a leader within a few rounds", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const c = cluster({ seed, voters: [1n, 2n, 3n, 4n, 5n] });
      // Make all members schedule an early election at the same time.
      for (const id of c.members.keys()) {
        for (const peer of c.members.keys()) if (peer !== id) c.feed(id, { type: "linkUp", peer });
      }
      c.elect(10_000);
      assert.ok(c.engine(c.leader).status.epoch < 8, `seed ${seed} took ${c.engine(c.leader).status.epoch} rounds`);
    }
  });

  it("a nack with a higher round ends the candidacy, and the next attempt uses a round above it", () => {
    const harness = new PaxosHarness();
    harness.campaign();
    harness.sync();
    harness.receive(3n, { type: "nack", requestedRound: harness.engine.status.epoch }, { round: 9 });
    assert.deepEqual([harness.engine.status.role, harness.engine.status.epoch], ["follower", 9]);
    harness.campaign();
    assert.equal(harness.engine.status.epoch, 10);
  });

  it("a candidate that receives nacks without a higher round keeps campaigning until it can no longer reach a quorum", () => {
    const harness = new PaxosHarness({ voters: [1n, 2n, 3n, 4n, 5n] });
    harness.campaign([2n, 3n]);
    harness.sync();
    const requestedRound = harness.engine.status.epoch;
    harness.receive(2n, { type: "nack", requestedRound });
    harness.receive(3n, { type: "nack", requestedRound });
    assert.equal(harness.engine.status.role, "candidate");
    harness.receive(4n, { type: "nack", requestedRound });
    assert.equal(harness.engine.status.role, "follower");
  });

  it("a member that rejoins after a partition does not depose the leader", () => {
    const c = cluster();
    const leader = c.elect();
    const isolated = [...c.members.keys()].find((id) => id !== leader) as MemberId;
    const { epoch } = c.engine(leader).status;
    c.isolate(isolated);
    c.run(20_000);
    c.heal();
    c.run(5_000);
    assert.deepEqual([c.leader, c.engine(leader).status.epoch], [leader, epoch]);
  });

  it("a broken link between the leader and one follower causes no election", () => {
    const c = cluster();
    const leader = c.elect();
    const [a] = [...c.members.keys()].filter((id) => id !== leader) as [MemberId];
    const { epoch } = c.engine(leader).status;
    c.cutBetween(a, leader);
    c.run(30_000);
    assert.deepEqual([c.leader, c.engine(leader).status.epoch], [leader, epoch]);
  });
});

describe("slots", () => {
  it("the leader retransmits only the lost slot, and only once", () => {
    const c = cluster({ voters: [1n, 2n, 3n] });
    const leader = c.elect();
    const [lossyPeer] = [...c.members.keys()].filter((id) => id !== leader) as [MemberId];
    let lost = 0;
    const sent: number[] = [];
    c.network.filter = (from, to, { type, lastEntry }) => {
      if (from !== leader || to !== lossyPeer || type !== "accept") return true;
      sent.push(lastEntry);
      return lost++ !== 0;
    };
    const before = c.committed;
    for (const value of ["a", "b", "c"]) {
      put(c, leader, value);
      c.run(5);
    }
    // The leader and the other follower decide the slots. The follower that missed a message has a hole.
    assert.equal(c.engine(lossyPeer).entryAt(before + 1)?.kind, EntryKind.hole);
    assert.equal(c.engine(lossyPeer).status.commit, before);
    c.runUntil(() => c.haveConverged([lossyPeer]), 500, "the hole is filled");
    assert.deepEqual(sent, [before + 1, before + 2, before + 3, before + 1]);
  });

  it("an empty slot before an accepted value is reported as a hole after a restart, and can be filled by the next leader", () => {
    const harness = new PaxosHarness();
    const { write } = harness.accept(2n, 5, [command(5, 3)]);
    const entries = [harness.engine.entryAt(1), ...(write?.entries ?? [])].filter((entry) => entry !== null);
    const restarted = new PaxosHarness({ start: { state: write?.state as Uint8Array, entries } });
    assert.deepEqual([restarted.slots, restarted.engine.status.epoch], [["-", "5/3"], 5]);
    // The promise reports the hole with round 0, not as a value.
    const [promise] = ofType(restarted.prepare(3n, 6, 2).sent, "promise");
    assert.deepEqual(
      promise?.message.slots.map(({ entry, round }) => [entry.kind, round]),
      [
        [EntryKind.hole, 0],
        [EntryKind.command, 5],
      ],
    );
    const filled = restarted.accept(3n, 6, [noop(6, 2)], 3);
    // Slot 3 has epoch 5, which is lower than epoch 6 of slot 2, so it cannot have been chosen and is dropped.
    assert.deepEqual([restarted.slots, filled.committed.length], [["=6/2"], 1]);
  });

  it("the leader's decided index does not commit a value accepted in an earlier round", () => {
    // This member accepted a value in slot 2 in round 2. The leader of round 3 decides a different value there.
    const harness = new PaxosHarness({ slots: [[2, 2]] });
    harness.takeEffects();
    const heartbeat = {
      session: 1,
      toIncarnation: 0,
      heartbeatSeq: 1,
      sentAt: 0,
      wantsResponse: false,
      trusted: false,
    } as const;
    assert.deepEqual(harness.receive(2n, { type: "heartbeat", decided: 2, ...heartbeat }, { round: 3 }).committed, []);
    const committed = harness.accept(2n, 3, [noop(3, 2)], 2).committed;
    assert.deepEqual(committed, [noop(3, 2)]);
  });

  it("an acceptor persists the ballot of an acceptance before acknowledging it", () => {
    const harness = new PaxosHarness({ slots: [[2, 2]] });
    // The same value in a later round is not written again, but the acknowledgement waits for the ballot to be durable.
    const { sent, write } = harness.accept(2n, 3, [command(2, 2)]);
    assert.deepEqual(write?.entries, []);
    assert.equal(ofType(sent, "accepted")[0]?.requiredWrite, write?.number);
    assert.deepEqual(decodeHardState(write?.state as Uint8Array).runs, [{ startSlot: 2, round: 3 }]);
  });

  it("a leader counts its own acceptance only once the ballot is durable", () => {
    const harness = new PaxosHarness({ slots: [[2, 2]], voters: [1n, 2n, 3n] });
    harness.campaign();
    harness.sync();
    harness.promise(2n);
    assert.equal(harness.engine.status.role, "leader");
    // Slot 2 is durable as accepted in round 2, but not yet as accepted in round 3.
    assert.equal(harness.accepted(2n, 2).committed.length, 0);
    assert.deepEqual(
      harness.sync().committed.map(({ index }) => index),
      [2],
    );
  });

  it("an acceptor drops accepted values whose epoch is lower than that of a preceding decided slot", () => {
    // This member accepted slots 2 to 4 in round 2, but no quorum did. The leader of round 3 then decides slot 2.
    const harness = new PaxosHarness({
      slots: [
        [2, 2],
        [2, 2],
        [2, 2],
      ],
    });
    harness.takeEffects();
    const committed = harness.accept(2n, 3, [noop(3, 2)], 2).committed;
    assert.deepEqual([harness.slots, committed.map(({ epoch }) => epoch)], [["=3/2"], [3]]);
  });

  it("an acceptor that installs a snapshot keeps the values that it accepted after the snapshot's index", () => {
    const harness = new PaxosHarness({
      slots: [
        [2, 2],
        [2, 2],
        [2, 2],
        [2, 2],
      ],
    });
    harness.takeEffects();
    const membership = createMembership([1n, 2n, 3n]);
    const effects = harness.step({ type: "snapshotReceived", from: 2n, snapshot: { index: 3, epoch: 2, membership } });
    assert.deepEqual([harness.slots, harness.engine.status.commit], [["2/4", "2/5"], 3]);
    const { snapshot, truncateFrom, entries } = effects.write ?? { entries: [] };
    assert.deepEqual([snapshot?.index, truncateFrom, entries?.map(({ index }) => index)], [3, 4, [4, 5]]);
    const [promise] = ofType(harness.prepare(3n, 9, 4).sent, "promise");
    assert.deepEqual(
      promise?.message.slots.map(({ round }) => round),
      [2, 2],
    );
  });
});

describe("reads", () => {
  it("a new leader serves no reads until a value of its round is decided, and the old leader's unreplicated value never appears", () => {
    const c = cluster();
    const oldLeader = c.elect();
    // Only the old leader has "ghost". It must not be committed after a read on the new leader has missed it.
    c.isolate(oldLeader);
    put(c, oldLeader, "ghost");
    c.run(5);
    c.crash(oldLeader);
    c.network.filter = (_from, _to, { type }) => type !== "accepted";
    c.runUntil(() => c.leader !== 0n, 10_000, "a new leader is elected");
    const call = c.read(c.leader);
    c.run(300);
    assert.equal(
      c.completedReads.some(({ id }) => id === call),
      false,
    );
    c.network.filter = () => true;
    c.heal();
    c.start(oldLeader);
    c.runUntil(() => c.completedReads.some(({ id }) => id === call), 2_000, "the read completes");
    c.runUntil(() => c.haveConverged([1n, 2n, 3n]), 5_000, "the members converge");
    for (let index = 1; index <= c.committed; index++) assert.notEqual(commandAt(c, c.leader, index), "ghost");
  });
});

describe("flexible quorums", () => {
  const flexible = { flexibleQuorum: { phase2: 1 } } as const;

  it("with a phase 2 quorum of 1, one acceptance decides a value and an election needs every voter's promise", () => {
    const c = cluster({ engine: flexible, checkDurable: false });
    const leader = c.elect();
    const others = [1n, 2n, 3n].filter((id) => id !== leader);
    const [a, b] = others as [MemberId, MemberId];
    c.crash(b);
    const call = put(c, leader, "alone");
    c.network.filter = (from) => from === leader;
    c.run(2);
    assert.equal(c.engine(leader).status.commit, c.proposals.get(call)?.index);
    c.crash(leader);
    c.network.filter = () => true;
    c.run(20_000);
    assert.equal(c.leader, 0n, `${a} must not be elected alone: it may not know what was decided`);
    c.start(leader);
    c.run(20_000);
    assert.equal(c.leader, 0n);
    c.start(b);
    c.elect();
    assert.equal(commandAt(c, c.leader, c.proposals.get(call)?.index ?? 0), "alone");
  });

  it("a member drops messages from a peer with a different phase 2 size, and refuses to restart with a changed size", () => {
    const harness = new PaxosHarness({ options: flexible, state: { phase2: 1 } });
    const { sent, notices } = harness.receive(2n, { type: "preVote", firstSlot: 2 }, { phase2: 2 });
    assert.deepEqual(
      [sent, notices[0]?.message],
      [[], "dropped a message from 2: flexibleQuorum.phase2 mismatch (peer: 2, local: 1)"],
    );
    const start = (phase2: number | null): Paxos => {
      const flexibleQuorum = phase2 === null ? null : { phase2 };
      return new PaxosHarness({ options: { flexibleQuorum }, state: { phase2: 2 } }).engine;
    };
    assert.ok(start(2));
    for (const wrong of [1, null]) {
      assert.throws(
        () => start(wrong),
        (error) => error instanceof QuorateError && /was initialized with 2/.test(error.message),
      );
    }
    assert.throws(() => start(0), /flexibleQuorum.phase2 is 0: it must be an integer from 1/);
  });
});
