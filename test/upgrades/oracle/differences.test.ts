import assert from "node:assert/strict";
import { test } from "node:test";
import { currentChangelog, wholeChangelog } from "../changelog.ts";
import { INTENDED, type Intended, reconcile } from "./differences.ts";

test("each intended difference quotes the changelog", () => {
  const whole = wholeChangelog();
  const newest = currentChangelog();
  const isQuoted = ({ part, changelog }: Intended): boolean =>
    changelog.length >= 20 && (part === "short waits" ? whole : newest).includes(changelog);
  assert.deepEqual(
    INTENDED.filter((entry) => !isQuoted(entry)).map(({ changelog }) => changelog),
    [],
  );
});

test("an entry covers only a difference of its part that matches in every field", () => {
  const found = { scenario: "cancel(a)", fact: "state of a", older: "failed", newer: "cancelled" };
  const entry: Intended = { ...found, part: "workflows", changelog: "", scenario: /^cancel/ };
  assert.deepEqual(reconcile("workflows", [found], [entry]), { unlisted: [], stale: [] });
  assert.deepEqual(reconcile("values", [found], [entry]), { unlisted: [found], stale: [] });
  for (const field of Object.keys(found)) {
    const other = { ...found, [field]: "other" };
    assert.deepEqual(reconcile("workflows", [other], [entry]), { unlisted: [other], stale: [entry] });
  }
});
