/**
 * Derives the key by which a service deduplicates its work. Services store these keys, so the derivation cannot change.
 *
 * Calls are not numbered, because a replay skips those in finished steps, and concurrent ones have no fixed order.
 */

import { createHash } from "node:crypto";
import type { RunningTask } from "../../../core.ts";
import { type Caller, WrappedRun } from "../../../work/hosting.ts";

/** What tells a call from the task's other calls. */
export type CallIdentity = { readonly key: string } | { readonly input: unknown };

export function keyOfCall(task: RunningTask, url: URL, call: CallIdentity): string {
  // A context that no worker has created has only the fencing token, which can repeat work but never skips any.
  const run = new WrappedRun(task).submissionId ?? String(task.fence);
  // Workers may reach one service under different hosts.
  return digest([run, task.id, url.pathname + url.search, call]);
}

/** @param jobId random, and stored before the job's first request */
export function keyOfLongJob(jobId: string): string {
  return digest([jobId]);
}

function digest(parts: readonly unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}

/**
 * Steps with equal inputs would share the key of a call that has only its input.
 * @throws QuorateError `INVALID_ARGUMENT`, after it has ended the task's run
 */
export function refuseInStep(task: RunningTask): void {
  new WrappedRun(task).refuseInNewStep(
    (step) =>
      `httpHandler: the handler was called inside the step ${JSON.stringify(step)} without its context, ` +
      "so steps with equal inputs would share an idempotency key. Call it with (input, task, step), or give it a { key }",
  );
}

/** A call that is in flight or has succeeded. */
interface SentCall {
  readonly input: string;
  /** The attempts of steps that may have made it. */
  readonly steps: readonly Caller[];
}

/** Refuses a second input under one key, because the service would skip it, and respond with the first one's result. */
export class KeyCheck {
  readonly #endpoint: string;
  /** By run and key. */
  readonly #sent = new WeakMap<object, Map<string, Set<SentCall>>>();

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
  }

  /**
   * Records a call before it is sent. Returns the function to call if it fails.
   * @throws QuorateError `INVALID_ARGUMENT`, after it has ended the task's run
   */
  admit(task: RunningTask, key: string, input: unknown): () => void {
    const run = new WrappedRun(task);
    const byKey = this.#sent.get(run.identity) ?? new Map<string, Set<SentCall>>();
    const calls = byKey.get(key) ?? new Set();
    this.#sent.set(run.identity, byKey.set(key, calls));
    const call = { input: digest([input]), steps: run.possibleCallers };
    for (const earlier of calls) {
      // A step's next attempt repeats its call, perhaps with a new timestamp.
      if (earlier.steps.some(({ state }) => state !== "running" && state !== "done")) calls.delete(earlier);
      else if (earlier.input !== call.input) this.#refuse(run);
    }
    calls.add(call);
    return () => void calls.delete(call);
  }

  #refuse(run: WrappedRun): never {
    return run.refuse(
      `httpHandler: two calls of ${this.#endpoint} have different inputs and one idempotency key, so the second was not sent. ` +
        "Give each its own step, or its own { key } as the third argument",
    );
  }
}
