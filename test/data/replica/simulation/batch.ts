/** The assertions that the gate and the soak test share. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { replica } from "../../../../src/integrations/merging/index.ts";
import type { Property } from "./journal.ts";
import { loadVariant } from "./load.ts";
import { FAULTS } from "./plan.ts";
import { runSeed } from "./run-seed.ts";
import { CLONED_MEMORY, type FaultyVariant, type Variant } from "./variants.ts";
import type { Build } from "./world.ts";

/** What the ordinary seeds must reach. */
export const SITUATIONS: readonly string[] = [
  FAULTS,
  ["star", "chain", "mesh", "two links between two sites", "dial during a partition", "crash during a write"],
  ["lost", "applied", "late"].flatMap((outcome) => [`${outcome} local write`, `${outcome} write of a link`]),
  ["wipe", "restore"].flatMap((kind) =>
    ["of the hub", "under running processes", "under running links", "that no client can detect"].map(
      (how) => `${kind} ${how}`,
    ),
  ),
  ["restore that a client detects", "restore of a history that an earlier restore ended"],
  ["put with seen", "put without seen", "delete with seen", "delete without seen"],
  ["seen from another site", "seen of a replaced value", "seen of a value that has not arrived"],
  ["concurrent additions of a process", "concurrent writes of a process", "put replaced in its own commit"],
  ["read of concurrent values", "key with several versions"],
  ["TIMEOUT", "ABORTED", "CLOSED", "OUTCOME_UNKNOWN"].map((code) => `write that fails with ${code}`),
  ["TIMEOUT", "UNAVAILABLE", "COMPACTED"].map((code) => `link that fails with ${code}`),
  ["put", "add"].flatMap((kind) => [
    `unknown ${kind} that was stored`,
    `unknown ${kind} that was not stored`,
    `acknowledged ${kind} that survived`,
    `acknowledged ${kind} that was destroyed`,
  ]),
  ["caughtUp()", "lastSyncedAt"].flatMap((claim) => [claim, `${claim} after a restore`]),
].flat();

/** What must hold even if two processes share their writers. */
const DESPITE_CLONES: readonly Property[] = ["sites agree", "calls end", "errors are documented"];

/** A change to the product's timing changes what a seed does, so a test that needs a situation tries later seeds too. */
export const MAX_SEEDS = 500;

export function seedsFrom(first: number, count: number): number[] {
  return Array.from({ length: count }, (_, index) => first + index);
}

/** Asserts that no seed violates a property, and returns the situations that any of them reached. */
export async function assertCorrect(build: Build, seeds: readonly number[], variant?: Variant): Promise<Set<string>> {
  const reached = new Set<string>();
  for (const seed of seeds) {
    const result = await runSeed(build, seed, { plan: variant?.plan });
    assert.deepEqual(result.violations.slice(0, 3), [], failureOf(seed, variant));
    for (const situation of result.reached.keys()) reached.add(situation);
  }
  return reached;
}

/** Asserts that the sites agree, and returns the number of seeds in which the clones lost a write. */
export async function assertClonesAgree(seeds: readonly number[]): Promise<number> {
  const build = await loadVariant(CLONED_MEMORY);
  let lossy = 0;
  for (const seed of seeds) {
    const { violations } = await runSeed(build, seed, { plan: CLONED_MEMORY.plan });
    const serious = violations.filter(({ property }) => DESPITE_CLONES.includes(property));
    assert.deepEqual(serious, [], failureOf(seed, CLONED_MEMORY));
    if (violations.some(({ property }) => property === "no write is lost")) lossy += 1;
  }
  return lossy;
}

/** Asserts that a seed detects the variant, and that the unchanged product passes that seed. */
export async function assertDetected(t: TestContext, variant: FaultyVariant): Promise<void> {
  const { name, violates, plan } = variant;
  const build = await loadVariant(variant);
  for (const seed of seedsFrom(variant.seed, MAX_SEEDS)) {
    const { violations } = await runSeed(build, seed, { plan });
    if (!violations.some(({ property }) => property === violates)) continue;
    if (seed !== variant.seed) t.diagnostic(`${name} needs seed ${seed}: put that in variants.ts to save time`);
    assert.deepEqual(
      (await runSeed({ replica }, seed, { plan })).violations,
      [],
      `seed ${seed} fails without the patch`,
    );
    return;
  }
  assert.fail(`${MAX_SEEDS} seeds did not detect it. ${variant.description}`);
}

function failureOf(seed: number, variant: Variant | undefined): string {
  return `seed ${seed} fails: see node test/data/replica/simulation/trace.ts ${seed} ${variant?.name ?? ""}`;
}
