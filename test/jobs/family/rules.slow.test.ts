/** Runs every cell of `rules.ts`, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CURRENT } from "../../upgrades/releases.ts";
import { loadVersion, record } from "../../upgrades/submissions/recorder.ts";
import { playCell } from "./cell.ts";
import { CELLS } from "./rules.ts";

const library = await loadVersion(CURRENT);

for (const { link, action, rule } of CELLS) {
  test(`${action}, ${link}: ${rule}`, async () => {
    let seen;
    await record(library, async (clients) => {
      seen = await playCell(clients, link, action);
    });
    assert.equal(seen, rule);
  });
}
