import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { InvariantViolation, QuorateError } from "../../../errors.ts";
import type { EngineOptions, Input } from "../engine.ts";
import { createMembership } from "../membership.ts";
import { defaultEngine } from "../testing/cluster.ts";
import { command, membershipEntry, ofType, RaftHarness } from "../testing/raft-harness.ts";
import { genesis } from "./genesis.ts";
import { checkBasic, checkChange, PreviousState } from "./invariants.ts";
import type { Message } from "./messages.ts";
import { Raft } from "./raft.ts";
import { RaftState } from "./state.ts";

const emptyStart = { state: null, snapshot: null, entries: [], untrusted: false };

describe("Raft engine startup", () => {
  it("from genesis, emits entry 1 as committed and knows the membership", () => {
    const first = genesis(createMembership([1n, 2n]), new Uint8Array([5]));
    const engine = new Raft({ ...defaultEngine, id: 1n, seed: 1 }, { ...emptyStart, ...first }, 0);
    assert.deepEqual(engine.effects().committed, first.entries);
    assert.deepEqual([engine.status.epoch, engine.status.membership], [1, createMembership([1n, 2n])]);
    assert.throws(() => genesis(createMembership([]), new Uint8Array()), /no voter/);
  });

  it("with empty storage, stays a follower and writes nothing", () => {
    const engine = new Raft({ ...defaultEngine, id: 1n, seed: 1 }, emptyStart, 0);
    for (let now = 0; now < 10_000; now += 50) engine.step({ type: "tick" }, now);
    assert.deepEqual([engine.status.role, engine.status.epoch, engine.status.lastIndex], ["follower", 0, 0]);
    assert.equal(engine.effects().write, null);
  });

  it("immediately emits the entries up to the saved commit index", () => {
    const harness = new RaftHarness({ epochs: [1, 1, 1], state: { commit: 3 } });
    assert.deepEqual(
      harness.takeEffects().committed.map(({ index }) => index),
      [1, 2, 3],
    );
  });

  it("rejects invalid options and names them in the error", () => {
    const invalidCases: [Partial<EngineOptions>, RegExp][] = [
      [{ id: 0n }, /member id 0/],
      [{ electionTimeoutMs: 150 }, /electionTimeoutMs is 150: it must be at least twice heartbeatIntervalMs \(100\)/],
      [{ electionTimeoutMs: Number.NaN }, /electionTimeoutMs is NaN/],
      [{ maxInflightMessages: 0 }, /maxInflightMessages is 0/],
      [{ leaseReads: true, clockDriftMs: 950 }, /clockDriftMs is 950/],
      [{ clockDriftMs: -1 }, /clockDriftMs is -1/],
      [{ priority: 0.5 }, /priority is 0.5/],
    ];
    for (const [options, pattern] of invalidCases) {
      const make = (): Raft => new Raft({ ...defaultEngine, id: 1n, seed: 1, ...options }, emptyStart, 0);
      assert.throws(
        make,
        (error) => error instanceof QuorateError && error.code === "CONFIG" && pattern.test(error.message),
      );
    }
  });

  it("rejects an unreadable hard state as CORRUPT", () => {
    const make = (): Raft =>
      new Raft({ ...defaultEngine, id: 1n, seed: 1 }, { ...emptyStart, state: new Uint8Array(3) }, 0);
    assert.throws(make, (error) => error instanceof QuorateError && error.code === "CORRUPT");
  });
});

describe("a Raft engine's effects", () => {
  it("are empty when there is nothing to do", () => {
    const harness = new RaftHarness();
    harness.takeEffects();
    const {
      write,
      messages,
      committed,
      reads,
      refused,
      accepted,
      sendSnapshot,
      installSnapshot,
      notices,
      statusChanged,
      wakeAt,
    } = harness.takeEffects();
    assert.deepEqual(
      [
        write,
        messages,
        committed,
        reads,
        refused,
        accepted,
        sendSnapshot,
        installSnapshot,
        notices,
        statusChanged,
        wakeAt,
      ],
      [null, [], [], [], [], [], [], null, [], false, null],
    );
  });

  it("report each status change once", () => {
    const harness = new RaftHarness();
    harness.takeEffects();
    assert.equal(harness.append(2n, 2, { index: 1, epoch: 1 }, []).statusChanged, true);
    assert.equal(harness.append(2n, 2, { index: 1, epoch: 1 }, [command(2, 2)], 2).statusChanged, false);
    assert.equal(harness.append(3n, 3, { index: 1, epoch: 1 }, []).statusChanged, true);
  });

  it("are the same for the same inputs and seed", () => {
    const run = (): unknown => {
      const harness = new RaftHarness();
      return [harness.electAndCommit(), harness.propose(), harness.tick(100), harness.step({ type: "read", id: 1 })];
    };
    assert.deepEqual(run(), run());
  });
});

describe("a Raft engine's assertions", () => {
  it("detect invalid durable and applied inputs from the caller", () => {
    const invalidCases: [Input, RegExp][] = [
      [{ type: "durable", write: 5 }, /write 5 cannot be durable/],
      [{ type: "applied", index: 9 }, /applied index 9 exceeds the emitted index/],
    ];
    for (const [input, pattern] of invalidCases) {
      assert.throws(
        () => new RaftHarness().step(input),
        (error) => error instanceof InvariantViolation && pattern.test(error.message),
      );
    }
  });

  const createState = (): RaftState =>
    new RaftState(
      { ...defaultEngine, id: 1n, seed: 1 },
      { ...emptyStart, entries: [membershipEntry(1, 1, createMembership([1n, 2n, 3n])), command(1, 2)] },
      0,
    );

  it("throw on an invalid state", () => {
    const broken: [(s: RaftState) => void, RegExp][] = [
      [(s) => (s.applied = 3), /the applied index exceeds the emitted index: follower 1 .* applied 3/],
      [(s) => (s.emitted = 2), /the emitted index exceeds the commit index/],
      [(s) => (s.commit = 5), /commit is beyond the last entry: .* log 1 to 2 .* commit 5/],
      [(s) => (s.epoch = 0), /the last entry is of a later epoch/],
      [(s) => (s.role = "leader"), /the leader role and the leadership state disagree/],
      [(s) => (s.leader = 1n), /the role and the known leader disagree/],
      [(s) => (s.role = "candidate"), /did not vote for itself: candidate 1 .* vote 0/],
    ];
    checkBasic(createState());
    for (const [corrupt, pattern] of broken) {
      const s = createState();
      corrupt(s);
      assert.throws(() => checkBasic(s), pattern);
    }
  });

  it("throw on an invalid state transition", () => {
    const broken: [(s: RaftState) => void, RegExp][] = [
      [(s) => s.epoch--, /the epoch decreased/],
      [(s) => s.commit--, /the commit index decreased: .* commit 1/],
      [(s) => (s.vote = 3n), /two votes in one epoch: .* vote 3/],
      [(s) => (s.leader = 3n), /two leaders in one epoch: .* leader 3/],
      [(s) => s.emitted--, /the emitted index decreased/],
    ];
    for (const [corrupt, pattern] of broken) {
      const s = createState();
      Object.assign(s, { commit: 2, emitted: 1, vote: 2n, leader: 2n });
      const before = new PreviousState();
      before.capture(s);
      checkChange(before, s);
      corrupt(s);
      assert.throws(() => checkChange(before, s), pattern);
    }
  });
});

describe("a Raft engine that receives messages", () => {
  it("drops and counts malformed messages, and logs them at a decreasing rate", () => {
    const harness = new RaftHarness();
    let noticeCount = 0;
    for (let i = 0; i < 100; i++) {
      noticeCount += harness.step({ type: "message", from: 2n, bytes: new Uint8Array(i) }).notices.length;
    }
    // One notice each for drops 1, 2, 4, ..., 64.
    assert.deepEqual([harness.engine.status.droppedMessages, noticeCount], [100, 7]);
  });

  it("drops messages from its own ID or from ID 0", () => {
    const harness = new RaftHarness();
    const vote: Message = { type: "vote", lastIndex: 9, lastEpoch: 9, transfer: false };
    assert.deepEqual(
      [...harness.receive(1n, vote, { epoch: 5 }).sent, ...harness.receive(0n, vote, { epoch: 5 }).sent],
      [],
    );
  });

  // The engine must tolerate well-formed messages in any order and any role. Indexes and epochs are small, so that they
  // overlap with the local log.
  const small = fc.nat(8);
  const epoch = fc.integer({ min: 1, max: 8 });
  const peer = fc.constantFrom(2n, 3n, 4n);
  const entries = fc.tuple(small, fc.array(fc.nat(2), { maxLength: 4 }));
  const message = fc.oneof(
    fc.tuple(small, small, entries).map(([prevIndex, commit, [first, steps]]): Message => {
      let at = Math.min(first, 4);
      const list = steps.map((step, i) => command((at = Math.min(8, at + step)), prevIndex + i + 1));
      return { type: "append", session: 1, prevIndex, prevEpoch: Math.min(first, 4), commit, entries: list };
    }),
    fc.tuple(fc.boolean(), small, small, small).map(
      ([ok, index, hintIndex, hintEpoch]): Message => ({
        type: "appendResponse",
        session: 1,
        ok,
        index,
        hintIndex,
        hintEpoch,
        lastIndex: index,
      }),
    ),
    fc.tuple(small, small, fc.boolean(), fc.boolean()).map(
      ([commitIndex, commitEpoch, wantsResponse, trusted]): Message => ({
        type: "heartbeat",
        session: 1,
        toIncarnation: 1,
        round: 1,
        sentAt: 0,
        commitIndex,
        commitEpoch,
        wantsResponse,
        trusted,
      }),
    ),
    small.map((round): Message => ({ type: "heartbeatResponse", session: 1, round, sentAt: 0, leaseDurationMs: 500 })),
    fc
      .tuple(small, small, fc.boolean(), fc.constantFrom("vote" as const, "preVote" as const))
      .map(([lastIndex, lastEpoch, transfer, type]): Message => ({ type, lastIndex, lastEpoch, transfer })),
    fc
      .tuple(small, fc.boolean())
      .map(([proposedEpoch, granted]): Message => ({ type: "preVoteResponse", proposedEpoch, granted })),
    fc.boolean().map((granted): Message => ({ type: "voteResponse", granted })),
    fc.constant<Message>({ type: "timeoutNow" }),
    small.map((token): Message => ({ type: "readRequest", token })),
  );
  const event = fc.oneof(
    {
      weight: 6,
      arbitrary: fc.record({
        kind: fc.constant("message" as const),
        from: peer,
        epoch,
        message,
        incarnation: fc.integer({ min: 1, max: 2 }),
      }),
    },
    { weight: 2, arbitrary: fc.record({ kind: fc.constant("time" as const), ms: fc.nat(600) }) },
    { weight: 2, arbitrary: fc.record({ kind: fc.constant("sync" as const) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant("propose" as const) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom("linkLost" as const, "linkUp" as const), from: peer }) },
  );

  it("does not throw on arbitrary well-formed messages", async () => {
    await fc.assert(
      fc.property(fc.array(event, { maxLength: 60 }), (events) => {
        const harness = new RaftHarness({ epochs: [1, 2] });
        for (const each of events) {
          if (each.kind === "time") harness.tick(each.ms);
          else if (each.kind === "sync") harness.sync();
          else if (each.kind === "propose") harness.propose();
          else if (each.kind !== "message") harness.step({ type: each.kind, peer: each.from });
          else {
            const { message: m } = each;
            const highestEpoch = m.type === "append" ? Math.max(m.prevEpoch, m.entries.at(-1)?.epoch ?? 0) : 0;
            harness.receive(each.from, m, { epoch: Math.max(each.epoch, highestEpoch), incarnation: each.incarnation });
          }
        }
      }),
      { numRuns: 600 },
    );
  });

  it("steps down on a response with a higher epoch only if the sender is a member", () => {
    const harness = new RaftHarness();
    harness.electAndCommit();
    harness.receive(9n, { type: "voteResponse", granted: false }, { epoch: 30 });
    assert.equal(harness.engine.status.role, "leader");
    const { notices } = harness.receive(2n, { type: "voteResponse", granted: false }, { epoch: 30 });
    assert.equal(harness.engine.status.role, "follower");
    assert.ok(notices.some(({ message }) => message.includes("2 is in epoch 30")));
    assert.equal(ofType(harness.tick(30).sent, "preVote").length, 2, "the deposed leader starts an early pre-vote");
  });
});
