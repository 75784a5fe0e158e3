import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { EntryLog } from "../common/entry-log.ts";
import { concatBytes } from "../testing/cluster.ts";
import { decodeHardState } from "./hard-state.ts";
import { encodeMessage } from "./messages.ts";
import { findCommonPoint } from "./synchronisation.ts";
import { command, type HarnessEffects, logOf, ofType, ZabHarness } from "./testing/harness.ts";

/**
 * Two histories that can occur in a cluster, given as the epoch of each entry. They share the prefix `common` and then
 * diverge. All entries of an epoch come from one leader.
 */
interface LogPair {
  readonly common: readonly number[];
  readonly leader: readonly number[];
  readonly follower: readonly number[];
}

const logPairs: fc.Arbitrary<LogPair> = fc
  .record({
    common: fc.array(fc.nat(2), { minLength: 1, maxLength: 6 }),
    // Selects the log that has extra entries in the last common epoch. If both logs had them, they would be part of the
    // common prefix.
    extendedLog: fc.constantFrom("leader", "follower", "neither"),
    extraEntries: fc.nat(3),
    // Each later epoch appears in only one of the logs. Generate which log has it and how many entries it has.
    laterEpochs: fc.array(fc.record({ onLeader: fc.boolean(), entries: fc.integer({ min: 1, max: 4 }) }), {
      maxLength: 6,
    }),
  })
  .map(({ common: steps, extendedLog, extraEntries, laterEpochs }) => {
    let epoch = 1;
    const common = steps.map((step, i) => (i === 0 ? epoch : (epoch += step)));
    const tails: Record<"leader" | "follower", number[]> = { leader: [], follower: [] };
    if (extendedLog !== "neither") tails[extendedLog].push(...Array.from({ length: extraEntries }, () => epoch));
    for (const { onLeader, entries } of laterEpochs) {
      epoch++;
      tails[onLeader ? "leader" : "follower"].push(...Array.from({ length: entries }, () => epoch));
    }
    return { common, leader: [...common, ...tails.leader], follower: [...common, ...tails.follower] };
  });

const epochsOf = (entries: readonly { readonly epoch: number }[]): number[] => entries.map(({ epoch }) => epoch);

/** Delivers messages between a leader and one follower until none are left. Every write is durable immediately. */
class SyncFixture {
  readonly leader: ZabHarness;
  readonly follower: ZabHarness;
  /** The number of propose messages delivered, including probes. */
  proposeCount = 0;
  readonly #onFollowerStep: (effects: HarnessEffects) => void;

  constructor({ leader, follower }: LogPair, onFollowerStep: (effects: HarnessEffects) => void = () => {}) {
    const highestEpoch = Math.max(...leader, ...follower);
    const state = (log: readonly number[]): { acceptedEpoch: number; currentEpoch: number } => ({
      acceptedEpoch: highestEpoch,
      currentEpoch: log.at(-1) ?? 0,
    });
    this.#onFollowerStep = onFollowerStep;
    this.leader = new ZabHarness({ state: state(leader), start: { entries: logOf(leader) } });
    this.follower = new ZabHarness({
      state: state(follower),
      start: { entries: logOf(follower) },
      options: { id: 2n },
    });
    this.follower.take();
  }

  /** Makes a third member accept the leader's epoch, and then synchronises the follower. */
  run(): void {
    const history = { epoch: 0, last: { epoch: 1, index: 1 } };
    const effects = this.#winElection(history);
    this.#deliver(effects);
  }

  #winElection(history: { epoch: number; last: { epoch: number; index: number } }): HarnessEffects[] {
    this.leader.startElection();
    const leaderHistory = {
      epoch: decodeHardState(this.leader.state).currentEpoch,
      last: { index: this.leader.disk.length, epoch: this.leader.disk.at(-1)?.epoch ?? 0 },
    };
    const voteEffects = this.leader.vote(3n, 1n, leaderHistory, 1, { epoch: 1 });
    const syncEffects = this.leader.sync();
    return [voteEffects, syncEffects, this.leader.receiveAckEpoch(3n, history), this.leader.sync()];
  }

  #deliver(effects: readonly HarnessEffects[]): void {
    let toFollower = effects.flatMap(({ sent }) => sent.filter(({ to }) => to === 2n));
    for (let round = 0; toFollower.length > 0; round++) {
      assert.ok(round < 100, "the message exchange does not terminate");
      const responses: HarnessEffects[] = [];
      for (const { envelope, message } of toFollower) {
        if (message.type === "propose") this.proposeCount++;
        const bytes = concatBytes(encodeMessage(envelope, message));
        const step = this.follower.step({ type: "message", from: 1n, bytes });
        this.#onFollowerStep(step);
        responses.push(step, this.follower.sync());
      }
      toFollower = [];
      for (const { envelope, message, to } of responses.flatMap(({ sent }) => sent)) {
        if (to !== 1n) continue;
        const bytes = concatBytes(encodeMessage(envelope, message));
        for (const step of [this.leader.step({ type: "message", from: 2n, bytes }), this.leader.sync()]) {
          toFollower.push(...step.sent.filter((each) => each.to === 2n));
        }
      }
    }
  }
}

describe("the common point of two histories", () => {
  it("is the last shared entry if the result is marked `confirmed`, and otherwise is at or after that entry", async () => {
    await fc.assert(
      fc.property(logPairs, ({ common, leader, follower }) => {
        const start = { epoch: 0, index: 0 };
        const leaderLog = new EntryLog(start, logOf(leader));
        const followerLog = new EntryLog(start, logOf(follower));
        const firstMismatch = leader.findIndex((epoch, i) => follower[i] !== epoch);
        const last = firstMismatch < 0 ? Math.min(leader.length, follower.length) : firstMismatch;
        assert.ok(last >= common.length);
        const point = findCommonPoint(leaderLog, { index: followerLog.lastIndex, epoch: followerLog.lastEpoch });
        assert.ok(point !== null);
        if (point.confirmed) assert.equal(point.index, last);
        else assert.ok(point.index >= last, `probes ${point.index}, but the last shared index is ${last}`);
      }),
    );
  });

  it("is null if the leader has compacted the entries that the peer needs", () => {
    const log = new EntryLog({ epoch: 3, index: 10 }, [command(3, 11), command(5, 12)]);
    assert.equal(findCommonPoint(log, { epoch: 3, index: 9 }), null);
    assert.deepEqual(findCommonPoint(log, { epoch: 3, index: 10 }), { index: 10, confirmed: true });
    assert.equal(findCommonPoint(log, { epoch: 2, index: 11 }), null);
    assert.deepEqual(findCommonPoint(log, { epoch: 4, index: 14 }), { index: 11, confirmed: false });
    assert.deepEqual(findCommonPoint(log, { epoch: 5, index: 14 }), { index: 12, confirmed: true });
  });

  it("is index 0 if the logs share no entry", () => {
    const log = new EntryLog({ epoch: 0, index: 0 }, [command(3, 1)]);
    assert.deepEqual(findCommonPoint(log, { epoch: 0, index: 0 }), { index: 0, confirmed: true });
    assert.deepEqual(findCommonPoint(log, { epoch: 2, index: 7 }), { index: 0, confirmed: true });
  });
});

describe("synchronisation", () => {
  it("makes any follower's log equal to the leader's without truncating shared entries", async () => {
    await fc.assert(
      fc.property(logPairs, (pair) => {
        const fixture: SyncFixture = new SyncFixture(pair, () => {
          const prefix = fixture.follower.disk.slice(0, pair.common.length);
          assert.deepEqual(epochsOf(prefix), pair.common);
        });
        fixture.run();
        const { leader, follower } = fixture;
        assert.deepEqual(epochsOf(follower.disk), epochsOf(leader.disk));
        assert.deepEqual(
          follower.disk.map(({ data }) => data),
          leader.disk.map(({ data }) => data),
        );
        assert.equal(follower.engine.status.leader, 1n);
        const epochs = new Set([...pair.leader, ...pair.follower]).size;
        assert.ok(fixture.proposeCount <= epochs + 3, `${fixture.proposeCount} messages for ${epochs} epochs`);
      }),
    );
  });

  it("persists the history before the current epoch, or in the same write", async () => {
    await fc.assert(
      fc.property(logPairs, (pair) => {
        let adopted = false;
        const fixture: SyncFixture = new SyncFixture(pair, ({ write, sent }) => {
          const { currentEpoch, acceptedEpoch } = decodeHardState(fixture.follower.state);
          if (currentEpoch === acceptedEpoch && write !== null && !adopted) {
            adopted = true;
            assert.deepEqual(epochsOf(fixture.follower.disk).slice(0, pair.leader.length), pair.leader);
          }
          for (const { message, requiredWrite } of ofType(sent, "ack")) {
            if (message.ok && message.adopted) assert.ok(adopted && (write === null || requiredWrite === write.number));
          }
        });
        fixture.run();
        assert.ok(adopted);
      }),
    );
  });

  it("needs only one message if the histories are equal", () => {
    const harness = new ZabHarness({ epochs: [1, 1] });
    harness.prepareEpoch();
    const { sent } = harness.receiveAckEpoch(2n, { epoch: 1, last: { epoch: 1, index: 3 } });
    const stream = ofType(sent, "propose").map(({ message }) => message);
    assert.equal(stream.length, 1);
    const { counter, prevIndex, newLeader, entries, commit } = stream[0] as (typeof stream)[0];
    assert.deepEqual([counter, prevIndex, newLeader, entries.length, commit], [0, 3, true, 0, 0]);
  });

  it("sets the NEWLEADER flag for a late joiner only on the proposal that completes its history, not on later proposals", () => {
    const harness = new ZabHarness({ options: { maxMessageBytes: 1 } });
    harness.electAndCommit([2n]);
    for (let i = 0; i < 3; i++) harness.propose();
    harness.receiveAckEpoch(3n, { epoch: 1, last: { epoch: 1, index: 1 } }, { countsTowardQuorum: false });
    const { sent } = harness.propose();
    const joinerProposals = ofType([...harness.take().sent, ...sent], "propose").filter(({ to }) => to === 3n);
    const flags = joinerProposals.map(({ message }) => [message.prevIndex, message.newLeader]);
    assert.ok(
      flags.every(([index, flag]) => flag === (index === 4)),
      JSON.stringify(flags),
    );
  });

  it("requests a snapshot if the entries are compacted, and resumes replication after it", () => {
    const harness = new ZabHarness({ epochs: [1, 1, 1] });
    harness.electAndCommit([2n]);
    const { status } = harness.engine;
    const snapshot = { index: 5, epoch: 2, membership: status.membership };
    harness.step({ type: "applied", index: 5 });
    harness.step({ type: "compact", snapshot, upTo: 5 });
    const { sendSnapshot } = harness.receiveAckEpoch(
      3n,
      { epoch: 1, last: { epoch: 1, index: 1 } },
      { countsTowardQuorum: false },
    );
    assert.deepEqual(sendSnapshot, [{ to: 3n, index: 5 }]);
    assert.equal(harness.engine.status.peers.get(3n)?.state, "snapshot");
    const { sent } = harness.step({ type: "snapshotSent", to: 3n, index: 5, ok: true });
    assert.equal(ofType(sent, "leaderInfo")[0]?.to, 3n);
    const stream = harness.receiveAckEpoch(
      3n,
      { epoch: 1, last: { epoch: 2, index: 5 } },
      { countsTowardQuorum: false },
    );
    assert.equal(ofType(stream.sent, "propose")[0]?.message.prevIndex, 5);
  });
});
