import assert from "node:assert/strict";
import { test } from "node:test";
import { apiProblems, breakingLines } from "./compare.mjs";

const RELEASED = ["api LockOptions.ttlMs?: number", "command quorate get", "error FENCED"];
const CHANGELOG =
  "## 1.1.0\n\n### Before you upgrade\n\n#### Refusals\n\n- Match on `LOST`.\n\n### Added\n\n- Entities.\n";

test("a line breaks programs if it is gone or changed", () => {
  const current = ["api LockOptions.ttlMs?: 1 | 2", "command quorate get"];
  assert.deepEqual(breakingLines(RELEASED, current), ["api LockOptions.ttlMs?: number", "error FENCED"]);
});

test("a new line breaks programs only if an existing type or command now requires it", () => {
  const required = ["api LockOptions.name: string", "flag quorate get --key VALUE (required)"];
  const harmless = [
    "api LockOptions.label?: string",
    "api PoolOptions.size: number",
    "api Lock.name: string",
    "flag quorate get --limit VALUE",
    "flag quorate put --key VALUE (required)",
  ];
  assert.deepEqual(breakingLines(RELEASED, [...RELEASED, ...required, ...harmless]), required);
});

test("a breaking line needs an upgrade step of the changelog, or the reason why it needs none", () => {
  const lines = ["error FENCED"];
  const problemsWith = (...changes) => apiProblems(lines, changes, CHANGELOG).join("\n");
  assert.equal(problemsWith({ lines, upgradeStep: "Match on `LOST`." }), "");
  assert.equal(problemsWith({ lines, compatible: "No release has thrown it." }), "");
  assert.match(problemsWith(), /"error FENCED" is removed/);
  for (const upgradeStep of ["Entities.", "Match on `GONE`.", "", undefined])
    assert.match(problemsWith({ lines, upgradeStep }), /not under "Before you upgrade"/);
  assert.match(problemsWith({ lines: [...lines, "error TIMEOUT"], compatible: "Unused." }), /TIMEOUT", which has not/);
});
