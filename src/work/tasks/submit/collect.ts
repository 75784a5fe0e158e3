/**
 * Submits with `debounce.collect`: a debounced submission whose input also has the pending task's items. A write takes the
 * oldest waiting submission, and as many of the next as fit. A task is due as its last submission asks, but
 * never before the previous one of its key, so items that find a task full do not overtake it.
 */

import type { DebounceAttempt, Debounced } from "../../storage/debounce.ts";
import { hasLabels } from "../format/task/labels.ts";
import type { Job } from "../format/task/record.ts";
import { fittingParts, jobIn, joinParts, type Part, partOf } from "./collected-input.ts";
import { type DebouncedSubmission, readPending, type Submissions, submitDebounced, writePending } from "./debounce.ts";
import { validate } from "./submission.ts";

export function submitCollected(submission: DebouncedSubmission): Promise<Debounced> {
  return submitDebounced({ ...submission, collects: true }, write);
}

async function write(
  first: DebouncedSubmission,
  attempt: DebounceAttempt,
  ofKey: Submissions,
): Promise<Debounced | null> {
  ofKey.settled = [first];
  const pending = await readPending(first, attempt.marker);
  const earlier = pending && jobIn(pending);
  const joined = earlier === null ? undefined : await join(first, earlier, ofKey);
  const input = joined ?? (await join(first, null, ofKey)) ?? first.job.input;
  const dueMs = pending?.record.state === "open" ? pending.record.dueMs : undefined;
  const notBefore = joined === undefined ? dueMs : earlier?.notBefore;
  const submission = { ...first, job: { ...first.job, input, notBefore } };
  return await writePending(submission, attempt, joined === undefined ? null : pending, first.receipt);
}

/** Sets `ofKey.settled`, and returns their items after those of `earlier`. Returns undefined if `first` can join nothing. */
async function join(first: DebouncedSubmission, earlier: Job | null, ofKey: Submissions): Promise<unknown> {
  const { codec } = first.typeContext;
  if (earlier !== null && !isSameTask(earlier, first.job)) return undefined;
  const candidates: DebouncedSubmission[] = [];
  function* partsOf(): Generator<Part | null> {
    if (earlier !== null) yield partOf(codec, earlier.input);
    for (const each of ofKey.waiting.keys()) {
      if (!isSameTask(each.job, first.job) || optionsText(each) !== optionsText(first)) return;
      candidates.push(each);
      yield partOf(codec, each.job.input);
    }
  }
  const parts = fittingParts(partsOf(), first.options.debounce.collect?.maxItems ?? 0);
  // A schema can limit the array, so that only some of the parts pass together.
  for (let count = parts.length; count > 1; count = Math.ceil(count / 2)) {
    ofKey.settled = candidates.slice(0, earlier === null ? count : count - 1);
    const input = await joinParts(codec, parts.slice(0, count), (stored) => validate(first, "tasks.submit", stored));
    if (input !== undefined) return input;
  }
  ofKey.settled = [first];
  return undefined;
}

/** A limit or a purge by label must apply to all items of a task, or to none. */
function isSameTask(a: Job, b: Job): boolean {
  return a.key === b.key && hasLabels(a.labels, b.labels ?? {}) && hasLabels(b.labels, a.labels ?? {});
}

function optionsText({ job, options: { debounce, priority, delayMs, runAt, affinity } }: DebouncedSubmission): string {
  return JSON.stringify([debounce, priority, runAt ?? delayMs, affinity, job.attempts, job.queueMs]);
}
