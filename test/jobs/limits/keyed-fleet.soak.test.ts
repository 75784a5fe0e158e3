/** The counted cost of a keyed task in the corners of the grid of workers, producers and rates. */
import { test } from "node:test";
import { checkCost, FAIR } from "./keyed-fleet.ts";

const rate = { limit: 100, windowMs: 1_000 };

for (const [perKey, workers, producers, perSecond, tasks, options, requests, writes, events] of [
  [FAIR, 1, 1, 1, 20, {}, 8.5, 5.5, 5],
  [FAIR, 1, 10, 500, 200, {}, 6, 4, 4.5],
  [FAIR, 40, 4, 20, 80, {}, 10.5, 5.5, 17],
  [FAIR, 100, 1, 1, 100, {}, 10.5, 5.5, 17],
  [FAIR, 100, 10, 500, 300, {}, 10.5, 5.5, 17],
  [FAIR, 40, 4, 20, 80, { delayMs: 300 }, 16.5, 7.5, 19],
  [{ concurrency: 2 }, 40, 4, 20, 80, {}, 9, 5.5, 17],
  [{ rate }, 40, 4, 20, 80, {}, 11.5, 6.5, 21],
] as const) {
  const load = { perKey, workers, producers, perSecond, tasks, options };
  test(`a task stays within its budget: ${JSON.stringify(load)}`, async (t) => {
    t.diagnostic(await checkCost(load, { requests, writes, events }));
  });
}
