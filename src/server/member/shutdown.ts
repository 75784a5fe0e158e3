/** How a member ends in good order: who is told first, and who must not wait for whom. */
import type { Clock, Logger } from "../../environment.ts";
import type { PeerTransport } from "../peers/links.ts";
import type { Storage } from "../persistence/storage.ts";
import type { GroupReplica } from "../replica/replica.ts";
import type { RunningServer } from "./server.ts";

/** How long a leader waits for a successor before it stops anyway. */
const LEADERSHIP_TRANSFER_TIMEOUT_MS = 3_000;

interface MemberComponents {
  readonly server: Pick<RunningServer, "close">;
  readonly replica: Pick<GroupReplica, "stop">;
  readonly transport: Pick<PeerTransport, "close">;
  readonly storage: Pick<Storage, "finish" | "close">;
}

/** Lets another member take over first if this one leads, so that nobody has to notice its absence. */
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
 * From the call on the replica writes nothing more to the log. It waits for snapshots under way, which wait for the log,
 * which on a full disk waits until it is told that this is the end: so both are told at once.
 */
export async function stopReplica(
  replica: Pick<GroupReplica, "stop">,
  storage: Pick<Storage, "finish">,
): Promise<void> {
  await Promise.all([replica.stop(), storage.finish()]);
}
