/**
 * Determines the outcome of a write that failed with NOSPACE.
 *
 * etcd checks its quota twice. The check before the proposal rejects the write. The check at apply time
 * (`etcdserver/apply/quota.go`) applies the write and returns the same error. So the outcome is unknown, but it is final: the
 * write is no longer in flight, and a linearizable read shows what happened.
 *
 * A Quorate member never applies such a write, and reports that in a trailer (`shared/grpc/trailers.ts`).
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { CallFailure } from "./channel.ts";

const QUORATE_REMEDY =
  "delete keys, or raise --quota-backend-bytes (raise the members' memory instead if the leader logs that its memory is full)";
const ETCD_REMEDY =
  "etcd counts old revisions against its quota and does not compact them by default; run `etcdctl compact <revision>`, " +
  "`etcdctl defrag --cluster` and `etcdctl alarm disarm`, then start etcd with --auto-compaction-retention or a larger " +
  "--quota-backend-bytes";

/** NOSPACE from a member that guarantees that it did not apply the write. */
export class QuotaRejection extends CallFailure {
  constructor(text: string) {
    super("NO_SPACE", GrpcStatus.resourceExhausted, `${text}: ${QUORATE_REMEDY}`, { mayHaveArrived: true });
  }
}

/**
 * Converts NOSPACE to a `QuotaRejection`. Use it only for a response that is known to come from a Quorate member.
 * Returns other failures unchanged.
 */
export function fromQuorate(failure: CallFailure): CallFailure {
  return failure.code === "NO_SPACE" ? new QuotaRejection(failure.message) : failure;
}

/** Adds the remedy to etcd's NOSPACE. Other failures pass unchanged. */
export function withQuotaRemedy(failure: CallFailure): CallFailure {
  if (failure.code !== "NO_SPACE" || failure instanceof QuotaRejection) return failure;
  return new CallFailure(failure.code, failure.status, `${failure.message}: ${ETCD_REMEDY}`, { mayHaveArrived: true });
}

/**
 * Returns `error` if it is `NO_SPACE`, or its cause if it is an `OUTCOME_UNKNOWN` caused by `NO_SPACE`. Otherwise
 * returns null.
 */
export function noSpaceOf(error: unknown): QuorateError | null {
  const reason = error instanceof QuorateError && error.code === "OUTCOME_UNKNOWN" ? error.cause : error;
  return reason instanceof QuorateError && reason.code === "NO_SPACE" ? reason : null;
}

/**
 * Returns true if a write's outcome is unknown for a transient reason, so that retrying an idempotent write will
 * resolve it. An etcd that is over its quota also leaves outcomes unknown, but stays full until an operator acts, so
 * that error must reach the caller.
 */
export function isResponseLost(error: unknown): boolean {
  return error instanceof QuorateError && error.code === "OUTCOME_UNKNOWN" && noSpaceOf(error) === null;
}
