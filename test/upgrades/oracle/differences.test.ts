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

test("the entries for bulk calls accept only that a task in a short wait is missed", () => {
  const missed = {
    scenario: "await task.receive()",
    fact: "orders.cancelAll() during a short wait",
    older: "result: 2\ntask w0 from a short wait: cancelled",
    newer: "result: 1\ntask w0 from a short wait: done",
  };
  const others = [
    { ...missed, older: "result: 2\ntask w1: cancelled", newer: "result: 1\ntask w1: done" },
    { ...missed, newer: "result: 3\ntask w0 from a short wait: done" },
    { ...missed, newer: "result: 1\ntask w0 from a short wait: failed by the library" },
    { ...missed, older: missed.newer, newer: missed.older },
    { ...missed, fact: "orders.cancelAll()" },
  ];
  assert.deepEqual(reconcile("short waits", [missed, ...others]).unlisted, others);
});
