/** For an upload whose progress the client cannot see. Repeating it with the same timeout could fail for ever. */
import { GrpcStatus, QuorateError } from "../../errors.ts";

/** 5 kB/s. It bounds the timeout by the upload's size, so that a small one leaves a dead connection as quickly as ever. */
const MIN_BYTES_PER_MS = 5;
/** An earlier timeout comes from a server or proxy, and twice its time could be less than the usual limit. */
const MIN_TOOK_MS = 2_500;

/** Returns the timeout for the next attempt, or undefined if a thin link does not explain the failure. */
export function longerTimeoutMs(error: unknown, tookMs: number, bytes: number): number | undefined {
  const timeoutMs = Math.ceil(Math.min(2 * tookMs, bytes / MIN_BYTES_PER_MS));
  return isTimeout(error) && tookMs >= MIN_TOOK_MS && timeoutMs > tookMs ? timeoutMs : undefined;
}

function isTimeout(error: unknown): boolean {
  if (!(error instanceof QuorateError)) return false;
  return error.code === "OUTCOME_UNKNOWN" ? isTimeout(error.cause) : error.status === GrpcStatus.deadlineExceeded;
}
