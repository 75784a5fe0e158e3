/** Checks that only the transitions write a task's keys, and that they do no I/O. */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const TASKS = join(import.meta.dirname, "..");

/** The files outside `format/` that build writes, with what they write. */
const OTHER_WRITERS = {
  "admin/changes/copy-outcomes.ts": "the shared results of dependencies",
  "admin/messages/mailbox.ts": "a message in a task's mailbox",
  "admin/repair/restore.ts": "the steps of a task that is retried",
  "legacy/error-texts.ts": "the type's activity, without its error texts",
  "legacy/stale-labels.ts": "the deletion of entries of labels that no task has",
  "limits/key-limiter.ts": "the backlog marker of a limit key",
  "limits/override-view.ts": "the end of a limit key's pause",
  "limits/rate-window.ts": "the rate counter of a limit key",
  "limits/set-limits.ts": "the overrides of a limit key",
  "run/log/child-notices.ts": "the deletion of notices",
  "run/log/step-log.ts": "steps",
  "run/steps/group-add.ts": "the head of a group, and the keys of its new members",
  "run/steps/group-calls.ts": "the head of a cancelled group",
  "run/steps/group-settling.ts": "the wait for a group",
  "run/steps/late-work.ts": "the delay of a suspension, among the steps",
  "store/steps/groups.ts": "the stop of a group",
  "submit/relay-order.ts": "the mark of a submission that has passed relays",
  "worker/attempt/attempt.ts": "the application's keys, through the guard",
  "worker/attempt/finish.ts": "the chunks that a transition has returned for the parent",
  "worker/services/copy-sweeper.ts": "the deletion of unused copies of outcomes",
  "worker/services/group-sweeper.ts": "the deletion of a group's keys",
  "worker/services/group-waits.ts": "the counts of a settled group, in its parent's mailbox",
  "worker/services/resumer.ts": "the deletion of notices",
  "worker/shared/activity-recorder.ts": "the outcome counts of the type",
};

const isFormat = (file) => file.startsWith("format/");

function filesMatching(pattern) {
  const sources = globSync("**/*.ts", { cwd: TASKS }).filter((file) => !file.endsWith(".test.ts"));
  const matching = sources.filter((file) => pattern.test(readFileSync(join(TASKS, file), "utf8")));
  return matching.map((file) => file.replaceAll("\\", "/"));
}

test("outside format/, only the listed files build writes", () => {
  const writers = filesMatching(/\b(putOp|deleteOp|deletePrefixOp)\b/).filter((file) => !isFormat(file));
  assert.deepEqual(new Set(writers), new Set(Object.keys(OTHER_WRITERS)));
});

test("format/ has no promise, store or clock", () => {
  const impure = filesMatching(/\b(Promise<|Store\b|Clock\b|wallClock)/).filter(isFormat);
  assert.deepEqual(impure, []);
});

test("a task's message is settled only with the writes of a transition", () => {
  assert.deepEqual(filesMatching(/\bdelivery\.(ack|retry|retryWith|snooze|reject|unused)\(/), []);
});
