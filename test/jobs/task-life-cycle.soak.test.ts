/** Tasks obey the life cycle: another action for any event that they use fails a test in `task-life-cycle.test.ts`. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { actionOf } from "../../src/work/handlers/attempts/life-cycle.ts";
import { TABLE, tableWith } from "./life-cycle-mutant.ts";

const EVENTS = Array.from(TABLE.matchAll(/case "(\w+)":/g), ([, event]) => event);
/** Only the messages of queues, topics and brokers get these. */
const UNUSED = ["hostTimeout", "expire"];
const FACTS = { source: "task", onShutdown: "default", hasStarted: true, isLast: false, isAbortable: true };
const VARIANTS = { "": FACTS, " last": { ...FACTS, isLast: true }, " batch": { ...FACTS, isInBatch: true } };

function runWith(title: string, event: string, from: string, to: string): string {
  const source = tableWith(event, from, to);
  const loader = `import { registerHooks } from "node:module";
    const changed = { format: "module-typescript", source: ${JSON.stringify(source)}, shortCircuit: true };
    registerHooks({ load: (url, context, next) => (url.endsWith("/attempts/life-cycle.ts") ? changed : next(url, context)) });`;
  const flags = [
    `--import=data:text/javascript,${encodeURIComponent(loader)}`,
    "--test-reporter=tap",
    `--test-name-pattern=^${title}$`,
  ];
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const file = join(import.meta.dirname, "task-life-cycle.test.ts");
  return spawnSync(process.execPath, [...flags, file], { env, encoding: "utf8", timeout: 120_000 }).stdout;
}

test("the tests pass if no action is changed", () => {
  assert.ok(EVENTS.includes("return"));
  assert.match(runWith(".*", "return", "complete", "complete"), /# pass \d\d\n# fail 0\n/);
});

for (const event of EVENTS.filter((each) => !UNUSED.includes(each))) {
  for (const [variant, facts] of Object.entries(VARIANTS)) {
    const from = actionOf(event, facts);
    if (from === null || (variant !== "" && from === actionOf(event, FACTS))) continue;
    // These need no result or wait, so the worker performs them instead of failing an assertion.
    const replacements = { fail: ["retry"], redeliver: ["release"], abandon: ["retry"] }[from] ?? ["fail", "redeliver"];
    for (const to of replacements)
      test(`${event}${variant}: ${to} in place of ${from} fails a test`, () => {
        assert.match(runWith(event + variant, event, from, to), new RegExp(`^not ok 1 - ${event}${variant}$`, "m"));
      });
  }
}
