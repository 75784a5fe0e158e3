import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { QuorateError } from "../../../errors.ts";
import type { Input } from "../engine.ts";
import { createMembership } from "../membership.ts";
import { defaultEngine } from "../testing/cluster.ts";
import { genesis } from "./genesis.ts";
import { checkBasic, checkChange, PreviousState } from "./invariants.ts";
import type { Message } from "./messages.ts";
import { Paxos } from "./paxos.ts";
import { PaxosState } from "./state.ts";
import { change, command, noop, ofType, PaxosHarness, reportedSlot } from "./testing/harness.ts";

const emptyStart = { state: null, snapshot: null, entries: [], untrusted: false };
const context = new Uint8Array(0);

describe("Paxos engine startup", () => {
  it("from genesis, emits slot 1 as committed and knows the membership", () => {
    const initial = genesis(createMembership([1n, 2n]), new Uint8Array([5]));
    const engine = new Paxos({ ...defaultEngine, id: 1n, seed: 1 }, { ...emptyStart, ...initial }, 0);
    assert.deepEqual(engine.effects().committed, initial.entries);
    assert.deepEqual([engine.status.epoch, engine.status.membership], [1, createMembership([1n, 2n])]);
    assert.throws(() => genesis(createMembership([]), new Uint8Array()), /no voter/);
  });

  it("with empty storage, stays a follower and never campaigns", () => {
    const engine = new Paxos({ ...defaultEngine, id: 1n, seed: 1 }, emptyStart, 0);
    for (let now = 0; now < 10_000; now += 50) engine.step({ type: "tick" }, now);
    assert.deepEqual([engine.status.role, engine.status.epoch, engine.status.lastIndex], ["follower", 0, 0]);
  });

  it("a single voter becomes leader immediately", () => {
    const harness = new PaxosHarness({ voters: [1n] });
    harness.tick(1);
    harness.sync();
    const { committed } = harness.sync();
    assert.deepEqual([harness.engine.status.role, committed], ["leader", [noop(2, 2)]]);
  });

  it("rejects invalid options and an unreadable hard state", () => {
    const make = (options: object, state: Uint8Array | null = null): Paxos =>
      new Paxos({ ...defaultEngine, id: 1n, seed: 1, ...options }, { ...emptyStart, state }, 0);
    const isError = (code: string, pattern: RegExp) => (error: unknown) =>
      error instanceof QuorateError && error.code === code && pattern.test(error.message);
    assert.throws(() => make({ electionTimeoutMs: 150 }), isError("CONFIG", /electionTimeoutMs is 150/));
    assert.throws(() => make({ flexibleQuorum: { phase2: 1.5 } }), isError("CONFIG", /flexibleQuorum.phase2 is 1.5/));
    assert.throws(() => make({}, new Uint8Array([9])), isError("CORRUPT", /version 9/));
  });

  it("adopts the snapshot's round if it is higher than the hard state's", () => {
    const snapshot = { index: 9, epoch: 6, membership: createMembership([1n, 2n, 3n]) };
    const harness = new PaxosHarness({ state: { round: 4 }, start: { snapshot, entries: [] } });
    assert.equal(harness.engine.status.epoch, 6);
  });
});

describe("a Paxos engine", () => {
  it("rejects requests that it cannot serve, with the reason", () => {
    const harness = new PaxosHarness();
    const { epoch } = harness.engine.status;
    const reasons = (input: Input): string[] => harness.step(input).refused.map(({ reason }) => reason);
    const set = [{ id: 4n, role: "voter" as const }];
    assert.deepEqual(reasons({ type: "propose", id: 1, epoch, data: context }), ["not leader"]);
    assert.deepEqual(reasons({ type: "reconfigure", id: 1, change: { set, remove: [] }, context }), ["not leader"]);
    assert.deepEqual(reasons({ type: "transfer", id: 1, to: 2n }), ["not leader"]);
    assert.deepEqual(reasons({ type: "read", id: 1 }), ["no leader"]);
    harness.becomeLeader();
    assert.deepEqual(reasons({ type: "propose", id: 1, epoch, data: context }), ["stale epoch"]);
    assert.deepEqual(reasons({ type: "reconfigure", id: 1, change: { set, remove: [] }, context }), ["not settled"]);
    assert.deepEqual(reasons({ type: "transfer", id: 1, to: 9n }), ["bad transferee"]);
    harness.sync();
    harness.accepted(2n, 2);
    const conflictingChange = { set, remove: [4n] };
    assert.deepEqual(reasons({ type: "reconfigure", id: 1, change: conflictingChange, context }), ["invalid change"]);
    const unknown = { set: [], remove: [9n] };
    assert.deepEqual(reasons({ type: "reconfigure", id: 1, change: unknown, context }), ["unknown member"]);
    harness.step({ type: "transfer", id: 2, to: 3n });
    const currentEpoch = harness.engine.status.epoch;
    assert.deepEqual(reasons({ type: "propose", id: 1, epoch: currentEpoch, data: context }), [
      "transferring leadership",
    ]);
  });

  it("limits undecided bytes, but admits a single value of any size", () => {
    const harness = new PaxosHarness({ options: { maxUncommittedBytes: 100 } });
    harness.electAndCommit();
    assert.equal(harness.propose("x".repeat(200)).accepted.length, 1);
    assert.equal(harness.propose("y").refused[0]?.reason, "too many uncommitted bytes");
    harness.sync();
    harness.accepted(2n, 3);
    assert.equal(harness.propose("y").accepted.length, 1);
  });

  it("promotes a learner only after it has caught up", () => {
    const harness = new PaxosHarness({ learners: [4n] });
    harness.electAndCommit();
    const promote = { set: [{ id: 4n, role: "voter" as const }], remove: [] };
    assert.equal(
      harness.step({ type: "reconfigure", id: 1, change: promote, context }).refused[0]?.reason,
      "learner not ready",
    );
    const response = {
      session: 1,
      heartbeatSeq: 1,
      sentAt: 0,
      leaseDurationMs: 0,
      lastContiguous: 2,
      firstAfterGap: 0,
    };
    const accepts = ofType(harness.receive(4n, { type: "heartbeatResponse", ...response }).sent, "accept");
    assert.deepEqual([accepts[0]?.to, accepts[0]?.message.entries], [4n, []]);
    harness.accepted(4n, 2);
    assert.equal(harness.step({ type: "reconfigure", id: 1, change: promote, context }).accepted.length, 1);
  });

  it("sends a snapshot to a peer that needs compacted slots, then resumes replication at the slot after the snapshot", () => {
    const harness = new PaxosHarness();
    harness.electAndCommit([2n]);
    for (let i = 0; i < 4; i++) harness.propose(`${i}`);
    harness.sync();
    harness.accepted(2n, 6);
    harness.step({ type: "applied", index: 6 });
    const snapshot = { index: 5, epoch: 2, membership: createMembership([1n, 2n, 3n]) };
    harness.step({ type: "compact", snapshot, upTo: 5 });
    const response = {
      session: 1,
      heartbeatSeq: 1,
      sentAt: 0,
      leaseDurationMs: 0,
      lastContiguous: 1,
      firstAfterGap: 0,
    };
    const effects = harness.receive(3n, { type: "heartbeatResponse", ...response });
    assert.deepEqual(effects.sendSnapshot, [{ to: 3n, index: 5 }]);
    assert.equal(harness.engine.status.peers.get(3n)?.state, "snapshot");
    harness.step({ type: "snapshotSent", to: 3n, index: 5, ok: true });
    const next = harness.receive(3n, { type: "heartbeatResponse", ...response, lastContiguous: 5 });
    // An empty accept requests an acknowledgement of the snapshot's slots. The second accept carries slot 6.
    assert.deepEqual(
      ofType(next.sent, "accept").map(({ message }) => [message.firstSlot, message.entries.length]),
      [
        [1, 0],
        [6, 1],
      ],
    );
  });

  it("confirms a read with a heartbeat round started after it, or with the lease", () => {
    const harness = new PaxosHarness({ options: { leaseReads: true } });
    harness.electAndCommit();
    const requested = harness.step({ type: "read", id: 7 });
    const [heartbeat] = ofType(requested.sent, "heartbeat");
    assert.deepEqual(requested.reads, []);
    const response = { session: 1, sentAt: harness.now, leaseDurationMs: 1000, lastContiguous: 2, firstAfterGap: 0 };
    const heartbeatSeq = heartbeat?.message.heartbeatSeq ?? 0;
    assert.deepEqual(
      harness.receive(2n, { type: "heartbeatResponse", ...response, heartbeatSeq: heartbeatSeq - 1 }).reads,
      [],
    );
    const confirmed = harness.receive(3n, { type: "heartbeatResponse", ...response, heartbeatSeq });
    assert.deepEqual(confirmed.reads, [{ id: 7, index: 2 }]);
    // The peers promised 1000 ms from the send time. With 100 ms of clock drift, the lease lasts 900 ms.
    harness.now += 899;
    assert.deepEqual(harness.step({ type: "read", id: 8 }).reads, [{ id: 8, index: 2 }]);
    harness.now += 2;
    assert.deepEqual(harness.step({ type: "read", id: 9 }).reads, []);
  });

  it("after a restart, rejects prepare requests until its lease promise has expired, except for a leadership transfer", () => {
    const harness = new PaxosHarness({ options: { leaseReads: true }, state: { leaseDurationMs: 1000 } });
    assert.equal(ofType(harness.prepare(2n, 9, 2).sent, "nack").length, 1);
    const transfer = true;
    assert.equal(ofType(harness.prepare(2n, 9, 2, transfer).sent, "promise").length, 1);
    harness.now += 1001;
    assert.equal(ofType(harness.prepare(3n, 10, 2).sent, "promise").length, 1);
  });

  it("sends timeoutNow once the transferee has caught up, and the transferee starts phase 1", () => {
    const harness = new PaxosHarness();
    harness.electAndCommit();
    harness.propose();
    assert.deepEqual(ofType(harness.step({ type: "transfer", id: 1, to: 3n }).sent, "timeoutNow"), []);
    harness.sync();
    assert.deepEqual(
      ofType(harness.accepted(3n, 3).sent, "timeoutNow").map(({ to }) => to),
      [3n],
    );
    const target = new PaxosHarness();
    target.accept(2n, 5, [noop(5, 2)]);
    const { sent } = target.receive(2n, { type: "timeoutNow" });
    assert.deepEqual(
      ofType(sent, "prepare").map(({ message, envelope }) => [message.transfer, envelope.round]),
      [
        [true, 6],
        [true, 6],
      ],
    );
  });

  it("steps down when its disk stalls", () => {
    const harness = new PaxosHarness();
    harness.electAndCommit();
    harness.propose();
    const response = { session: 1, sentAt: 0, leaseDurationMs: 0, lastContiguous: 2, firstAfterGap: 0 };
    for (let i = 0; i < 90 && harness.engine.status.role === "leader"; i++) {
      harness.receive(2n, { type: "heartbeatResponse", ...response, heartbeatSeq: 1 });
      harness.tick(25);
    }
    assert.deepEqual([harness.engine.status.role, harness.engine.status.diskStalled], ["follower", true]);
  });

  it("does not become leader if the promises contradict each other", () => {
    const harness = new PaxosHarness({ slots: [[2, 2]], state: { round: 3 } });
    harness.campaign();
    harness.sync();
    const { notices } = harness.promise(2n, { slots: [reportedSlot(command(1, 2), 2)] });
    assert.equal(harness.engine.status.role, "follower");
    assert.match(notices.map(({ message }) => message).join(), /slot 2 has two values of round 2/);
  });

  it("rejects reported decided values whose epochs decrease", () => {
    // Slot 1 has epoch 1, so no later slot can have a chosen value of epoch 0.
    const harness = new PaxosHarness({ state: { round: 3 } });
    harness.campaign();
    const { notices } = harness.promise(2n, { decided: 2, slots: [reportedSlot(command(0, 2), 0)] });
    assert.match(notices.map(({ message }) => message).join(), /refused decided values from .* whose epochs decrease/);
    assert.equal(harness.engine.status.commit, 1);
  });

  it("does not throw on arbitrary well-formed messages", async () => {
    const slot = fc.integer({ min: 1, max: 7 });
    const number = fc.nat({ max: 6 });
    const entries = fc.array(number, { maxLength: 4 }).chain((epochs) =>
      slot.map((firstSlot) => ({
        firstSlot,
        entries: epochs
          .toSorted((a, b) => a - b)
          .map((epoch, at) => {
            // The epoch also selects the kind, so that equal epochs in a slot give equal values.
            if (epoch === 6) return change(6, firstSlot + at, createMembership([1n, 4n]));
            return epoch % 2 === 0 ? command(epoch, firstSlot + at) : noop(epoch, firstSlot + at);
          }),
      })),
    );
    const session = fc.constantFrom(0, 1, 2);
    const message: fc.Arbitrary<Message> = fc.oneof(
      fc.record({ session, decided: number, values: entries }).map(({ values, ...rest }): Message => {
        return { type: "accept", ...rest, ...values };
      }),
      fc.record({ session, lastContiguous: number }).map((rest): Message => ({ type: "accepted", ...rest })),
      fc
        .record({ session, heartbeatSeq: number, lastContiguous: number, firstAfterGap: number })
        .map((rest): Message => ({ type: "heartbeatResponse", sentAt: 0, leaseDurationMs: 0, ...rest })),
      fc
        .record({ session, heartbeatSeq: number, decided: number, wantsResponse: fc.boolean(), trusted: fc.boolean() })
        .map((rest): Message => ({ type: "heartbeat", toIncarnation: 0, sentAt: 0, ...rest })),
      slot.map((firstSlot): Message => ({ type: "preVote", firstSlot })),
      fc
        .record({ requestedRound: number, granted: fc.boolean() })
        .map((rest): Message => ({ type: "preVoteResponse", ...rest })),
      fc.record({ firstSlot: slot, transfer: fc.boolean() }).map((rest): Message => ({ type: "prepare", ...rest })),
      fc
        .record({
          decided: number,
          replySeq: fc.nat({ max: 2 }),
          values: entries,
          rounds: fc.array(number, { minLength: 4, maxLength: 4 }),
        })
        .map(({ decided, replySeq, values, rounds }): Message => {
          const isUndecided = (index: number): boolean => index > decided;
          const slots = values.entries.map((entry, at) =>
            reportedSlot(entry, isUndecided(entry.index) ? 1 + ((rounds[at] ?? 0) % 4) : 0),
          );
          const { firstSlot } = values;
          return {
            type: "promise",
            firstSlot,
            decided,
            replySeq,
            partIndex: 0,
            partCount: 1,
            partFirstSlot: firstSlot,
            slots,
          };
        }),
      number.map((requestedRound): Message => ({ type: "nack", requestedRound })),
      fc.constant<Message>({ type: "timeoutNow" }),
      number.map((token): Message => ({ type: "readRequest", token })),
    );
    // A `roundSelector` of 2 sends the message in the next round, and any other value in the current round.
    const action = fc.oneof(
      {
        weight: 6,
        arbitrary: fc.record({ from: fc.constantFrom(2n, 3n, 4n), message, roundSelector: fc.nat({ max: 2 }) }),
      },
      { weight: 2, arbitrary: fc.constant("sync" as const) },
      { weight: 1, arbitrary: fc.constant("tick" as const) },
      { weight: 1, arbitrary: fc.constant("campaign" as const) },
    );
    await fc.assert(
      fc.property(fc.array(action, { maxLength: 40 }), (actions) => {
        const harness = new PaxosHarness({ slots: [[2, 2], null, [2, 3]], state: { round: 6 } });
        for (const each of actions) {
          if (each === "sync") harness.sync();
          else if (each === "tick") harness.tick(200);
          else if (each === "campaign") {
            for (let i = 0; i < 12; i++) harness.tick(200);
            for (const from of [2n, 3n]) {
              harness.receive(from, {
                type: "preVoteResponse",
                requestedRound: harness.engine.status.epoch + 1,
                granted: true,
              });
            }
          } else
            harness.receive(each.from, each.message, {
              round: harness.engine.status.epoch + (each.roundSelector === 2 ? 1 : 0),
            });
        }
      }),
      { numRuns: 1500 },
    );
  });
});

describe("invariants", () => {
  const options = { ...defaultEngine, id: 1n, seed: 1 };

  it("throw on an invalid state", () => {
    const broken: [RegExp, (s: PaxosState) => void][] = [
      [/commit is beyond the last entry/, (s) => (s.commit = 9)],
      [/the applied index exceeds the emitted index/, (s) => (s.applied = 9)],
      [/accepted in a round above the promised one/, (s) => s.ballots.extend(2, 9)],
      [/the last entry is of a later epoch than the member/, (s) => s.log.append(noop(9, 2))],
      [/the leader role and the leadership state disagree/, (s) => (s.role = "leader")],
      [/the candidate role and the candidacy state disagree/, (s) => (s.role = "candidate")],
    ];
    for (const [pattern, corrupt] of broken) {
      const initial = genesis(createMembership([1n, 2n]), new Uint8Array(0));
      const s = new PaxosState(options, { ...emptyStart, ...initial }, 0);
      checkBasic(s);
      corrupt(s);
      assert.throws(() => checkBasic(s), pattern);
    }
  });

  it("throw if the promised proposer changes within a round or the epoch decreases", () => {
    const s = new PaxosState(options, { ...emptyStart, ...genesis(createMembership([1n, 2n]), new Uint8Array(0)) }, 0);
    const before = new PreviousState();
    s.epoch = 5;
    s.proposer = 2n;
    before.capture(s);
    checkChange(before, s);
    s.proposer = 3n;
    assert.throws(() => checkChange(before, s), /promised one round to two proposers/);
    s.epoch = 4;
    assert.throws(() => checkChange(before, s), /the epoch decreased/);
  });
});
