/**
 * What a failed call says: about the request (may it have taken effect?), and about the member that failed it (would
 * another do better?).
 *
 * A refusal says that nothing was done only where etcd's code shows that it comes before the proposal, or in place of applying
 * it. All else leaves a write open: the four time outs, a member that stops, a call given up, a change of leader, and
 * every answer that a connection's end or a proxy may have made up.
 */
import { GrpcStatus } from "../../../errors.ts";
import type { CallFailure } from "../channel.ts";
import { QuotaRejection } from "../no-space.ts";
import type { SuspectReason } from "./member.ts";

export interface FailureClass {
  /** The request may have taken effect, or may still take it. */
  readonly mayTakeEffect: boolean;
  /**
   * `request`: it would fail anywhere. `token`: another proof of who we are is needed. `elsewhere`: another member, or
   * the same a little later, may do it.
   */
  readonly remedy: "none" | "token" | "elsewhere";
  /** What the member is under suspicion of. */
  readonly suspectReason: SuspectReason | null;
}

const refused: FailureClass = { mayTakeEffect: false, remedy: "none", suspectReason: null };
const retryLater: FailureClass = { mayTakeEffect: false, remedy: "elsewhere", suspectReason: null };
const lost: FailureClass = { mayTakeEffect: true, remedy: "elsewhere", suspectReason: null };
const silent: FailureClass = { mayTakeEffect: true, remedy: "elsewhere", suspectReason: "silent" };
const leaderless: FailureClass = { mayTakeEffect: false, remedy: "elsewhere", suspectReason: "leaderless" };
const needsToken: FailureClass = { mayTakeEffect: false, remedy: "token", suspectReason: null };
const unknown: FailureClass = { mayTakeEffect: true, remedy: "none", suspectReason: null };

/** By code, where the status alone says too little. Paths are those of etcd 3.7 under `server/etcdserver/`. */
const BY_CODE: Readonly<Record<string, FailureClass>> = {
  // From the interceptor, before the handler runs (api/v3rpc/interceptor.go). Elsewhere only lease renewals and reads get them.
  NO_LEADER: leaderless,
  NOT_SUPPORTED_FOR_LEARNER: leaderless,
  NOT_CAPABLE: retryLater,
  // Before the proposal (processInternalRaftRequestOnce in v3_server.go).
  TOO_MANY_REQUESTS: retryLater,
  // etcd returns it only for reads (read/read.go) and lease lookups. That is not documented, so a write stays open.
  LEADER_CHANGED: lost,
  // While waiting for the result of a proposal (processInternalRaftRequestOnce, parseProposeCtxErr in server.go).
  SERVER_STOPPED: { mayTakeEffect: true, remedy: "elsewhere", suspectReason: "stopping" },
  REQUEST_CANCELED: lost,
  TIMEOUT: silent,
  TIMEOUT_LEADER_FAIL: silent,
  TIMEOUT_CONNECTION_LOST: silent,
  // From a member whose apply loop lags (waitAppliedIndex in v3_server.go).
  TIMEOUT_WAIT_APPLIED_INDEX: silent,
  // Before the proposal, or after the write was applied (apply/quota.go): see ../no-space.ts.
  NO_SPACE: unknown,
  // Before the proposal (AuthInfoFromCtx), or in place of applying it (apply/auth.go). USER_EMPTY: no token was sent.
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
    // What cannot be sent as it is cannot be sent to another either.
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
      return silent;
    case GrpcStatus.cancelled:
    case GrpcStatus.aborted:
    case GrpcStatus.internal:
      return lost;
    default:
      return BY_TEXT.find(([text]) => failure.message.endsWith(text))?.[1] ?? unknown;
  }
}
