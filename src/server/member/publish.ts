/**
 * Publishes this member's name and client URLs through the log as soon as there is a leader. The member counts as not
 * started until its name is published. Publishing is retried until it succeeds, and is repeated after a restart if the
 * values have changed.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import type { Replica } from "../replica/interface.ts";
import { type BootstrapProposal, clusterCommand } from "../state-machine/command.ts";

const RETRY_MS = 500;

export interface MemberAttributes {
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly bootstrap?: BootstrapProposal;
}

/** Starts publishing, and returns a function that stops it. */
export function publish(replica: Replica, clock: Clock, attributes: MemberAttributes): () => void {
  const { name, clientUrls } = attributes;
  const command = clusterCommand({ type: "memberAttributes", id: replica.memberId, ...attributes });
  let isStopped = false;
  let isInFlight = false;
  let retryTimer: Scheduled | null = null;
  const stop = (): void => {
    isStopped = true;
    retryTimer?.cancel();
    stopListening();
  };
  const retryLater = (): void => {
    isInFlight = false;
    if (!isStopped) retryTimer = clock.after(RETRY_MS, attempt);
  };
  const attempt = (): void => {
    if (isStopped || isInFlight || replica.status().engine.leader === 0n) return;
    retryTimer?.cancel();
    isInFlight = true;
    // Linearize first, because after a restart the applied state may predate the last change of the URLs.
    replica.linearize((error) => {
      if (isStopped) return;
      const member = replica.keyspace.members.get(replica.memberId);
      // A member that is not in the list yet has not applied the entry that adds it.
      if (error !== null || member === null) return retryLater();
      if (member.name === name && member.clientUrls.join() === clientUrls.join()) return stop();
      replica.propose(command, retryLater);
    });
  };
  const stopListening = replica.onStatusChange(attempt);
  attempt();
  return stop;
}
