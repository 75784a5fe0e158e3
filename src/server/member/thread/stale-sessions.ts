import type { Logger } from "../../../environment.ts";
import { isPrivateSession } from "../../../shared/wire/private-session.ts";
import type { Replica } from "../../replica/interface.ts";
import { clusterCommand } from "../../state-machine/command.ts";
import { execute, linearize } from "../service-context.ts";

/**
 * Revokes the sessions that earlier owners of the data directory opened through their embedded member. They can never be
 * renewed, because their client ended with that member. Call it before this process opens a session.
 *
 * Never rejects: a session that is not revoked expires as usual, or is revoked at the next start.
 */
export async function endStaleSessions(replica: Replica, logger: Logger): Promise<void> {
  if (replica.status().diskFull) return;
  try {
    await linearize(replica);
    const stale = replica.keyspace.leases.list().filter(({ id }) => isPrivateSession(id));
    await Promise.all(stale.map(({ id }) => execute(replica, clusterCommand({ type: "leaseRevoke", id }))));
    if (stale.length > 0) logger.info({ sessions: stale.length }, "ended the sessions of the previous process");
  } catch (error) {
    logger.warn(
      { error: String(error) },
      "could not end the sessions of the previous process; they expire after their TTL",
    );
  }
}
