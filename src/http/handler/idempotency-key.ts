/**
 * Derives the key by which a service deduplicates its work. Services store these keys, so the derivation cannot change.
 *
 * Calls are not numbered, because a replay skips those in finished steps, and concurrent ones have no fixed order.
 */
import { createHash } from "node:crypto";
import type { RunningTask } from "../../client/work/tasks/run/workflow-context.ts";
import type { Attempt } from "../../client/work/tasks/worker/attempt/attempt.ts";
import { attemptOf } from "../../client/work/tasks/worker/attempt/handler-context.ts";
import { runIdOf } from "../../client/work/tasks/worker/attempt/run-id.ts";
import { warnOnce } from "../../shared/arguments/warning.ts";

/** What tells a call from the task's other calls. */
export type CallIdentity = { readonly key: string } | { readonly input: unknown };

export function keyOfCall(task: RunningTask, url: URL, call: CallIdentity): string {
  // A context that no worker has created has only the fencing token, which can repeat work but never skips any.
  const run = runIdOf(attemptOf(task) as object) ?? String(task.fence);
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
  (attemptOf(task) as Partial<Attempt<unknown>>).steps?.refusals.refuseInNewStep(
    (step) =>
      `httpHandler: the handler was called inside the step ${JSON.stringify(step)} without its context, ` +
      "so steps with equal inputs would share an idempotency key. Call it with (input, task, step), or give it a { key }",
  );
}

/** Warns about two calls with one key. */
export class KeyCheck {
  readonly #endpoint: string;
  readonly #completed = new WeakMap<object, Set<string>>();

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
  }

  /** @param caller the context of the step or the task */
  onCompleted(key: string, caller: object): void {
    const keys = this.#completed.get(caller) ?? new Set();
    if (keys.has(key)) {
      warnOnce(
        `httpHandler: ${this.#endpoint} got two calls with one idempotency key, and may skip the second: give each its own step, or its own { key } as the third argument`,
        "QUORATE_HTTP_HANDLER",
      );
    }
    this.#completed.set(caller, keys.add(key));
  }
}
