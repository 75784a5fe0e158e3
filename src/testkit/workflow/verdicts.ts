/** The errors with which a check ends. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { WorkflowOutcome } from "./types.ts";

export interface Unfinished {
  readonly state: "unfinished";
  readonly reason: string;
}

export function differs(when: string, difference: string, remedy: string): QuorateError {
  return new QuorateError(
    "WORKFLOW_DIFFERS",
    GrpcStatus.failedPrecondition,
    `the workflow differs ${when}: ${difference}.\n${remedy}`,
  );
}

/** @throws QuorateError `TIMEOUT` if the run is unfinished */
export function requireEnd<Out>(
  { outcome }: { readonly outcome: WorkflowOutcome<Out> | Unfinished },
  subject: string,
): WorkflowOutcome<Out> {
  if (outcome.state !== "unfinished") return outcome;
  throw new QuorateError(
    "TIMEOUT",
    GrpcStatus.deadlineExceeded,
    `${subject} did not end, even without a crash: ${outcome.reason}`,
  );
}
