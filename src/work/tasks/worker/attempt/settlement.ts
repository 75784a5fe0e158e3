/** Turns the outcome of a run into an event of the life cycle, and holds the action that `../task-settler.ts` then commits. */

import { snoozeDelayOf } from "../../../../client/context/snooze.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { type Conclusion, conclude, type RunEvent } from "../../../handlers/attempts/life-cycle.ts";
import { isNonRetryable } from "../../format/errors.ts";
import type { Suspension } from "../../format/task/record.ts";
import { isCipherError } from "../../store/task-cipher.ts";
import type { Attempt } from "./attempt.ts";
import type { ClaimedTask } from "./claimed-task.ts";

/** How a run has ended. One that was aborted before its handler ended throws the reason. */
export type Outcome =
  | { readonly type: "return"; readonly result: ByteString; readonly returned: unknown }
  | { readonly type: "suspend"; readonly suspension: Suspension }
  | { readonly type: "continue"; readonly input: unknown }
  | { readonly type: "throw"; readonly thrown: unknown };

export interface Settlement extends Conclusion {
  readonly task: ClaimedTask;
  readonly attempt: Attempt<unknown>;
  readonly outcome: Outcome;
}

/** Call it when the attempt's steps are closed. */
export function settlementOf(task: ClaimedTask, attempt: Attempt<unknown>, outcome: Outcome): Settlement {
  // An attempt records only its first abort, and the claim may have been lost since.
  const abortedBy = task.delivery.held ? (attempt.runState.abort?.event ?? null) : "lose";
  const ending = outcome.type === "throw" ? errorEventOf(task, attempt, outcome.thrown) : outcome.type;
  const { event, action } = conclude(ending, abortedBy, attempt.facts);
  return { event, action, task, attempt, outcome };
}

function errorEventOf(task: ClaimedTask, { reason, steps }: Attempt<unknown>, thrown: unknown): RunEvent {
  if (task.batchState === "thrown" && reason === null) return "throwInBatch";
  // The code alone does not tell: a handler can rethrow the error of another task.
  if (thrown === reason && isCipherError(thrown)) return "undecryptable";
  if (snoozeDelayOf(thrown) !== undefined) return "snooze";
  if (isNonRetryable(thrown)) return "throwFinal";
  return steps?.isStoredFailure(thrown) === true ? "throwStored" : "throw";
}
