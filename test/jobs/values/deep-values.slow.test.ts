/** Code that is not yet optimized needs the most stack. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

test("a value of the greatest depth is kept by a new process, with a tenth of the stack to spare", () => {
  const kinds = ["object", "array", "set", "map", "error", "instance", "registered", "toJSON"];
  const flags = ["--max-lazy", "--no-opt", "--no-maglev", "--no-sparkplug", "--stack-size=880"];
  const { status, stderr } = spawnSync(process.execPath, [
    ...flags,
    join(import.meta.dirname, "deep-values.ts"),
    ...kinds,
  ]);
  assert.equal(status, 0, String(stderr).slice(0, 2_000));
});
