/**
 * Submits with `debounce.collect`: a debounced submission whose input also has the pending task's items. The marker is
 * `debounce/<key>/collect`, so that no plain submission replaces those.
 *
 * A client has one write for each key in flight. It takes the oldest waiting submission, and as many of the next as fit.
 * The due times of a key never fall, so items that find a task full do not overtake it.
 */

import { hasCode } from "../../../client/context/operation-context.ts";
import { outcomeUnknown } from "../../../client/session/errors.ts";
import { currentTrace } from "../../../shared/tracing/context.ts";
import type { InTrace } from "../../../shared/tracing/in-trace.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { type DebounceAttempt, type Debounced, markerKeyOf, writeDebounced } from "../../storage/debounce.ts";
import type { StoredTask } from "../format/stage.ts";
import { hasLabels } from "../format/task/labels.ts";
import type { Job } from "../format/task/record.ts";
import { fittingParts, jobIn, joinParts, type Part, partOf } from "./collected-input.ts";
import { checkQueueTimeout, type DebouncedSubmission, readPending, writePending } from "./debounce.ts";
import { validate } from "./submission.ts";

interface Waiting extends DebouncedSubmission {
  readonly resolve: (debounced: Debounced) => void;
  readonly reject: (error: unknown) => void;
  readonly inTrace: InTrace;
}

/** The submissions of one key. */
class Collector {
  /** In the order of their calls. */
  readonly #waiting = new Set<Waiting>();
  /** Those in the current write. Its first one supplies the options, the timeout and the trace. */
  #writing: readonly Waiting[] = [];

  add(submission: DebouncedSubmission): Promise<Debounced> {
    const { promise, resolve, reject } = Promise.withResolvers<Debounced>();
    const waiting: Waiting = { ...submission, resolve, reject, inTrace: currentTrace() };
    this.#waiting.add(waiting);
    submission.ctx.onEnd((reason) => {
      // The write reports the outcome of its first submission.
      if (this.#writing[0] === waiting || !this.#waiting.delete(waiting)) return;
      reject(this.#writing.includes(waiting) ? outcomeUnknown("the submission", reason) : reason);
    });
    return promise;
  }

  async writeAll(key: ByteString, onIdle: () => void): Promise<void> {
    for (const first of this.#waiting) {
      const { typeContext, options, ctx } = first;
      const write = (attempt: DebounceAttempt): Promise<Debounced | null> => this.#write(first, attempt);
      this.#writing = [first];
      try {
        const { id, isCollapsed } = await first.inTrace(() =>
          writeDebounced(typeContext.store, key, { options, write, ctx }),
        );
        for (const each of this.#writing) each.resolve({ id, isCollapsed: isCollapsed || each !== first });
      } catch (error) {
        // After a write that certainly had no effect, the others have their own attempt.
        if (!hasCode(error, "OUTCOME_UNKNOWN")) this.#writing = [first];
        for (const each of this.#writing) each.reject(error);
      }
      for (const each of this.#writing) this.#waiting.delete(each);
    }
    onIdle();
  }

  async #write(first: Waiting, attempt: DebounceAttempt): Promise<Debounced | null> {
    this.#writing = [first];
    const pending = await readPending(first, attempt.marker);
    const notBefore = (pending?.record.state === "open" && pending.record.dueMs) || 0;
    const joined = pending === null ? undefined : await this.#join(first, pending);
    const input = joined ?? (await this.#join(first, null)) ?? first.job.input;
    const submission = { ...first, job: { ...first.job, input } };
    return await writePending(submission, attempt, joined === undefined ? null : pending, notBefore);
  }

  /** Sets `#writing`, and returns its items after those of `pending`. Returns undefined if `first` can join nothing. */
  async #join(first: Waiting, pending: StoredTask | null): Promise<unknown> {
    const { codec } = first.typeContext;
    const earlier = pending && jobIn(pending);
    if (pending !== null && (earlier === null || !isSameTask(earlier, first.job))) return undefined;
    const candidates: Waiting[] = [];
    const waiting = this.#waiting;
    function* partsOf(): Generator<Part | null> {
      if (earlier !== null) yield partOf(codec, earlier.input);
      for (const each of waiting) {
        if (!isSameTask(each.job, first.job) || optionsText(each) !== optionsText(first)) return;
        candidates.push(each);
        yield partOf(codec, each.job.input);
      }
    }
    const parts = fittingParts(partsOf(), first.options.debounce.collect?.maxItems ?? 0);
    // A schema can limit the array, so that only some of the parts pass together.
    for (let count = parts.length; count > 1; count = Math.ceil(count / 2)) {
      this.#writing = candidates.slice(0, earlier === null ? count : count - 1);
      const input = await joinParts(codec, parts.slice(0, count), (stored) => validate(first, "tasks.submit", stored));
      if (input !== undefined) return input;
    }
    this.#writing = [first];
    return undefined;
  }
}

export function submitCollected(submission: DebouncedSubmission): Promise<Debounced> {
  const { layout, state } = submission.typeContext;
  checkQueueTimeout(submission.options);
  const key = `${markerKeyOf(layout, submission.options)}/collect`;
  // A submission with a receipt has a write of its own.
  const collectors = (submission.receipt === undefined ? state.collectors : new Map()) as Map<ByteString, Collector>;
  const isIdle = !collectors.has(key);
  const collector = collectors.get(key) ?? new Collector();
  collectors.set(key, collector);
  const submitting = collector.add(submission);
  if (isIdle) void collector.writeAll(key, () => collectors.delete(key));
  return submitting;
}

/** A limit or a purge by label must apply to all items of a task, or to none. */
function isSameTask(a: Job, b: Job): boolean {
  return a.key === b.key && hasLabels(a.labels, b.labels ?? {}) && hasLabels(b.labels, a.labels ?? {});
}

function optionsText({ job, options: { debounce, priority, delayMs, runAt, affinity } }: Waiting): string {
  return JSON.stringify([debounce, priority, runAt ?? delayMs, affinity, job.attempts, job.queueMs]);
}
