/** Plants a bug in the library for each command of examples/methods/README.md, and checks that the command reports a wrong result. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FAULTS } from "./methods-faults.ts";
import { missingFor, runDemo } from "./methods-run.ts";

describe("a demonstration fails", { concurrency: 2 }, () => {
  for (const { name, demo, error } of FAULTS) {
    test(`${demo} with ${name}`, { skip: missingFor(demo) }, async (t) => {
      const loader = new URL(`methods-fault-loader.ts?${name}`, import.meta.url);
      const { code, stdout, stderr } = await runDemo(demo, { NODE_OPTIONS: `--import=${loader.href}` });
      assert.equal(code, 1, `exit code ${code}\n${stdout}\n${stderr}`);
      const reported = /^Error: wrong result: (.*)/m.exec(stderr)?.[1];
      assert.ok(reported !== undefined, `it failed for another reason\n${stdout}\n${stderr}`);
      assert.match(reported, error);
      t.diagnostic(reported);
    });
  }
});
