/**
 * Draws unique keys, debouncing, collecting and followers together with children, cleanups, retries, erasing and crashes, in
 * virtual time. `QUORATE_SEEDS=start:count` selects other seeds. `key-histories` in `test/backends/postgres` adds SQL transactions.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { addClient } from "../program.ts";
import { checkSeed } from "./check.ts";
import type { Entry } from "./history.ts";
import { seeds } from "./plan.ts";

const seen: Entry[] = [];

for (const seed of seeds(10)) {
  test(`each key has one history with seed ${seed}`, async () => {
    const world = new MemoryWorld(seed);
    const connect = async () => {
      const { q, process: worker } = addClient(world);
      return { q, crash: () => worker.kill() };
    };
    seen.push(...(await world.runUntil(checkSeed(seed, { ...addClient(world), connect }))).journal);
  });
}

if (process.env["QUORATE_SEEDS"] === undefined) {
  test("the sample reaches the situations that the rules are about", () => {
    const situations = {
      "a descendant's cleanup": (entry) => entry.isDescendant && entry.key.mode === "replace",
      "an accepted retry": (entry) => entry.isAccepted === true && entry.key.mode === "replace",
      "a refused retry": (entry) => entry.isAccepted === false,
      "a refund during an erasure": (entry, at) =>
        entry.type === "erase" && seen.slice(at, at + 4).some(({ type }) => type === "refund"),
      "collected items": (entry) => entry.items?.length > 1,
      "a duplicate of a started key": (entry) => entry.outcome?.duplicate && entry.submission.key.mode === "started",
    };
    for (const [name, isIt] of Object.entries(situations)) assert.ok(seen.some(isIt), name);
  });
}
