/**
 * Classifies a failed call: whether the request may have taken effect, and whether another member might succeed.
 *
 * An error counts as having no effect only if etcd's source shows that it is returned before the proposal, or instead
 * of applying it. All other errors leave a write's outcome unknown: etcd's four timeout errors, a stopping member, a cancelled
 * call, a leader change, and any status that a closed connection or a proxy may have generated.
 */
import { GrpcStatus } from "../../../errors.ts";
import { MEMBER_STARTING } from "../../../shared/wire/etcd-errors.ts";
import type { CallFailure } from "../channel.ts";
import { QuotaRejection } from "../no-space.ts";
import type { SuspectReason } from "./member.ts";

export interface FailureClass {
  /** True if the request may have taken effect, or may do so later. */
  readonly mayTakeEffect: boolean;
  /**
   * How to recover. `none`: the request would fail on any member. `token`: a new auth token is needed. `elsewhere`: the
   * request may succeed on another member, or on the same one later.
   */
  readonly remedy: "none" | "token" | "elsewhere";
  /** The reason to suspect the member, or null if there is none. */
  readonly suspectReason: SuspectReason | null;
}

const refused: FailureClass = { mayTakeEffect: false, remedy: "none", suspectReason: null };
const retryLater: FailureClass = { mayTakeEffect: false, remedy: "elsewhere", suspectReason: null };
const lost: FailureClass = { mayTakeEffect: true, remedy: "elsewhere", suspectReason: null };
const silent: FailureClass = { mayTakeEffect: true, remedy: "elsewhere", suspectReason: "silent" };
const leaderless: FailureClass = { mayTakeEffect: false, remedy: "elsewhere", suspectReason: "leaderless" };
const needsToken: FailureClass = { mayTakeEffect: false, remedy: "token", suspectReason: null };
const unknown: FailureClass = { mayTakeEffect: true, remedy: "none", suspectReason: null };

/**
 * Classes by error code, for errors whose status is not specific enough. Paths refer to `server/etcdserver/` in etcd
 * 3.7.
 */
const BY_CODE: Readonly<Record<string, FailureClass>> = {
  // Returned by the interceptor, before the handler runs (api/v3rpc/interceptor.go). After that point, only lease
  // renewals and reads get these errors.
  NO_LEADER: leaderless,
  NOT_SUPPORTED_FOR_LEARNER: leaderless,
  NOT_CAPABLE: retryLater,
  // Returned before the proposal (processInternalRaftRequestOnce in v3_server.go).
  TOO_MANY_REQUESTS: retryLater,
  // etcd returns this error only for reads (read/read.go) and lease lookups. That is not documented, so a write's
  // outcome is treated as unknown.
  LEADER_CHANGED: lost,
  // Returned while waiting for the result of a proposal (processInternalRaftRequestOnce, parseProposeCtxErr in server.go).
  SERVER_STOPPED: { mayTakeEffect: true, remedy: "elsewhere", suspectReason: "stopping" },
  REQUEST_CANCELED: lost,
  TIMEOUT: silent,
  TIMEOUT_LEADER_FAIL: silent,
  TIMEOUT_CONNECTION_LOST: silent,
  // Returned by a member whose apply loop lags (waitAppliedIndex in v3_server.go).
  TIMEOUT_WAIT_APPLIED_INDEX: silent,
  // Returned before the proposal, or after the write was applied (apply/quota.go). See ../no-space.ts.
  NO_SPACE: unknown,
  // Returned before the proposal (AuthInfoFromCtx), or instead of applying it (apply/auth.go). USER_EMPTY means that no
  // token was sent.
  INVALID_AUTH_TOKEN: needsToken,
  AUTH_OLD_REVISION: needsToken,
  USER_EMPTY: needsToken,
};

/** Go errors that etcd has no gRPC status for, and sends as UNKNOWN with their text (togRPCError in api/v3rpc/util.go). */
const BY_TEXT: readonly (readonly [text: string, failureClass: FailureClass])[] = [
  // ErrNotPrimary: the leader cannot confirm its leadership, and did not renew the lease (LeaseRenew in v3_server.go).
  ["not a primary lessor", leaderless],
  // Raft did not append the entry, for example during a leadership transfer.
  ["raft proposal dropped", retryLater],
  ["raft: stopped", { mayTakeEffect: true, remedy: "elsewhere", suspectReason: "stopping" }],
];

export function classifyFailure(failure: CallFailure): FailureClass {
  if (!failure.mayHaveArrived) {
    // An invalid request would fail on any other member too.
    return failure.status === GrpcStatus.invalidArgument ? refused : retryLater;
  }
  if (failure instanceof QuotaRejection) return refused;
  const known = BY_CODE[failure.code];
  if (known !== undefined) return known;
  switch (failure.status) {
    case GrpcStatus.invalidArgument:
    case GrpcStatus.notFound:
    case GrpcStatus.alreadyExists:
    case GrpcStatus.permissionDenied:
    case GrpcStatus.failedPrecondition:
    case GrpcStatus.outOfRange:
    case GrpcStatus.unimplemented:
    case GrpcStatus.unauthenticated:
      return refused;
    case GrpcStatus.deadlineExceeded:
    case GrpcStatus.unavailable:
      return failure.message.endsWith(MEMBER_STARTING) ? leaderless : silent;
    case GrpcStatus.cancelled:
    case GrpcStatus.aborted:
    case GrpcStatus.internal:
      return lost;
    default:
      return BY_TEXT.find(([text]) => failure.message.endsWith(text))?.[1] ?? unknown;
  }
}
