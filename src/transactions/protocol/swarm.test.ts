/**
 * Runs two-phase commit with randomized schedules. The unit tests run a fixed set of seeds. To run others:
 *
 *     QUORATE_SEEDS=1000:5000 node --test src/transactions/protocol/swarm.test.ts      5000 seeds, starting at 1000
 */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { runSwarm } from "./testing/swarm.ts";

const [first = 1, count = 300] = (process.env.QUORATE_SEEDS ?? "1:300").split(":").map(Number);

describe("random runs of two-phase commit", () => {
  it("the same seed produces the same result", () => {
    assert.deepEqual(runSwarm(7), runSwarm(7));
  });

  it(`no property is violated for seeds ${first} to ${first + count - 1}`, () => {
    assert.ok(
      Number.isInteger(first) && Number.isInteger(count) && count > 0,
      "QUORATE_SEEDS must have the form start:count",
    );
    const sums = { committed: 0, aborted: 0, crashes: 0 };
    for (let seed = first; seed < first + count; seed++) {
      const { failure, committed, aborted, crashes } = runSwarm(seed);
      if (failure !== null) assert.fail(`seed ${seed}: ${failure.property}: ${failure.message}`);
      sums.committed += committed;
      sums.aborted += aborted;
      sums.crashes += crashes;
    }
    // Check that the runs actually exercised commits, aborts and crashes.
    for (const [name, sum] of Object.entries(sums)) assert.ok(sum > count, `${sum} ${name} in ${count} runs`);
  });
});
