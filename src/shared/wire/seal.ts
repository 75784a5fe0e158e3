/** The record that `quorate move` leaves in its source, which then refuses writes. */
import { GrpcStatus, QuorateError } from "../../errors.ts";

export interface Seal {
  readonly moveId: string;
  /** Where the data went. It appears in errors, so it must have no password. */
  readonly target: string;
  /** Whether the copy is complete and verified. */
  readonly isFinished: boolean;
}

export function isSeal(value: unknown): value is Seal {
  const { moveId, target, isFinished } = Object(value) as Readonly<Record<string, unknown>>;
  return typeof moveId === "string" && typeof target === "string" && typeof isFinished === "boolean";
}

/** @param store names the sealed store */
export function sealedMessage(store: string, { target, isFinished }: Seal): string {
  return isFinished
    ? `${store} is sealed, because its data has moved to ${target}: use that store instead`
    : `${store} is sealed, because its data is being moved to ${target}: use that store once quorate move has finished; if the move was interrupted, run it again, or go back with quorate unseal`;
}

/** The `cause` of every error that a seal raises. The error itself has its backend's code, which programs already match. */
export function sealedCause(message: string, cause?: unknown): QuorateError {
  return new QuorateError("SEALED", GrpcStatus.failedPrecondition, message, { cause });
}
