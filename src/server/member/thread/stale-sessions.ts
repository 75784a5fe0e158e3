import type { Logger } from "../../../environment.ts";
import { type ByteString, CompareResult, CompareTarget, type LeaseId } from "../../../shared/wire/kv.ts";
import { isPrivateSession } from "../../../shared/wire/private-session.ts";
import { rangeRequest } from "../../../shared/wire/range-request.ts";
import { libraryKeysOf } from "../../../shared/wire/session-keys.ts";
import type { Replica } from "../../replica/interface.ts";
import { type Command, clusterCommand } from "../../state-machine/command.ts";
import { execute, linearize } from "../service-context.ts";

const MAX_CONCURRENT_COMMANDS = 1_000;
/** The records of `transactions/store/layout.ts`, which name the lease of each write as a JSON string. */
const PREPARED_BRANCHES = rangeRequest("txn/branch/", { rangeEnd: "txn/branch0" });

/**
 * Frees what earlier owners of the data directory held through their embedded member. Call it before this process opens
 * a session. A session is revoked unless the application has put keys on it. Such a session loses only the library's
 * keys, and expires after its TTL.
 *
 * Never rejects: whatever is not freed expires as usual, or is freed at the next start.
 */
export async function endStaleSessions(replica: Replica, logger: Logger): Promise<void> {
  if (replica.status().diskFull) return;
  try {
    await linearize(replica);
    const { leases } = replica.keyspace;
    const stale = leases.list().filter(({ id }) => isPrivateSession(id));
    if (stale.length === 0) return;
    const prepared = replica.keyspace.range(PREPARED_BRANCHES).kvs;
    let kept = 0;
    const commands = stale.flatMap(({ id }): Command[] => {
      const keys = leases.keys(id);
      const held = keys.filter(libraryKeysOf(id));
      // A prepared transaction may still put a key on the lease when it commits.
      if (held.length === keys.length && !prepared.some(({ value }) => value.includes(`"${id}"`)))
        return [{ type: "leaseRevoke", id }];
      kept++;
      return held.map((key) => deleteIfAttached(key, id));
    });
    for (let from = 0; from < commands.length; from += MAX_CONCURRENT_COMMANDS) {
      const batch = commands.slice(from, from + MAX_CONCURRENT_COMMANDS);
      await Promise.all(batch.map((command) => execute(replica, clusterCommand(command))));
    }
    if (commands.length > 0)
      logger.info({ sessions: stale.length, kept }, "ended the sessions of the previous process");
  } catch (error) {
    logger.warn(
      { error: String(error) },
      "could not end the sessions of the previous process; they expire after their TTL",
    );
  }
}

/** Compares the lease, because a remote client may replace the key in the meantime. */
function deleteIfAttached(key: ByteString, lease: LeaseId): Command {
  const unused = { version: 0, createRevision: 0, modRevision: 0, value: "" };
  return {
    type: "txn",
    request: {
      compare: [{ ...unused, key, rangeEnd: "", target: CompareTarget.lease, result: CompareResult.equal, lease }],
      success: [{ type: "deleteRange", request: { key, rangeEnd: "", prevKv: false } }],
      failure: [],
    },
  };
}
