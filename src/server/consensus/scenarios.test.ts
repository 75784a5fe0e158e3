/**
 * Runs every script in `scenarios/`. A script fails if one of its assertions fails, or if the engines' behavior differs
 * from its recorded output. After an intended change, update the recorded output with
 *
 *     QUORATE_GOLDEN=write node --test src/server/consensus/scenarios.test.ts
 *
 * and review the diff.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { describe, it } from "node:test";
import { describeFailures, play, rewrite } from "./testing/script/play.ts";
import { generateReference } from "./testing/script/reference.ts";
import { parseScenario } from "./testing/script/scenario-file.ts";

const folder = new URL("scenarios/", import.meta.url);
const names = readdirSync(folder)
  .filter((name) => name.endsWith(".scenario"))
  .sort();
const updateGolden = process.env.QUORATE_GOLDEN === "write";
const read = (name: string): string => readFileSync(new URL(name, folder), "utf8");

describe("scenarios", () => {
  for (const name of names) {
    it(name, () => {
      const text = read(name);
      const scenario = parseScenario(text);
      const played = play(scenario);
      if (updateGolden) {
        const updated = rewrite(scenario, played);
        if (updated !== text) writeFileSync(new URL(name, folder), updated);
        if (played.failure !== null) throw played.failure.error;
      } else {
        const failure = describeFailures(scenario, played);
        if (failure !== null) assert.fail(failure);
      }
    });
  }
});

describe("scenario documentation", () => {
  it("the README's language reference matches the generated one", () => {
    const text = read("README.md");
    const [before = ""] = text.split(/(?<=-->\n)/);
    const expected = `${before}\n${generateReference()}\n`;
    if (updateGolden && expected !== text) writeFileSync(new URL("README.md", folder), expected);
    else assert.equal(text, expected);
  });

  it("the table of known failures lists each script under its scenario numbers", () => {
    const rows = read("failures.md").match(/^\| \d+ \|.*$/gm) ?? [];
    const inTable = rows.flatMap((row) => {
      const number = Number(row.split("|")[1]);
      return [...row.matchAll(/`(\d\d-[\w-]+)`/g)].map(([, name]) => `${number}: ${name}`);
    });
    const inFiles = names.flatMap((name) =>
      parseScenario(read(name)).numbers.map((number) => `${number}: ${name.replace(/\.scenario$/, "")}`),
    );
    assert.deepEqual(inTable.sort(), inFiles.sort());
    assert.deepEqual(
      rows.map((row) => Number(row.split("|")[1])),
      // The table numbers its 54 rows consecutively.
      Array.from({ length: 54 }, (_, i) => i + 1),
    );
  });
});
