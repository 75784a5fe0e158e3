/** Runs the tests of examples/saas, as its README says. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

test("the webhooks, the digest and the reminder of examples/saas pass their tests", async () => {
  const { NODE_TEST_CONTEXT: _, ...env } = process.env;
  const script = join(import.meta.dirname, "../../scripts/example.mjs");
  const { stdout } = await promisify(execFile)(process.execPath, [script, "saas/test"], { env });
  assert.match(stdout, /pass 10\n.*fail 0\n/);
});
