/** Shuts a member down gracefully: checkpoints leases, transfers leadership, and stops its components in order. */
import type { Clock, Logger } from "../../environment.ts";
import type { PeerTransport } from "../peers/links.ts";
import type { Storage } from "../persistence/storage.ts";
import type { Leasing } from "../replica/leasing.ts";
import type { GroupReplica } from "../replica/replica.ts";
import type { RunningServer } from "./server.ts";

/** How long a leader waits for a successor before it stops anyway. */
const LEADERSHIP_TRANSFER_TIMEOUT_MS = 3_000;
/** How long a leader waits for its last lease checkpoint. Without it, leases only last longer. */
const CHECKPOINT_TIMEOUT_MS = 1_000;

interface MemberComponents {
  readonly server: Pick<RunningServer, "close">;
  readonly replica: Pick<GroupReplica, "stop">;
  readonly transport: Pick<PeerTransport, "close">;
  readonly storage: Pick<Storage, "finish" | "close">;
}

/** If this member is the leader, records the remaining time of leases, so that a restart does not extend them. */
export function checkpointLeases(leasing: Pick<Leasing, "checkpoint">, clock: Clock): Promise<void> {
  return new Promise((resolve) => {
    const timeout = clock.after(CHECKPOINT_TIMEOUT_MS, resolve);
    void leasing.checkpoint().then(() => {
      timeout.cancel();
      resolve();
    });
  });
}

/**
 * If this member is the leader and there are other voters, transfers leadership so that the cluster does not have to
 * wait for an election timeout. Waits at most `LEADERSHIP_TRANSFER_TIMEOUT_MS`, and only logs a failure.
 */
export async function transferLeadershipIfLeader(
  replica: Pick<GroupReplica, "status" | "transferLeadership">,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): Promise<void> {
  const { engine } = replica.status();
  if (engine.role !== "leader" || engine.membership.voters.length < 2) return;
  const timeout = new Promise<void>((resolve) => clock.after(LEADERSHIP_TRANSFER_TIMEOUT_MS, resolve));
  const transferred = replica
    .transferLeadership(0n)
    .catch((error: unknown) => logger.warn({ error: String(error) }, `leadership transfer failed: ${String(error)}`));
  await Promise.race([transferred, timeout]);
}

export async function shutDown({ server, replica, transport, storage }: MemberComponents): Promise<void> {
  await server.close();
  await stopReplica(replica, storage);
  await transport.close();
  await storage.close();
}

/**
 * Stops the replica, which writes nothing to the log after this call. The replica waits for snapshots in progress, and
 * those wait for the log. On a full disk the log is blocked until `storage.finish` is called, so both calls must run
 * concurrently.
 */
export async function stopReplica(
  replica: Pick<GroupReplica, "stop">,
  storage: Pick<Storage, "finish">,
): Promise<void> {
  await Promise.all([replica.stop(), storage.finish()]);
}
