/** Runs generated workflows that are rewound and woken at random points. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { assertPinned } from "./generated/assertions.ts";
import { loadLibrary } from "./generated/library.ts";
import { rewoundProgramOf } from "./generated/rewinds.ts";
import { violationsOf } from "./generated/rules/index.ts";
import { explain, runSeeds } from "./generated/seeds.ts";

const COUNT = 100;
/** These programs give wrong results with the released defaults. */
const PINNED = {
  21: ["An effect through a limiter is lost: r0/3"],
};

// The rules read the warnings from each worker's logger.
process.removeAllListeners("warning");

test(`${COUNT} generated programs keep the rules through rewinds`, async () => {
  let rewound = 0;
  const histories = [];
  for await (const [seed, history] of runSeeds(await loadLibrary(), 0, COUNT, rewoundProgramOf)) {
    if (violationsOf(history).length > 0)
      assert.fail(`node test/release/generated/main.ts --rewinds --seed ${seed} --trace\n${explain(history)}`);
    if (history.retries.some(({ isRewind }) => isRewind)) rewound++;
    histories.push(history);
  }
  assertPinned(histories, 0, PINNED);
  assert.ok(rewound >= COUNT / 3, `only ${rewound} programs were rewound`);
});
