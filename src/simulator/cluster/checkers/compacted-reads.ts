/**
 * Checks reads at explicit revisions. A linearizable range read must not succeed after its revision was compacted. A
 * read may be rejected as compacted only if a compaction past its revision may have taken effect. A linearizable read
 * must not be rejected as a future revision if a client had already seen that revision.
 */
import { GrpcStatus } from "../../../errors.ts";
import type { Call, ReferenceHistory, Violation } from "../history.ts";
import { isRefused, isSerializable, isSuccessful, rangesOf } from "./client-calls.ts";
import { callTable, callText, violation } from "./describe.ts";

export function checkCompactedReads(
  property: string,
  calls: readonly Call[],
  reference: ReferenceHistory,
): Violation | null {
  const compactions = calls.filter(({ request }) => request.type === "compact");
  for (const call of calls) {
    const revisions = rangesOf(call.request)
      .map(({ revision }) => revision)
      .filter((revision) => revision > 0);
    if (revisions.length === 0) continue;
    const problem = isSuccessful(call)
      ? checkNotCompacted(call, revisions, compactions)
      : call.outcome?.type === "refused" && call.outcome.code === GrpcStatus.outOfRange
        ? checkRejectionJustified(call, call.outcome.message, revisions, calls, reference)
        : null;
    if (problem !== null)
      return violation(property, `${callText(call)} ${problem.text}`, callTable([...problem.calls, call]));
  }
  return null;
}

interface Problem {
  readonly text: string;
  readonly calls: readonly Call[];
}

/**
 * Reports a linearizable range read that succeeded although a compaction past its revision had returned before the read
 * was invoked.
 */
function checkNotCompacted(call: Call, revisions: readonly number[], compactions: readonly Call[]): Problem | null {
  // The member that serves a serializable read may not have applied the compaction yet, and a transaction may have
  // taken the other branch.
  if (call.request.type !== "range" || isSerializable(call.request)) return null;
  const [revision = 0] = revisions;
  const compaction = compactions.find(
    (other) =>
      other.request.type === "compact" &&
      other.request.revision > revision &&
      isSuccessful(other) &&
      other.returned.order < call.invoked.order,
  );
  if (compaction === undefined) return null;
  return { text: `succeeded, but ${callText(compaction)} had returned before`, calls: [compaction] };
}

function checkRejectionJustified(
  call: Call,
  message: string,
  revisions: readonly number[],
  calls: readonly Call[],
  reference: ReferenceHistory,
): Problem | null {
  const end = call.returned?.order ?? Number.POSITIVE_INFINITY;
  const oldest = Math.min(...revisions);
  if (message.includes("compacted")) {
    const wasRequested = calls.some(
      (other) =>
        other.request.type === "compact" &&
        other.request.revision > oldest &&
        other.invoked.order < end &&
        !isRefused(other),
    );
    // The leader also compacts automatically, so the log may contain a compaction that no client requested.
    const wasCommitted = reference.compactions.some(
      ({ revision, committed }) => revision > oldest && committed.order < end,
    );
    return wasRequested || wasCommitted
      ? null
      : { text: `was refused as compacted, but no compaction went past its revision`, calls: [] };
  }
  if (!message.includes("future") || isSerializable(call.request)) return null;
  const newest = Math.max(...revisions);
  const known = calls.find(
    (other) =>
      isSuccessful(other) &&
      other.request.type !== "leaseKeepAlive" &&
      other.returned.order < call.invoked.order &&
      other.outcome.revision >= newest,
  );
  if (known === undefined) return null;
  return {
    text: `was refused as a future revision, but ${callText(known)} had already seen that revision`,
    calls: [known],
  };
}
