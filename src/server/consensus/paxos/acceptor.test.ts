import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { EntryKind } from "../engine.ts";
import { createMembership } from "../membership.ts";
import { decodeHardState } from "./hard-state.ts";
import { change, command, type HarnessEffects, noop, ofType, PaxosHarness } from "./testing/harness.ts";

const roundsOf = (effects: HarnessEffects): unknown =>
  effects.write?.state === null || effects.write === null ? null : decodeHardState(effects.write.state).runs;

describe("an acceptor", () => {
  /** Enumerates small rounds, slots and epochs, following the property tests of the trex Paxos library. */
  it("accepts a value only in the promised round or a later one, for every state of the slot", () => {
    for (const promised of [4, 5, 6]) {
      for (const storedSlot of [null, [2, 3], [3, 4], [4, 4]] as const) {
        for (const round of [3, 4, 5, 6, 7]) {
          for (const index of [1, 2, 3, 4, 5]) {
            for (const epoch of [2, 3, 4, 5]) {
              if (epoch > round) continue;
              const description = `promised ${promised}, slot 3 ${String(storedSlot)}, accept ${round} ${epoch}/${index}`;
              const harness = new PaxosHarness({
                state: { round: promised, proposer: 3n },
                slots: [[2, 3], storedSlot, [4, 4]],
              });
              const before = harness.slots;
              const value = command(epoch, index, `${epoch}/${index} of ${round}`);
              const effects = harness.accept(2n, round, [value]);
              // `[epoch, accepted round]`, indexed by slot. Slot 1 is the decided genesis entry.
              const stored = [null, [1, 1], [2, 3], storedSlot, [4, 4], null] as const;
              // A slot has one value per round, and the epochs of one leader's values never decrease.
              const isKnown = stored[index]?.[1] === round;
              const epochsDecrease = stored.some(
                (slot, at) => slot?.[1] === round && (at < index ? slot[0] > epoch : at > index && slot[0] < epoch),
              );
              const isAccepted = round >= promised && index > 1 && !isKnown && !epochsDecrease;
              assert.equal(harness.engine.status.epoch, Math.max(promised, round), description);
              if (round < promised) {
                assert.deepEqual([harness.slots, effects.write], [before, null], description);
                const [nack] = ofType(effects.sent, "nack");
                assert.deepEqual([nack?.envelope.round, nack?.message.requestedRound], [promised, round], description);
              } else if (isAccepted) {
                const entry = harness.engine.entryAt(index);
                assert.equal(entry?.kind === EntryKind.command && entry.epoch === epoch, true, description);
                assert.deepEqual(entry?.data, value.data, description);
              } else {
                assert.deepEqual(harness.slots, before, description);
              }
              let previousEpoch = 0;
              for (let slot = 1; slot <= harness.engine.status.lastIndex; slot++) {
                const slotEpoch = harness.engine.entryAt(slot)?.epoch ?? 0;
                assert.ok(slotEpoch >= previousEpoch, `${description}: ${harness.slots.join()}`);
                previousEpoch = slotEpoch;
              }
            }
          }
        }
      }
    }
  });

  it("promises only rounds at or above its promised round, and each round to one proposer", () => {
    for (const promised of [4, 5]) {
      for (const proposer of [0n, 2n, 3n]) {
        for (const round of [3, 4, 5, 6]) {
          const harness = new PaxosHarness({ state: { round: promised, proposer } });
          const { sent, write } = harness.prepare(2n, round, 2);
          const shouldPromise = round > promised || (round === promised && proposer !== 3n);
          const description = `promised ${promised} to ${proposer}, prepare for round ${round}`;
          assert.equal(ofType(sent, "promise").length, shouldPromise ? 1 : 0, description);
          assert.equal(ofType(sent, "nack").length, shouldPromise ? 0 : 1, description);
          if (!shouldPromise || (round === promised && proposer === 2n)) continue;
          // The promise is sent only once it is durable.
          assert.equal(ofType(sent, "promise")[0]?.requiredWrite, write?.number, description);
          const state = decodeHardState(write?.state as Uint8Array);
          assert.deepEqual([state.round, state.proposer], [round, 2n], description);
        }
      }
    }
  });

  it("treats accepting a value as a promise for that round", () => {
    const harness = new PaxosHarness();
    harness.accept(2n, 5, [noop(5, 2)]);
    harness.sync();
    // Drop the link to the leader, so that leader stickiness is not the reason for rejecting another proposer.
    harness.step({ type: "linkLost", peer: 2n });
    assert.equal(ofType(harness.prepare(3n, 4, 2).sent, "nack").length, 1);
    assert.equal(ofType(harness.prepare(3n, 5, 2).sent, "nack").length, 1);
    assert.equal(ofType(harness.prepare(3n, 6, 2).sent, "promise").length, 1);
  });

  it("accepts slots in any order, and acknowledges only the contiguous prefix", () => {
    const harness = new PaxosHarness();
    const late = harness.accept(2n, 5, [command(5, 4)], 0);
    assert.deepEqual([harness.slots, ofType(late.sent, "accepted")[0]?.message.lastContiguous], [["-", "-", "5/4"], 1]);
    assert.deepEqual(roundsOf(late), [
      { startSlot: 2, round: 0 },
      { startSlot: 4, round: 5 },
    ]);
    const more = harness.accept(2n, 5, [command(5, 5)]);
    assert.deepEqual(
      more.write?.entries.map(({ index }) => index),
      [5],
    );
    assert.equal(more.write?.state, null);
    const filled = harness.accept(2n, 5, [noop(5, 2), command(5, 3)]);
    assert.deepEqual([harness.slots, filled.write?.truncateFrom], [["=5/2", "5/3", "5/4", "5/5"], 2]);
    assert.deepEqual(ofType(filled.sent, "accepted")[0]?.message.lastContiguous, 5);
    assert.deepEqual(roundsOf(filled), [{ startSlot: 2, round: 5 }]);
    // Once values arrive in order again, only the entries are written.
    const next = harness.accept(2n, 5, [command(5, 6)], 4);
    assert.deepEqual([next.write?.truncateFrom, next.write?.state], [null, null]);
    assert.deepEqual(
      next.committed.map(({ index }) => index),
      [2, 3, 4],
    );
  });

  it("writes only the new round when a new leader re-proposes the same values", () => {
    const harness = new PaxosHarness({
      slots: [
        [3, 3],
        [3, 3],
        [3, 3],
      ],
    });
    const reproposed = harness.accept(2n, 5, [command(3, 2), command(3, 3)]);
    assert.deepEqual([reproposed.write?.entries, reproposed.write?.truncateFrom], [[], null]);
    assert.deepEqual(roundsOf(reproposed), [
      { startSlot: 2, round: 5 },
      { startSlot: 4, round: 3 },
    ]);
    assert.deepEqual(ofType(reproposed.sent, "accepted")[0]?.message.lastContiguous, 3);
    assert.equal(ofType(reproposed.sent, "accepted")[0]?.requiredWrite, reproposed.write?.number);
    // The leader's own value in slot 4 proves that the old values from that slot on were not chosen.
    harness.accept(2n, 5, [noop(5, 4)]);
    assert.deepEqual(harness.slots, ["3/2", "3/3", "=5/4"]);
  });

  it("keeps possibly chosen values that follow an overwritten slot", () => {
    const harness = new PaxosHarness({
      slots: [
        [3, 3],
        [3, 3],
        [3, 3],
      ],
    });
    harness.accept(2n, 5, [command(3, 2, "other")]);
    assert.deepEqual(harness.slots, ["3/2", "3/3", "3/4"]);
    assert.deepEqual(harness.engine.entryAt(2)?.data, command(3, 2, "other").data);
  });

  it("decides a slot only after accepting the current leader's value for it", () => {
    const harness = new PaxosHarness({
      slots: [
        [3, 3],
        [3, 3],
      ],
    });
    harness.takeEffects();
    const effects = harness.receive(
      2n,
      {
        type: "heartbeat",
        session: 1,
        toIncarnation: 0,
        heartbeatSeq: 1,
        sentAt: 0,
        decided: 3,
        wantsResponse: true,
        trusted: false,
      },
      { round: 5 },
    );
    assert.deepEqual([effects.committed, harness.engine.status.commit], [[], 1]);
    assert.equal(ofType(effects.sent, "heartbeatResponse")[0]?.message.lastContiguous, 1);
    // Accepting slot 3 first decides nothing, because slot 2 may still hold a different value.
    assert.deepEqual(harness.accept(2n, 5, [command(3, 3)], 3).committed, []);
    assert.deepEqual(
      harness.accept(2n, 5, [command(3, 2, "other")]).committed.map(({ index }) => index),
      [2, 3],
    );
  });

  it("reports the first accepted slot after a gap in its heartbeat response", () => {
    const harness = new PaxosHarness();
    harness.accept(2n, 5, [command(5, 4)]);
    const heartbeat = {
      toIncarnation: 0,
      heartbeatSeq: 1,
      sentAt: 0,
      decided: 0,
      wantsResponse: true,
      trusted: false,
    } as const;
    const { sent } = harness.receive(2n, { type: "heartbeat", session: 1, ...heartbeat }, { round: 5 });
    const [response] = ofType(sent, "heartbeatResponse");
    assert.deepEqual([response?.message.lastContiguous, response?.message.firstAfterGap], [1, 4]);
  });

  it("drops a value that conflicts with one that it already has, is too far ahead of its log, or comes from a second leader of the round", () => {
    const harness = new PaxosHarness();
    harness.accept(2n, 5, [command(4, 2)]);
    const dropped = harness.engine.status.droppedMessages;
    assert.deepEqual(harness.accept(2n, 5, [command(5, 2)]).sent, []);
    assert.deepEqual(harness.accept(2n, 5, [command(5, 9_999)]).sent, []);
    assert.deepEqual(harness.accept(2n, 5, [noop(5, 1)]).sent, []);
    assert.equal(harness.engine.status.droppedMessages, dropped + 3);
    assert.deepEqual(harness.slots, ["4/2"]);
    // A round cannot have a second leader.
    assert.deepEqual(harness.accept(3n, 5, [command(5, 3)]).sent, []);
  });

  it("persists the decided index immediately when a membership change is decided", () => {
    const harness = new PaxosHarness();
    const effects = harness.accept(2n, 5, [change(5, 2, createMembership([1n, 2n])), noop(5, 3)], 2);
    assert.equal(decodeHardState(effects.write?.state as Uint8Array).decided, 2);
    assert.deepEqual(harness.engine.status.membership, createMembership([1n, 2n]));
  });
});
