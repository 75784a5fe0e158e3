/** What an editor shows for an option must hold with every version of `defaults`. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { DEFAULTS } from "../../src/shared/arguments/defaults.ts";

/** The files that declare the options of each section. The first has them all. */
const SOURCES = {
  client: ["client/api/quorate.ts"],
  keepLeading: ["client/coordination/keep-leading.ts"],
  task: ["client/work/tasks/store/options.ts"],
  steps: ["client/work/tasks/store/step-defaults.ts", "client/work/tasks/steps/workflow-context.ts"],
  cancel: ["client/work/tasks/changes/cancel-descendants.ts"],
  saga: ["client/transactions/saga/sagas.ts"],
  mysql: ["client/transactions/databases/mariadb/mariadb.ts"],
  balancer: ["client/placement/balance/pool.ts"],
  caller: ["client/discovery/registry/caller.ts"],
  checkWorkflow: ["simulator/testkit/workflow/types.ts"],
};

/** For each `section.option`, the versions that change its value. */
const changes = new Map<string, string[][]>();
for (const [version, { task: { steps = {}, ...task } = {}, ...others }] of Object.entries(DEFAULTS)) {
  for (const [section, values] of Object.entries({ ...others, task, steps })) {
    for (const [name, value] of Object.entries(values)) {
      const [option, text] = [`${section}.${name}`, JSON.stringify(value)];
      const earlier = changes.get(option) ?? [];
      if (earlier.at(-1)?.[1] !== text) changes.set(option, [...earlier, [version, text]]);
    }
  }
}

for (const [option, expected] of changes) {
  test(`the doc comments of ${option} give the table's values`, () => {
    const [section, name] = option.split(".");
    for (const [index, file] of SOURCES[section].entries()) {
      const source = readFileSync(new URL(`../../src/${file}`, import.meta.url), "utf8");
      const end = source.indexOf(`readonly ${name}?:`);
      if (end < 0 && index > 0) continue;
      const stated = source
        .slice(source.lastIndexOf("/**", end), Math.max(0, end))
        .matchAll(/From `defaults: "(.+?)"` on, the default is `(.+?)`/g);
      assert.deepEqual(
        Array.from(stated, (match) => match.slice(1)),
        expected,
        file,
      );
    }
  });
}

test("0.7 changes only how a step waits between attempts", () => {
  const changed = [...changes].filter(([, versions]) => versions.some(([version]) => version === "0.7"));
  assert.deepEqual(
    changed.map(([option]) => option),
    ["steps.localBackoffMs", "steps.retryWithinLimits"],
  );
});

test("0.8 changes only where a step waits, and what an outage does to a leader", () => {
  const changed = [...changes].filter(([, versions]) => versions.some(([version]) => version === "0.8"));
  assert.deepEqual(
    changed.map(([option]) => option),
    ["steps.localBackoffMs", "keepLeading.retryOnOutage"],
  );
});
