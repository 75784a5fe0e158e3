/** Runs the shrunk plans of faults that generated programs have found. Unlike seeds, they survive a change of the grammar. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { readJson } from "../releases.ts";
import { loadLibrary } from "./library.ts";
import type { Program } from "./program.ts";
import { knownFaultsOf, violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";
import { explain } from "./seeds.ts";

/** These plans check that the worker warns. Their results are still wrong with the released defaults. */
const PINNED = {
  "a failed step's effect through a pool does not commit silently": [
    "An effect through a limiter commits without its step: r0/5",
  ],
  "a failed attempt's late effect through a pool is reported": [
    "An effect through a limiter commits without its step: r0/13:late",
  ],
  "an effect that may be a failed sibling's is reported": [
    "An effect through a limiter commits without its step: r0/3",
  ],
  "a retry reports a shared effect that it discards": ["An effect through a limiter is lost: r0/1.1"],
  "an effect that may be an unfinished sibling's is reported": [
    "An effect through a limiter commits without its step: r0/3",
  ],
  "a retry reports a contested effect that it discards": ["An effect through a limiter is lost: r0/3.1"],
};

process.removeAllListeners("warning");
const library = await loadLibrary();

for (const [title, program] of Object.entries(
  readJson<Record<string, Program>>(import.meta.dirname, "regressions.json"),
)) {
  test(title, async () => {
    const [history] = await runPrograms(library, [program]);
    assert.deepEqual(violationsOf(history), [], explain(history));
    assert.deepEqual(knownFaultsOf(history), PINNED[title] ?? [], explain(history));
  });
}
