import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { InvariantViolation, QuorateError } from "../../../errors.ts";
import type { EngineOptions, Input } from "../engine.ts";
import { createMembership } from "../membership.ts";
import { concatBytes, defaultEngine } from "../testing/cluster.ts";
import { genesis } from "./genesis.ts";
import { emptyHardState, encodeHardState } from "./hard-state.ts";
import { encodeMessage, type Message } from "./messages.ts";
import { ofType, ZabHarness } from "./testing/harness.ts";
import { Zab } from "./zab.ts";

const emptyStart = { state: null, snapshot: null, entries: [], untrusted: false };

describe("Zab engine startup", () => {
  it("from genesis, reports entry 1 as committed and loads the membership", () => {
    const initial = genesis(createMembership([1n, 2n]), new Uint8Array([5]));
    const engine = new Zab({ ...defaultEngine, id: 1n, seed: 1 }, { ...emptyStart, ...initial }, 0);
    assert.deepEqual(engine.effects().committed, initial.entries);
    assert.deepEqual([engine.status.epoch, engine.status.membership], [1, createMembership([1n, 2n])]);
  });

  it("from an empty disk, remains a follower and sends nothing", () => {
    const engine = new Zab({ ...defaultEngine, id: 1n, seed: 1 }, emptyStart, 0);
    for (let now = 0; now < 10_000; now += 50) engine.step({ type: "tick" }, now);
    const { role, epoch, lastIndex } = engine.status;
    assert.deepEqual([role, epoch, lastIndex], ["follower", 0, 0]);
    const { write, messages } = engine.effects();
    assert.deepEqual([write, messages], [null, []]);
  });

  // A damaged log may have lost a write that replaced entries, so the saved commit index may cover the old entries.
  // The simulator found this with Paxos (seed 200596).
  it("discards the saved commit index if the log lost its last writes", () => {
    const harness = new ZabHarness({ epochs: [1, 1, 1], state: { commit: 4 }, start: { untrusted: true } });
    assert.deepEqual([harness.engine.status.commit, harness.take().committed], [0, []]);
  });

  it("as the only voter, becomes leader after one tick, once its writes are durable", () => {
    const harness = new ZabHarness({ voters: [1n] });
    harness.tick(1);
    for (let i = 0; i < 3; i++) harness.sync();
    assert.deepEqual([harness.engine.status.role, harness.engine.status.settled], ["leader", true]);
  });

  it("rejects invalid options and limits with a CONFIG error that names them", () => {
    const isConfigError = (pattern: RegExp) => (error: unknown) =>
      error instanceof QuorateError && error.code === "CONFIG" && pattern.test(error.message);
    const createEngine = (options: Partial<EngineOptions>, entriesPerEpoch: number): Zab =>
      new Zab({ ...defaultEngine, id: 1n, seed: 1, ...options }, emptyStart, 0, { entriesPerEpoch });
    assert.throws(() => createEngine({ id: 0n }, 9), isConfigError(/member id 0/));
    for (const invalid of [1, 2.5, Number.NaN]) {
      assert.throws(
        () => createEngine({}, invalid),
        isConfigError(new RegExp(`entriesPerEpoch must be an integer of at least 2, got ${invalid}`)),
      );
    }
  });

  it("rejects a malformed hard state with a CORRUPT error", () => {
    const createEngine = (): Zab =>
      new Zab({ ...defaultEngine, id: 1n, seed: 1 }, { ...emptyStart, state: new Uint8Array(3) }, 0);
    assert.throws(createEngine, (error) => error instanceof QuorateError && error.code === "CORRUPT");
  });

  it("starts in the snapshot's epoch if the hard state is older than the snapshot", () => {
    const snapshot = { index: 9, epoch: 6, membership: createMembership([1n, 2n]) };
    const state = encodeHardState({ ...emptyHardState, acceptedEpoch: 4, acceptedFrom: 2n, currentEpoch: 4 });
    const harness = new ZabHarness({ voters: [], start: { state, snapshot, entries: [] } });
    assert.equal(harness.engine.status.epoch, 6);
    assert.equal(
      ofType(harness.receiveLeaderInfo(2n, 6).sent, "ackEpoch").length,
      0,
      "epoch 6 has no recorded proposer",
    );
    assert.equal(ofType(harness.receiveLeaderInfo(2n, 6, { isEstablishedLeader: true }).sent, "ackEpoch").length, 1);
  });
});

describe("a Zab engine's effects", () => {
  it("are empty when there is nothing to do", () => {
    const harness = new ZabHarness();
    harness.take();
    const { sent: _, ...effects } = harness.take();
    const lists = ["messages", "committed", "reads", "accepted", "refused", "sendSnapshot", "notices"] as const;
    for (const list of lists) assert.deepEqual(effects[list], []);
    assert.deepEqual(
      [effects.write, effects.installSnapshot, effects.statusChanged, effects.wakeAt],
      [null, null, false, null],
    );
  });

  it("are the same for the same inputs and seed", () => {
    const run = (): unknown => {
      const harness = new ZabHarness();
      return [harness.electAndCommit(), harness.propose(), harness.tick(100), harness.step({ type: "read", id: 1 })];
    };
    assert.deepEqual(run(), run());
  });
});

describe("a Zab engine's assertions", () => {
  it("detect invalid inputs from the caller", () => {
    const invalidCalls: ((harness: ZabHarness) => unknown)[] = [
      (harness) => harness.tick(-1),
      (harness) => harness.step({ type: "durable", write: 99 }),
      (harness) => harness.step({ type: "applied", index: 99 }),
      (harness) => {
        const snapshot = { index: 9, epoch: 1, membership: createMembership([1n]) };
        return harness.step({ type: "compact", snapshot, upTo: 9 });
      },
    ];
    for (const call of invalidCalls) assert.throws(() => call(new ZabHarness()), InvariantViolation);
  });

  it("hold for arbitrary election, replication and heartbeat messages in any order", async () => {
    const nat = fc.nat(6);
    const position = fc.record({ index: nat, epoch: nat });
    const history = fc.record({ epoch: nat, last: position });
    const entries = fc
      .tuple(nat, fc.nat(3))
      .map(([epoch, count]) => Array.from({ length: count }, () => ({ epoch, kind: 1 as const })));
    const message: fc.Arbitrary<Message> = fc.oneof(
      fc.record({
        type: fc.constant("notification" as const),
        round: nat,
        vote: fc.record({ leader: fc.bigInt(0n, 4n), history, priority: nat }),
        hasLeader: fc.boolean(),
      }),
      fc.record({ type: fc.constant("followerInfo" as const), session: nat, rejected: fc.boolean() }),
      fc.record({ type: fc.constant("leaderInfo" as const), session: nat, transfer: fc.boolean() }),
      fc.record({ type: fc.constant("ackEpoch" as const), session: nat, history, countsTowardQuorum: fc.boolean() }),
      fc.record({
        type: fc.constant("ack" as const),
        session: nat,
        ok: fc.boolean(),
        adopted: fc.boolean(),
        position,
      }),
      fc.record({
        type: fc.constant("ping" as const),
        session: nat,
        toIncarnation: fc.constant(0),
        round: nat,
        sentAt: nat,
        commitIndex: nat,
        commitEpoch: nat,
        expectedCount: nat,
        wantsResponse: fc.boolean(),
        trusted: fc.boolean(),
      }),
      fc.record({
        type: fc.constant("pong" as const),
        session: nat,
        round: nat,
        sentAt: nat,
        leaseDurationMs: nat,
      }),
      fc.record({ type: fc.constant("timeoutNow" as const) }),
      fc
        .record({
          type: fc.constant("propose" as const),
          session: nat,
          toIncarnation: fc.constant(0),
          counter: nat,
          prevIndex: nat,
          prevEpoch: nat,
          commit: nat,
          newLeader: fc.boolean(),
          entries,
        })
        .map(({ entries: list, ...rest }) => ({
          ...rest,
          entries: list.map((entry, i) => ({ ...entry, index: rest.prevIndex + i + 1, data: new Uint8Array(1) })),
        })),
    );
    const senderEnvelope = fc.record({ epoch: nat, isEstablishedLeader: fc.boolean(), untrusted: fc.boolean() });
    const received = fc.tuple(fc.constant("message" as const), fc.constantFrom(2n, 3n, 4n), senderEnvelope, message);
    const step = fc.oneof(
      { weight: 8, arbitrary: received },
      fc.constantFrom<Input>({ type: "tick" }, { type: "linkLost", peer: 2n }, { type: "linkUp", peer: 3n }),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const harness = new ZabHarness({ epochs: [1, 2] });
        for (const each of steps) {
          if (!Array.isArray(each)) harness.step(each);
          else {
            const [, from, envelope, body] = each;
            const { incarnation } = harness;
            const addressed = "toIncarnation" in body ? { ...body, toIncarnation: incarnation } : body;
            const fullEnvelope = { incarnation: 7, priority: 0, stalled: false, ...envelope };
            harness.step({ type: "message", from, bytes: concatBytes(encodeMessage(fullEnvelope, addressed)) });
          }
          harness.now += 40;
          harness.sync();
        }
      }),
      { numRuns: 300 },
    );
  });
});

describe("malformed messages", () => {
  it("are dropped, counted, and logged with decreasing frequency", () => {
    const harness = new ZabHarness();
    let logged = 0;
    for (let i = 0; i < 100; i++) {
      const { notices } = harness.step({ type: "message", from: 2n, bytes: new Uint8Array([9, 9]) });
      logged += notices.length;
    }
    assert.deepEqual([harness.engine.status.droppedMessages, logged], [100, 7]);
  });
});
