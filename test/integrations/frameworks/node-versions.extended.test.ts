/** Runs the checks of the package that the gate leaves out. They pack the checkout's dist/. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { FEATURES_ON_OTHER_NODES } from "../../../scripts/ci/sections.mjs";
import { INSTALL_TIMEOUT_MS, output } from "../../support/programs.ts";
import { missingFor } from "./application.ts";

const root = join(import.meta.dirname, "..", "..", "..");
const skip = missingFor({ name: "the build", advice: "run npm run build", probe: ["test", "-d", join(root, "dist")] });

test("the package's features work on the oldest supported version of Node", { skip }, async () => {
  const flags = ["--test-reporter=tap", `--test-name-pattern=${FEATURES_ON_OTHER_NODES}`];
  const options = { env: { NODE_TEST_CONTEXT: "" }, timeoutMs: INSTALL_TIMEOUT_MS };
  const report = await output(process.execPath, [...flags, join(root, "scripts/package-check.mjs")], options);
  assert.equal(new Set(report.match(/(?<=^ok \d+ - Node )[\d.]+/gm)).size, 1, report);
});
