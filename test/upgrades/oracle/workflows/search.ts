/** Defines the tests that run a range of seeds on two versions, and on the newer one with and without short waits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TREE } from "../../deployments/version.ts";
import { LATEST, missingHistory } from "../../releases.ts";
import type { Pair } from "./compare.ts";
import { scenarioOf } from "./features.ts";
import { findUnlisted, kindOf, report, shrunk } from "./findings.ts";
import { loadVersion } from "./version.ts";

export type Versions = readonly [older: string, newer: string];

/** Shrinking a finding takes as long as a hundred seeds. */
const MAX_SHRUNK = 5;

// The operator causes warnings on purpose.
process.removeAllListeners("warning");

export function skipReason(versions: Versions = [LATEST, TREE]): string | false {
  return versions.map((name) => name !== TREE && missingHistory(name)).find(Boolean) ?? false;
}

export async function loadPairs(
  [older, newer]: Versions = [LATEST, TREE],
): Promise<[releases: Pair, shortWaits: Pair]> {
  const loaded = await loadVersion(newer);
  return [
    { part: "workflows", older: await loadVersion(older), newer: loaded },
    { part: "short waits", older: await loadVersion(newer, { shortWaits: false }), newer: loaded },
  ];
}

export function defineSearch(seeds: Iterable<number>, versions: Versions = [LATEST, TREE]): void {
  const title = `an application sees the same on ${versions.join(" and ")}, and with and without short waits`;
  test(title, { skip: skipReason(versions) }, async () => {
    const pairs = await loadPairs(versions);
    const seedsByKind = new Map<string, number[]>();
    const reports: string[] = [];
    let compared = 0;
    for (const seed of seeds) {
      const scenario = scenarioOf(seed, [pairs[0].older, pairs[0].newer]);
      compared++;
      for (const pair of pairs) {
        const finding = await findUnlisted(pair, scenario);
        if (finding === undefined) continue;
        if (seedsByKind.getOrInsert(`${pair.part}: ${kindOf(finding)}`, []).push(seed) > 1) continue;
        const text = [
          `UNLISTED DIFFERENCE of ${pair.part} in seed ${seed}:`,
          report(pair, reports.length < MAX_SHRUNK ? await shrunk(pair, finding) : finding),
          `Repeat and shrink: QUORATE_VERSIONS=${versions.join(":")} QUORATE_SEEDS=${seed}:1 node ` +
            "test/upgrades/oracle/workflows/search.search.test.ts",
        ].join("\n");
        // A search can be interrupted.
        console.log(`${text}\n`);
        reports.push(text);
      }
    }
    console.log(`compared ${compared} scenarios`);
    const kinds = [...seedsByKind].map(([kind, found]) => `${kind}, in the seeds ${found.join(", ")}`);
    assert.ok(kinds.length === 0, ["Fix these, or list them in differences.ts:", ...kinds, "", reports[0]].join("\n"));
  });
}
