/**
 * The search finds the regressions of 0.8. A change to what a seed draws needs new seeds here: search with
 * `QUORATE_VERSIONS=80ea05e:b6b928b`.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { V0_7, V0_8 } from "../releases.ts";
import { compare } from "./compare.ts";
import { KINDS } from "./kinds.ts";
import { skipReason } from "./search.ts";
import { versionOf } from "./version.ts";

const KNOWN = [
  ["configured history stops writes", "simulated", 23, /^overwrites failed with NO_SPACE/],
  ["default history refuses a deletion", "simulated", 478, /^bulkDeletion failed .* nothing was deleted/],
  ["a preferred leader on a slow link flaps", "simulated", 57, /^elections rose/],
  ["a wrapped pool's commits wait for a standby one at a time", "postgres", 37, /^roundTrips rose/],
  ["HAProxy's 503 turns a slow store into an outage", "proxied", 197, /has been unreachable/],
] as const;

for (const [title, kind, seed, symptom] of KNOWN) {
  test(`finds that in 0.8 ${title}`, { skip: skipReason(KINDS[kind], [V0_7[0], V0_8[0]]) }, async () => {
    const { olderFailure, regressions } = await compare(KINDS[kind], seed, versionOf(V0_7[0]), versionOf(V0_8[0]));
    assert.equal(olderFailure, null);
    assert.match(regressions.map(({ text }) => text).join("\n"), symptom);
  });
}
