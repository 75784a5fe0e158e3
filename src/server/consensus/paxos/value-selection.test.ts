import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { type Entry, EntryKind } from "../engine.ts";
import { createMembership } from "../membership.ts";
import { SeededRandom } from "../random.ts";
import { type Accepted, dropDecreasingEpochs } from "./monotonic-epochs.ts";
import { change, command, noop } from "./testing/harness.ts";
import { type Report, sameValue, selectProposals } from "./value-selection.ts";

const accepted = (entry: Entry, round: number): Accepted => ({ entry, round });
const formatEntries = (entries: readonly Entry[]): string[] =>
  entries.map(({ epoch, index, kind }) => `${kind === EntryKind.noop ? "=" : ""}${epoch}/${index}`);

describe("a new leader's values", () => {
  it("are those accepted in the highest round for each slot", () => {
    const reports: Report[] = [
      [accepted(command(2, 5), 4), accepted(command(3, 6), 3)],
      [accepted(command(1, 5), 3), accepted(command(3, 6), 5), accepted(command(4, 7), 4)],
    ];
    assert.deepEqual(formatEntries(selectProposals(5, 1, reports)), ["2/5", "3/6", "4/7"]);
    assert.deepEqual(selectProposals(5, 1, []), []);
  });

  it("fill gaps with no-ops of the preceding epoch", () => {
    const reports: Report[] = [[null, null, accepted(command(4, 7), 4)], [accepted(command(2, 5), 2)]];
    assert.deepEqual(formatEntries(selectProposals(5, 1, reports)), ["2/5", "=2/6", "4/7"]);
    assert.deepEqual(formatEntries(selectProposals(5, 1, [[null, accepted(command(3, 6), 3), null]])), ["=1/5", "3/6"]);
  });

  it("have non-decreasing epochs: if two values would break that order, the one accepted in the lower round is dropped", () => {
    // Slot 5 was proposed in round 6 and slot 6 in round 4, so the leader of round 6 cannot have had slot 6's value.
    assert.deepEqual(
      formatEntries(selectProposals(5, 1, [[accepted(command(6, 5), 6)], [null, accepted(command(4, 6), 4)]])),
      ["6/5"],
    );
    // Slot 6 was accepted again in round 7, whose leader had nothing of epoch 6 in slot 5.
    assert.deepEqual(formatEntries(selectProposals(5, 1, [[accepted(command(6, 5), 6), accepted(command(4, 6), 7)]])), [
      "=1/5",
      "4/6",
    ]);
    // A value cannot have a lower epoch than the last decided entry.
    assert.deepEqual(formatEntries(selectProposals(5, 3, [[accepted(command(2, 5), 8), accepted(command(3, 6), 4)]])), [
      "=3/5",
      "3/6",
    ]);
  });

  it("exclude all slots after the first membership change", () => {
    const membershipEntry = change(4, 6, createMembership([1n, 2n, 3n]));
    const reports: Report[] = [[accepted(command(4, 5), 4), accepted(membershipEntry, 4), accepted(command(4, 7), 4)]];
    assert.deepEqual(formatEntries(selectProposals(5, 1, reports)), ["4/5", "4/6"]);
  });

  it("are rejected if one round has two values in a slot, or decreasing epochs", () => {
    const expected = /slot 5 has two values of round 4/;
    assert.throws(() => selectProposals(5, 1, [[accepted(command(2, 5), 4)], [accepted(command(3, 5), 4)]]), expected);
    const decreasing = [accepted(command(4, 5), 4), accepted(command(3, 6), 4)];
    assert.throws(
      () => selectProposals(5, 1, [decreasing]),
      /epochs decrease among one leader's values: slot 5 \(epoch 4, round 4\), slot 6 \(epoch 3, round 4\)/,
    );
    assert.equal(dropDecreasingEpochs(decreasing, 0), null);
  });

  it("are compared by epoch, kind and data", () => {
    assert.equal(sameValue(command(2, 5, "a"), command(2, 5, "a")), true);
    for (const other of [command(3, 5, "a"), command(2, 5, "b"), command(2, 5, "ab"), noop(2, 5)]) {
      assert.equal(sameValue(command(2, 5, "a"), other), false);
    }
  });

  it("include every chosen value, with random quorums and random message loss", async () => {
    await fc.assert(
      fc.property(fc.nat(), fc.constantFrom(3, 4, 5), fc.integer({ min: 0, max: 3 }), (seed, size, phase2) => {
        new Synod(seed, size, phase2).run(60);
      }),
      { numRuns: 300 },
    );
  });
});

/**
 * A model of Paxos over a few slots that uses only value-selection.ts and monotonic-epochs.ts. Acceptors receive an
 * arbitrary subset of the messages of successive leaders, in any order. A value is chosen once a phase 2 quorum has
 * accepted it, and all earlier slots, in one round.
 */
class Synod {
  readonly #random: SeededRandom;
  readonly #phase2Size: number;
  readonly #phase1Size: number;
  /** The promised round of each acceptor. */
  readonly #promised: number[];
  /** The accepted values of each acceptor, starting at slot 1. */
  readonly #slots: (Accepted | null)[][];
  /** The values that each round's leader has proposed so far. */
  readonly #proposalsByRound = new Map<number, Entry[]>();
  readonly #chosen: (Entry | undefined)[] = [];
  #round = 0;

  constructor(seed: number, size: number, phase2: number) {
    this.#random = new SeededRandom(seed);
    this.#phase2Size = phase2 === 0 ? Math.floor(size / 2) + 1 : Math.min(phase2, size);
    this.#phase1Size = Math.max(Math.floor(size / 2) + 1, size - this.#phase2Size + 1);
    this.#promised = Array.from({ length: size }, () => 0);
    this.#slots = Array.from({ length: size }, () => []);
  }

  run(steps: number): void {
    for (let step = 0; step < steps; step++) {
      const draw = this.#random.below(10);
      if (draw === 0) this.#electLeader();
      else if (draw <= 3) this.#propose();
      else this.#accept();
    }
  }

  /** A new leader runs phase 1 with a random quorum of acceptors. */
  #electLeader(): void {
    const round = ++this.#round;
    const acceptors = this.#promised.map((_, id) => id).sort(() => this.#random.fraction() - 0.5);
    const quorum = acceptors.slice(0, this.#phase1Size);
    for (const id of quorum) this.#promised[id] = round;
    const proposals = selectProposals(
      1,
      0,
      quorum.map((id) => this.#slots[id] as Report),
    );
    this.#chosen.forEach((value, offset) => {
      if (value !== undefined)
        assert.equal(proposals[offset], value, `round ${round} lost the chosen value of slot ${offset + 1}`);
    });
    proposals.reduce((epoch, entry) => {
      assert.ok(entry.epoch >= epoch, `the epochs of round ${round} decrease at slot ${entry.index}`);
      return entry.epoch;
    }, 0);
    this.#proposalsByRound.set(round, [...proposals, noop(round, proposals.length + 1)]);
  }

  /** A random leader proposes a value. It may be a deposed leader that is unaware of later rounds. */
  #propose(): void {
    const round = 1 + this.#random.below(Math.max(1, this.#round));
    const proposals = this.#proposalsByRound.get(round);
    if (proposals !== undefined && proposals.length < 12) proposals.push(command(round, proposals.length + 1));
  }

  /** Delivers one accept message, possibly a delayed one, to a random acceptor. */
  #accept(): void {
    const rounds = [...this.#proposalsByRound.keys()];
    if (rounds.length === 0) return;
    const round = rounds[Math.max(0, rounds.length - 1 - this.#random.below(3))] as number;
    const id = this.#random.below(this.#promised.length);
    if (round < (this.#promised[id] as number)) return;
    this.#promised[id] = round;
    const proposals = this.#proposalsByRound.get(round) as Entry[];
    const start = this.#random.below(proposals.length);
    const end = Math.min(proposals.length, start + 1 + this.#random.below(3));
    const slots = [...(this.#slots[id] as (Accepted | null)[])];
    while (slots.length < start) slots.push(null);
    for (let offset = start; offset < end; offset++) slots[offset] = accepted(proposals[offset] as Entry, round);
    const monotonic = dropDecreasingEpochs(slots, 0);
    assert.ok(monotonic !== null, `acceptor ${id} has decreasing epochs in round ${round}`);
    this.#slots[id] = monotonic;
    this.#recordChosen(round, proposals);
  }

  /** Records the prefix that a phase 2 quorum holds in `round` as chosen, and checks it against earlier choices. */
  #recordChosen(round: number, proposals: readonly Entry[]): void {
    const chosenCount = this.#slots
      .map((slots) => slots.findIndex((slot) => slot?.round !== round))
      .map((gap, id) => (gap < 0 ? (this.#slots[id] as Report).length : gap))
      .sort((a, b) => b - a)[this.#phase2Size - 1] as number;
    for (let offset = 0; offset < chosenCount; offset++) {
      const value = proposals[offset] as Entry;
      this.#chosen[offset] ??= value;
      assert.equal(this.#chosen[offset], value, `slot ${offset + 1} has two chosen values`);
    }
  }
}
