/** Defines the test that runs a range of seeds on two versions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { TREE } from "../../deployments/version.ts";
import { LATEST } from "../../releases.ts";
import { skipReason, type Versions } from "../workflows/search.ts";
import { loadVersion } from "../workflows/version.ts";
import { findUnlisted, type Pair, report, shrunk } from "./compare.ts";
import { scenarioOf } from "./scenario.ts";

export async function loadPair([older, newer]: Versions = [LATEST, TREE]): Promise<Pair> {
  return { older: await loadVersion(older), newer: await loadVersion(newer) };
}

export function defineSearch(seeds: Iterable<number>, versions: Versions = [LATEST, TREE]): void {
  test(`coordination works the same on ${versions.join(" and ")}`, { skip: skipReason(versions) }, async () => {
    const pair = await loadPair(versions);
    const seedsByFact = new Map<string, number[]>();
    const reports: string[] = [];
    for (const seed of seeds) {
      const [finding] = await findUnlisted(pair, scenarioOf(seed));
      if (finding === undefined || seedsByFact.getOrInsert(finding.fact, []).push(seed) > 1) continue;
      const text = [
        `UNLISTED DIFFERENCE of coordination in seed ${seed}:`,
        report(pair, await shrunk(pair, finding)),
        `Repeat: QUORATE_VERSIONS=${versions.join(":")} QUORATE_SEEDS=${seed}:1 node ` +
          "test/upgrades/oracle/coordination/search.search.test.ts",
      ].join("\n");
      // A search can be interrupted.
      console.log(`${text}\n`);
      reports.push(text);
    }
    const facts = [...seedsByFact].map(([fact, found]) => `${fact}, in the seeds ${found.join(", ")}`);
    assert.ok(facts.length === 0, ["Fix these, or list them in differences.ts:", ...facts, "", reports[0]].join("\n"));
  });
}
