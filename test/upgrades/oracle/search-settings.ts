/** The settings of the searches, from the environment. They are described in ../README.md. */
import assert from "node:assert/strict";
import { seedOfSources } from "../../support/seed-of-sources.ts";
import { TREE } from "../deployments/version.ts";
import { LATEST } from "../releases.ts";

const { QUORATE_SEEDS, QUORATE_VERSIONS, QUORATE_ORACLE_MINUTES = "5" } = process.env;
const [first, count] = QUORATE_SEEDS?.split(":").map(Number) ?? [seedOfSources(), Number.POSITIVE_INFINITY];
const [older, newer] = QUORATE_VERSIONS?.split(":") ?? [LATEST, TREE];
const minutes = Number(QUORATE_ORACLE_MINUTES);
assert.ok(Number.isInteger(first) && count > 0, `QUORATE_SEEDS is "${QUORATE_SEEDS}": use start:count`);
assert.ok(older && newer, `QUORATE_VERSIONS is "${QUORATE_VERSIONS}": use older:newer, each a commit or "${TREE}"`);
assert.ok(minutes > 0, `QUORATE_ORACLE_MINUTES is "${QUORATE_ORACLE_MINUTES}": use a positive number`);

export const versions: readonly [older: string, newer: string] = [older, newer];

/** Yields seeds until they or the time run out. */
export function* seeds(): Generator<number> {
  const endsAt = performance.now() + minutes * 60_000;
  let seed = first;
  while (seed < first + count && (seed === first || performance.now() < endsAt)) yield seed++;
  console.log(`the seeds were ${first} to ${seed - 1}`);
}
