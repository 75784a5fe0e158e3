/** Views of a task's queue message, for the queue and for the task's transitions. */

import { malformed } from "../../../../client/kv/errors.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import type { AttemptRules } from "../../../queue/store/attempt-count.ts";
import { encodeStored, type Stored } from "../../../queue/store/envelope.ts";
import { attemptsOf, isJob } from "../../format/task/format.ts";
import type { Job } from "../../format/task/record.ts";

/**
 * Returns how a task's attempts are recorded.
 * @throws QuorateError `MALFORMED` if the message is not a task
 */
export function attemptRulesOf(job: Job | null, defaultAttempts: number): AttemptRules {
  if (!isJob(job)) throw malformed("a message without a task ID");
  return {
    lastAttempt: attemptsOf(job) ?? defaultAttempts,
    hasStartDeadline: job.queueMs !== undefined,
    remembersRuns: job.unique?.until === "started",
    taskId: job.id,
  };
}

/** Encodes the message only for a transition that moves it. */
export class HeldMessage {
  readonly key: ByteString;
  readonly createRevision: number;
  readonly #stored: Stored;

  constructor({ key, createRevision, stored }: Delivery<Job>["stored"]) {
    this.key = key;
    this.createRevision = createRevision;
    this.#stored = stored;
  }

  get value(): ByteString {
    return encodeStored(this.#stored);
  }
}
