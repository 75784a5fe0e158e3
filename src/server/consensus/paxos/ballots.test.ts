import assert from "node:assert/strict";
import { describe, it } from "node:test";
import * as fc from "fast-check";
import { Ballots } from "./ballots.ts";

describe("ballots", () => {
  it("report the round in which each slot was accepted", () => {
    const ballots = new Ballots([
      { startSlot: 3, round: 5 },
      { startSlot: 6, round: 0 },
      { startSlot: 7, round: 5 },
    ]);
    assert.deepEqual(
      [2, 3, 5, 6, 7, 99].map((slot) => ballots.at(slot)),
      [0, 5, 5, 0, 5, 5],
    );
    assert.deepEqual(
      [ballots.lastSlotOfRun(3, 9), ballots.lastSlotOfRun(6, 9), ballots.lastSlotOfRun(8, 9)],
      [5, 6, 9],
    );
    assert.deepEqual([ballots.hasHole(3, 5), ballots.hasHole(4, 6), ballots.hasHole(7, 9)], [false, true, false]);
    assert.deepEqual([ballots.nextRunStart(5, 5), ballots.nextRunStart(5, 7), ballots.nextRunStart(4, 0)], [7, 0, 0]);
    assert.equal(ballots.lastRound, 5);
  });

  it("store consecutive slots accepted in the same round as a single run", () => {
    const ballots = new Ballots();
    assert.equal(ballots.extend(1, 4), true);
    assert.equal(ballots.extend(2, 4), false);
    assert.equal(ballots.extend(3, 5), true);
    ballots.trim(2);
    assert.deepEqual(ballots.runs, [{ startSlot: 3, round: 5 }]);
    // The last run is kept even if all its slots are decided, so that the next value extends it.
    ballots.trim(9);
    assert.equal(ballots.extend(10, 5), false);
  });

  it("match a model that stores one round per slot", async () => {
    const rounds = fc.array(fc.nat({ max: 3 }), { maxLength: 12 });
    const replacement = fc.record({ startSlot: fc.integer({ min: 1, max: 12 }), rounds });
    await fc.assert(
      fc.property(rounds, fc.array(replacement, { maxLength: 5 }), (initial, replacements) => {
        const ballots = new Ballots();
        let model = [...initial];
        ballots.replace(1, model);
        for (const { startSlot, rounds: next } of replacements) {
          if (startSlot > model.length + 1) continue;
          const runsBefore = ballots.runs;
          model = [...model.slice(0, startSlot - 1), ...next];
          const changed = ballots.replace(startSlot, next);
          if (!changed) assert.deepEqual(ballots.runs, runsBefore);
          for (const [at, round] of model.entries()) assert.equal(ballots.at(at + 1), round);
        }
        model.forEach((round, at) => {
          let end = at + 1;
          while (end < model.length && model[end] === round) end++;
          assert.equal(ballots.lastSlotOfRun(at + 1, model.length), end);
        });
      }),
    );
  });
});
