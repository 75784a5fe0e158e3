/** Creates the errors that are specific to three-phase commit. */

import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { Outcome } from "../protocol/machine.ts";

export function unsupported(participant: string): QuorateError {
  return invalidArgument(
    `the participant ${participant} does not support three-phase commit: use protocol "2pc", or implement its "records" member`,
  );
}

export function unregistered(name: string, participant: string): QuorateError {
  return unavailable(`the participant ${participant} of ${name} is not registered in this process: register it`);
}

export function misnamed(name: string, participant: string, expected: readonly string[]): QuorateError {
  return invalidArgument(
    `${name} is prepared at ${participant}, but its participants are ${expected.join(", ")}: use the same names in every process`,
  );
}

export function missingRecord(name: string, participant: string): QuorateError {
  return unavailable(`${participant} has no record of ${name}: check that this name refers to the right resource`);
}

export function malformedRecord(name: string, participant: string): QuorateError {
  return new QuorateError(
    "MALFORMED",
    GrpcStatus.dataLoss,
    `the record of ${name} at ${participant} is not a three-phase commit record: check for other writers`,
  );
}

/** @param failures the last error of each participant that failed */
export function noMajority(
  name: string,
  participants: readonly string[],
  failures: ReadonlyMap<string, unknown>,
): QuorateError {
  const reasons = [...failures].map(
    ([participant, error]) => `; ${participant}: ${isError(error) ? error.message : String(error)}`,
  );
  return unavailable(
    `${name} needs a majority of ${participants.join(", ")}: run recovery when more of them respond${reasons.join("")}`,
    failures.values().next().value,
  );
}

export function contended(name: string): QuorateError {
  return unavailable(`${name} is being decided by another process: check its state again shortly`);
}

export function noResponse(participants: readonly string[], cause: unknown): QuorateError {
  return unavailable(`no response from ${participants.join(", ")}: check the connection, and retry`, cause);
}

export function otherOutcomeRequired(name: string, requested: Outcome): QuorateError {
  return new QuorateError(
    "CONTRADICTION",
    GrpcStatus.failedPrecondition,
    requested === "committed"
      ? `${name} cannot be committed, because its participants' records require an abort: abort it, or run recovery`
      : `${name} cannot be aborted, because a participant may have committed: commit it, or run recovery`,
  );
}

export function alreadyFinished(name: string): QuorateError {
  return new QuorateError(
    "TRANSACTION_NOT_FOUND",
    GrpcStatus.notFound,
    `no known participant has a prepared branch or the outcome of ${name}: if it has finished, check for its writes`,
  );
}

function unavailable(message: string, cause?: unknown): QuorateError {
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message, { cause, retryable: true });
}
