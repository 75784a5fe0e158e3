/**
 * How the leader refuses one deletion of a batch, which another member may have forwarded. It logs a compaction to an
 * unreachable revision in its place. That command fails without effect in every release, and the member on which the
 * caller waits translates its error.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { CLUSTER, clusterCommand, decodeCommand, principalOf } from "../state-machine/command.ts";

/** Part of the log format. The number of keys that would have fitted is added to it. */
const REFUSAL_REVISION = 9e15;

/** The leader accepts a deletion of this many keys however full it is, provided that history gets compacted. */
export const ALWAYS_DELETABLE_KEYS = 5_000;

export function refusalCommand(fittingKeys: number): Uint8Array {
  return clusterCommand({ type: "compact", revision: REFUSAL_REVISION + fittingKeys });
}

/** Returns the error for the caller if `command` stands for a refused deletion, and null otherwise. */
export function refusalError(command: Uint8Array): QuorateError | null {
  const decoded = decodeCommand(command);
  if (decoded.type !== "compact" || decoded.revision < REFUSAL_REVISION || principalOf(command) !== CLUSTER)
    return null;
  // Not NO_SPACE: clients recognize that by etcd's exact text, and advise deleting keys.
  return new QuorateError(
    "FAILED_PRECONDITION",
    GrpcStatus.failedPrecondition,
    `nothing was deleted, because the leader has the memory to delete only ${decoded.revision - REFUSAL_REVISION} keys at once: ` +
      `delete at most ${ALWAYS_DELETABLE_KEYS} keys at a time, and compact to the current revision if that is refused too`,
  );
}
