/** Defines a test for each kind of deployment, which compares two versions on a range of seeds. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { missing } from "../../support/programs.ts";
import { LATEST, missingHistory } from "../releases.ts";
import { compare } from "./compare.ts";
import { KINDS, type Kind } from "./kinds.ts";
import { TREE, versionOf } from "./version.ts";

export interface Search {
  /** Returns the seeds of a kind. */
  readonly seeds: (kind: keyof typeof KINDS) => Iterator<number> & Iterable<number>;
  /** The older and the newer version. */
  readonly versions?: readonly [string, string];
}

// The clients warn about the slow stores and links.
process.removeAllListeners("warning");

export function skipReason({ programs }: Kind, versions: readonly string[]): string | false {
  const commits = versions.filter((name) => name !== TREE);
  return [...commits.map(missingHistory), ...programs.map(missing)].find(Boolean) ?? false;
}

export function defineSearch({ seeds, versions = [LATEST, TREE] }: Search): void {
  describe(`${versions[1]} completes what ${versions[0]} completes`, { concurrency: true }, () => {
    for (const [name, kind] of Object.entries<Kind>(KINDS)) {
      test(`${name} deployments`, { skip: skipReason(kind, versions) }, async () => {
        const [older, newer] = [versionOf(versions[0]), versionOf(versions[1])];
        const remaining = seeds(name as keyof typeof KINDS);
        const findings: string[] = [];
        let compared = 0;
        const work = async (): Promise<void> => {
          for (const seed of remaining) {
            const { deployment, olderFailure, regressions } = await compare(kind, seed, older, newer);
            if (olderFailure === null) compared++;
            else console.log(`${name} seed ${seed} is not compared, because on ${older.name} ${olderFailure}`);
            if (regressions.length === 0) continue;
            const finding = [
              `REGRESSION in ${name} seed ${seed}: ${regressions.map(({ text }) => text).join("; ")}`,
              JSON.stringify(deployment),
              `Repeat: QUORATE_VERSIONS=${versions.join(":")} QUORATE_SEEDS=${seed}:1 node ` +
                `--test-name-pattern=${name} test/upgrades/deployments/search.search.test.ts`,
            ].join("\n  ");
            // A search can be interrupted.
            console.log(finding);
            findings.push(finding);
          }
        };
        await Promise.all(Array.from({ length: kind.concurrency }, work));
        console.log(`${name}: compared ${compared} deployments, and found a regression in ${findings.length}`);
        assert.ok(findings.length === 0, findings.join("\n"));
        assert.ok(compared > 0, `${older.name} completed no deployment, so nothing was compared`);
      });
    }
  });
}
